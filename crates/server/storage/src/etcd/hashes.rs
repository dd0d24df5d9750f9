//! etcd's HashKV of a history that stays in its files, for any later compaction and any earlier revision.
//!
//! Members stop and compact at different revisions, so which hash can be compared is known only when the other one has responded.
//! One pass therefore keeps a checksum of each change, and neither keys nor values. [`state::mvcc::hash`] describes the hash.
//!
//! etcd 3.4 to 3.7 compute the same one. They differ in whether a compaction keeps a deletion at its own revision, but none counts it.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::ControlFlow;

use etcd_files::schema::KEY;
use state::checkpoint::CheckpointHeader;
use state::engine::{EngineError, EngineView};
use state::mvcc::hash::{Checksum, change_crc};
use state::mvcc::history_key::HistoryKey;
use state::schema::meta;
use state::{ClusterId, Revision, Version};

use super::database::{EtcdDatabase, EtcdError};

/// The compacted revision before the first compaction.
const NEVER: i64 = -1;

/// See the module.
#[derive(Debug)]
pub struct EtcdHashes {
    /// In the order of the history.
    changes: Vec<HashedChange>,
    compacted: i64,
    revision: i64,
}

#[derive(Debug)]
struct HashedChange {
    revision: i64,
    /// The first revision at which its key does not have this value.
    superseded: i64,
    checksum: Checksum,
}

impl EtcdHashes {
    /// Reads the whole history.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn read(view: &dyn EngineView) -> Result<EtcdHashes, EngineError> {
        let revision = CheckpointHeader::of(view, ClusterId::default())?.revision.0;
        let compacted = view.meta(meta::COMPACTED, meta::decode_revision)?.map_or(NEVER, |it| it.0);
        let count = usize::try_from(view.content_size().history.entries).unwrap_or(0);
        let mut changes: Vec<HashedChange> = Vec::with_capacity(count + 1);
        // A key is known by 64 random bits. Two of a million keys share them in one of 37 million passes, and not in the next.
        let (hasher, mut newest) = (RandomState::new(), HashMap::<u64, usize>::new());
        let until = Version::first_of(Revision(revision.saturating_add(1)));
        view.scan_history(Version::default(), until, &mut |record| {
            let (key, revision) = (hasher.hash_one(record.key()), record.revision().0);
            let (earlier, superseded) = match record.is_put() {
                true => (newest.insert(key, changes.len()), i64::MAX),
                false => (newest.remove(&key), revision),
            };
            if let Some(earlier) = earlier {
                changes[earlier].superseded = revision;
            }
            let length = HistoryKey::of(record).len() + record.bytes().len();
            let checksum = Checksum::new(change_crc(record), length as u64);
            changes.push(HashedChange { revision, superseded, checksum });
            ControlFlow::Continue(())
        })?;
        // etcd takes the marker of `--bump-revision` for a put of the empty key.
        if let Some(bumped) = view.meta(meta::BUMPED, meta::decode_revision)? {
            let key = HistoryKey::first_of(bumped);
            let checksum = Checksum::new(crc32c::crc32c(&key), key.len() as u64);
            let position = changes.partition_point(|change| change.revision < bumped.0);
            changes.insert(
                position,
                HashedChange { revision: bumped.0, superseded: i64::MAX, checksum },
            );
        }
        Ok(EtcdHashes { changes, compacted, revision })
    }

    /// The same for an etcd that runs. `None` if it was compacting: a put that was read may have lost its deletion afterwards.
    ///
    /// # Errors
    /// The history cannot be read.
    pub fn read_live(database: &EtcdDatabase) -> Result<Option<EtcdHashes>, EtcdError> {
        let finished = database.database().finished_compaction()?;
        let hashes = EtcdHashes::read(database).map_err(EtcdError::History)?;
        let compacted = finished.unwrap_or(NEVER);
        let is_whole = database.database().compacted()? == finished && compacted <= hashes.revision;
        Ok(is_whole.then_some(EtcdHashes { compacted, ..hashes }))
    }

    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// It is -1 before the first compaction.
    pub fn compacted(&self) -> i64 {
        self.compacted
    }

    /// The hash up to `revision` after a compaction at `compacted`. `None` if this history lacks changes for it.
    pub fn hash(&self, compacted: i64, revision: i64) -> Option<u32> {
        // The first change has revision 2, so a compaction before it removes nothing.
        let is_known =
            self.compacted <= compacted.max(1) && (compacted..=self.revision).contains(&revision);
        is_known.then(|| self.join(compacted, revision, revision))
    }

    /// Whether an etcd with this hash has the same history. `None` if the hash cannot tell.
    pub fn matches(&self, compacted: i64, revision: i64, hash: u32) -> Option<bool> {
        let is_same = self.hash(compacted, revision)? == hash;
        let has_keys = || self.up_to(revision).any(|change| change.superseded > revision);
        if is_same || compacted <= 1 || has_keys() {
            return Some(is_same);
        }
        // Without any key, etcd hashes whatever its compaction has not yet removed.
        (self.join(compacted, revision, compacted) == hash).then_some(true)
    }

    /// Compacted changes count if they are `visible` at that revision.
    fn join(&self, compacted: i64, revision: i64, visible: i64) -> u32 {
        self.up_to(revision)
            .filter(|change| change.revision > compacted || change.superseded > visible)
            .fold(crc32c::crc32c(KEY.as_bytes()), |crc, change| change.checksum.append_to(crc))
    }

    fn up_to(&self, revision: i64) -> impl Iterator<Item = &HashedChange> {
        self.changes.iter().take_while(move |change| change.revision <= revision)
    }
}

