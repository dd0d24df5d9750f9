//! Finds out whether the backups in the store are those of this data. An earlier cluster with the same flags has the same id.
//!
//! The origin of a backup decides. Backups from before format level 4 have none, so a sample of their data is compared:
//!
//! ```text
//! the newest change in the last backup is not compacted ─▶ the data must have the same change
//! it is compacted ─▶ keys that exist now, and existed then, must be in the backups
//! ```
//!
//! Nothing can be compared if the data has no key that is as old as the last backup. Then the backups are accepted: a member
//! whose store has failed for a long time must be able to continue.

use std::ops::ControlFlow;

use anyhow::Result;
use state::mvcc::keys::Keys as _;
use state::mvcc::record::Record;
use state::view::Reader;
use state::{KeyRange, Revision};
use storage::archive::{BackupName, Checked, Origin};

use super::Archiver;
use super::store::Stored;

/// What a backup is to the data of this member.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Relation {
    /// The data is proved to continue it.
    Own,
    /// Nothing contradicts it, or it is from before a recovery, which has skipped its revisions.
    Plausible,
    /// It needs another key or a newer release.
    Unreadable,
    /// It belongs to another history.
    Other,
    /// The cluster has written it after a recovery that this member has missed.
    Superseding,
}

/// A key that has existed from `since` until now.
struct OldKey {
    /// Its present version.
    record: Record,
    /// The revision of this version, or the one that has created the key.
    since: Revision,
}

impl Archiver {
    /// Reads a backup back, and compares it with the data.
    ///
    /// # Errors
    /// It is damaged, the store cannot be read, or this member cannot find out whether it is only behind.
    pub(super) async fn compare(&self, backup: &BackupName) -> Result<Relation> {
        if self.written_full.get() == Some(*backup) {
            return Ok(Relation::Own);
        }
        let is_of_earlier_epoch = self.is_of_earlier_epoch(backup);
        let relation = match self.folder.check(backup, self.master_keys().as_ref()).await? {
            Stored::Whole(Checked { origin: Some(saved), .. }) if is_of_earlier_epoch => {
                self.compare_earlier_epoch(&saved).await?
            }
            _ if is_of_earlier_epoch => Relation::Plausible,
            Stored::Whole(Checked { origin: Some(saved), .. }) => {
                self.compare_origin(&saved).await?
            }
            _ if !self.reaches(|| self.handle.reader().revision() >= backup.revision).await? => {
                Relation::Other
            }
            Stored::Unreadable => Relation::Unreadable,
            Stored::Whole(Checked { newest, .. }) => {
                match self.is_other_history(backup, newest).await? {
                    true => Relation::Other,
                    false => Relation::Plausible,
                }
            }
        };
        if matches!(relation, Relation::Own | Relation::Plausible) {
            self.checked.set(Some(*backup));
        }
        Ok(relation)
    }

    async fn compare_origin(&self, saved: &Origin) -> Result<Relation> {
        if self.reaches(|| self.origin().is_some_and(|own| own.continues(saved))).await? {
            return Ok(Relation::Own);
        }
        let is_superseded = self.origin().is_some_and(|own| saved.supersedes(&own));
        Ok(if is_superseded { Relation::Superseding } else { Relation::Other })
    }

    /// A recovery skips the revisions of other histories too, so a low revision does not make a backup its own.
    async fn compare_earlier_epoch(&self, saved: &Origin) -> Result<Relation> {
        // The term of a recovery gets its id from a later entry.
        self.reaches(|| self.origin().is_some()).await?;
        let is_other = self.origin().is_some_and(|own| !own.is_recovered_from(saved));
        Ok(if is_other { Relation::Other } else { Relation::Plausible })
    }

    /// Whether a condition holds, at the latest when this member has caught up with its leader.
    async fn reaches(&self, condition: impl Fn() -> bool) -> Result<bool> {
        if !condition() {
            self.handle.read_barrier().await?;
        }
        Ok(condition())
    }

    /// Whether the data contradicts the backups up to `last`, whose newest change is `newest`. The member must have applied the
    /// revision of `last`.
    async fn is_other_history(&self, last: &BackupName, newest: Option<Record>) -> Result<bool> {
        let reader = self.handle.reader();
        if let Some(saved) = newest {
            match reader.engine_view().record(saved.version())? {
                Some(own) => return Ok(!is_same_change(&own, &saved)),
                None if reader.compacted() < Some(saved.revision()) => return Ok(true),
                None => {}
            }
        }
        let names = last.branch.select(&self.folder.list().await?);
        for key in old_keys(reader, last.revision)? {
            let names = names.iter().filter(|name| name.revision <= last.revision);
            let names = names.filter(|name| key.belongs_in(name));
            // An increment is faster to read than a full backup.
            let Some(name) = names.max_by_key(|name| (!name.is_full(), **name)) else { continue };
            let master = self.master_keys();
            let saved = self.folder.newest_change_of(key.record.key(), name, master.as_ref());
            // A backup that cannot be read contradicts nothing.
            if saved.await?.is_ok_and(|saved| !key.matches(saved.as_ref(), name.revision)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Of the keys that existed at `revision`: the one that was written last among those that have not changed since, and the one that
/// was created last among the others. The newest ones say the most, because two histories may have the same beginning.
fn old_keys(reader: &Reader, revision: Revision) -> Result<Vec<OldKey>> {
    let view = reader.view_for(0)?;
    let (mut unchanged, mut changed) = (None::<OldKey>, None::<OldKey>);
    view.scan(&KeyRange::all(), &mut |record| {
        let (chosen, since) = match record.revision() <= revision {
            true => (&mut unchanged, record.revision()),
            false => (&mut changed, record.fields().create_revision),
        };
        if since <= revision && chosen.as_ref().is_none_or(|chosen| chosen.since < since) {
            *chosen = Some(OldKey { record, since });
        }
        ControlFlow::Continue(())
    });
    let with_value = |key: OldKey| Ok(OldKey { record: view.resolve(key.record)?, ..key });
    unchanged.into_iter().chain(changed).map(with_value).collect()
}

impl OldKey {
    /// Whether a backup of this history must contain the key.
    fn belongs_in(&self, name: &BackupName) -> bool {
        self.since <= name.revision && (name.is_full() || name.after < self.since)
    }

    /// Whether `saved` can be the newest change of the key at `revision`.
    fn matches(&self, saved: Option<&Record>, revision: Revision) -> bool {
        let Some(saved) = saved.filter(|saved| saved.is_put()) else { return false };
        if self.record.revision() <= revision {
            return is_same_change(&self.record, saved);
        }
        saved.fields().create_revision == self.record.fields().create_revision
    }
}

fn is_same_change(own: &Record, saved: &Record) -> bool {
    (own.is_put(), own.bytes()) == (saved.is_put(), saved.bytes())
}
