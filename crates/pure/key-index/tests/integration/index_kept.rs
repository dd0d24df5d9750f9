//! The history that the writer keeps beyond a compaction.

use key_index::index::{KeyIndex, ViewError};
use key_index::record::{PutFields, Record};
use key_index::{LeaseId, Revision, Version};

#[test]
fn a_deleted_key_can_be_read_while_its_deletion_is_kept() {
    let (created, deleted, compacted) = (Revision(2), Revision(3), Revision(4));
    let put = |key: &[u8], at| {
        let fields =
            PutFields { create_revision: at, mod_revision: at, version: 1, lease: LeaseId::NONE };
        Record::put(0, key, fields, b"value")
    };

    let mut index = KeyIndex::small(Revision(1), None);
    index.put(put(b"a", created));
    index.delete(Record::tombstone(Version::first_of(deleted), b"a"));
    index.put(put(b"b", compacted));
    index.publish(compacted);

    index.keep_from(Some(deleted));
    index.compact(compacted);
    index.sweep(usize::MAX);
    index.publish(compacted);

    let reader = index.reader();
    let has_key = |revision| reader.kept_at(revision).map(|view| view.get(b"a").is_some());
    assert_eq!([has_key(created), has_key(deleted)], [Ok(true), Ok(false)]);
    assert_eq!(has_key(Revision(1)), Err(ViewError::Compacted));

    index.keep_from(None);
    assert_eq!(has_key(created), Err(ViewError::Compacted));
}