#[cfg(test)]
mod tests {
    use state::LeaseId;
    use state::engine::{Engine as _, Write};
    use state::mvcc::record::{PutFields, Record};
    use state::schema::Table;

    use super::*;
    use crate::joined_view::{in_memory, put};

    /// Two keys are put at revisions 2 and 3, and deleted at 4 and 5.
    fn hashes(compacted: Option<i64>) -> EtcdHashes {
        let created = |revision, key: &[u8], value: &[u8]| {
            let revision = Revision(revision);
            let fields = PutFields {
                create_revision: revision,
                mod_revision: revision,
                version: 1,
                lease: LeaseId(0),
            };
            Record::put(0, key, fields, value)
        };
        let deleted =
            |revision, key: &[u8]| Record::tombstone(Version::first_of(Revision(revision)), key);
        let records = [
            created(2, b"k1", b"a"),
            created(3, b"k2", b"b"),
            deleted(4, b"k1"),
            deleted(5, b"k2"),
        ];
        let row = compacted
            .map(|it| put(Table::Meta, meta::COMPACTED, &meta::encode_revision(Revision(it))));
        let writes = records.into_iter().map(Write::Append).chain(row).collect();
        EtcdHashes::read(&*in_memory(writes).expect("in order").view()).expect("in memory")
    }

    #[test]
    fn both_hashes_that_etcd_reports_for_a_store_without_keys_match_and_no_other_one_differs() {
        for hashes in [hashes(None), hashes(Some(3))] {
            assert_eq!(hashes.matches(3, 5, 4_125_022_949), Some(true));
            assert_eq!(hashes.matches(3, 5, 1_876_638_428), Some(true));
            assert_eq!(hashes.matches(3, 5, 7), None);
            assert_eq!(hashes.matches(3, 4, 7), Some(false));
        }
    }

    #[test]
    fn there_is_no_hash_before_the_compaction_or_after_the_last_revision() {
        for (compacted, revision) in [(NEVER, 4), (2, 4), (3, 2), (3, 6)] {
            assert_eq!(hashes(Some(3)).hash(compacted, revision), None);
        }
    }
}
