//! Finds out whether the newest state of a keyspace can be restored, by reading all that a restore
//! would read.
//!
//! Anything may have happened to the store or to the key while this member was stopped, while
//! another one wrote the backups, or while a tenant was idle. Nothing is repaired or deleted here:
//! a new full backup makes the whole chain unnecessary.

use anyhow::Result;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use state::Revision;
use storage::archive::{BackupName, Moment, Origin, Plan};

use super::Archiver;
use super::store::Condition;

/// Backups that are read at the same time, each with a block in memory. At 30 ms each, the 8,640
/// increments of a day take half a minute.
const READS_IN_FLIGHT: usize = 8;

impl Archiver {
    /// Whether the newest key alone restores a state with at least the revision `saved`.
    ///
    /// # Errors
    /// The store has failed, which says nothing about the backups.
    pub(super) async fn would_restore(
        &self,
        backups: &[BackupName],
        saved: Option<Revision>,
    ) -> Result<bool> {
        let keyspace = self.tenant_name();
        let plan = Plan::new(backups, Moment::Newest).ok();
        let Some(plan) = plan.filter(|plan| Some(plan.revision) >= saved) else {
            tracing::warn!(keyspace, "a backup is missing in the store: a full one follows");
            return Ok(false);
        };

        let key = self.newest_key();
        let read = async |name: BackupName| {
            let condition = self.folder.read_whole(&name, key.as_ref()).await;
            condition.map(|condition| (name, condition))
        };

        let tables = Some(plan.tables).filter(|tables| !plan.history.contains(tables));
        let chain = plan.history.into_iter().chain(tables);
        let mut conditions = stream::iter(chain).map(read).buffered(READS_IN_FLIGHT);
        let mut earlier: Option<Origin> = None;

        while let Some((name, condition)) = conditions.try_next().await? {
            let problem = match condition {
                Condition::Sound(checked) if checked.revision != name.revision => {
                    "has another content than its name says"
                }
                Condition::Sound(checked) => {
                    let before = std::mem::replace(&mut earlier, checked.origin);
                    match before.as_ref().zip(earlier.as_ref()) {
                        Some((one, other)) if one.has_diverged_from(other) => "has another history",
                        _ => continue,
                    }
                }
                Condition::Damaged => "is damaged",
                Condition::Missing => "is missing",
                Condition::Unreadable => {
                    tracing::info!(
                        keyspace,
                        "the newest key cannot read the last backups, or the store has archived \
                         them: a full one follows"
                    );
                    return Ok(false);
                }
            };

            tracing::warn!(keyspace, backup = %name, "a backup {problem}: a full one follows");
            return Ok(false);
        }

        Ok(self.label.is_none() || self.folder.label().await?.is_some())
    }
}
