//! Files that no server writes, and the limits of the parts.

use etcd_files::bbolt::{Entry, ImageWriter, Value};
use etcd_files::schema::SCHEDULED_COMPACTION;

use super::*;

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

/// The buckets must be in the order of their names.
fn open(buckets: &[(&str, Rows)]) -> Result<EtcdFile, String> {
    let mut measured = ImageWriter::measuring();
    for (name, rows) in buckets {
        measured.begin_bucket(name.as_bytes());
        rows.iter().for_each(|(key, value)| measured.add(key, Value::Length(value.len())));
    }
    let mut writer = ImageWriter::new(measured.finish());
    for (name, rows) in buckets {
        writer.begin_bucket(name.as_bytes());
        rows.iter().for_each(|(key, value)| writer.add(key, Value::Bytes(value)));
    }
    let mut file = writer.take_output();
    writer.finish();
    file.extend(writer.take_output());
    let scanned = EtcdFile::scan(Database::open(file).expect("a database"), "it".to_owned());
    scanned.map_err(|defect| defect.into_failure("it").message().to_owned())
}

/// Changes from revision 2 on, with values of these sizes.
fn history(sizes: impl IntoIterator<Item = usize>) -> Rows {
    (2..).zip(sizes).map(|(revision, bytes)| (first_key_of(revision), vec![1; bytes])).collect()
}

fn parts(file: &EtcdFile) -> Vec<Vec<EtcdEntry>> {
    let mut parts = Vec::new();
    let read = file.read_parts(&mut |part| {
        parts.push(part);
        true
    });
    read.expect("it was scanned");
    parts
}

#[test]
fn a_part_is_limited_in_entries_and_bytes() {
    let sizes = std::iter::repeat_n(1, 2001).chain([300_000, 300_000, 600_000, 1]);
    let file = open(&[(KEY, history(sizes))]).expect("valid");
    assert_eq!(parts(&file).iter().map(Vec::len).collect::<Vec<_>>(), [2000, 2, 1, 1, 1]);
}

#[test]
fn only_the_newest_marker_and_compaction_are_sent() {
    let meta = [(FINISHED_COMPACTION, 3), (SCHEDULED_COMPACTION, 5)];
    let meta = meta.map(|(name, revision)| (name.to_vec(), first_key_of(revision)));
    let mut file = open(&[(KEY, history([1, 0, 1, 0, 1])), (META, meta.into())]).expect("valid");
    let revisions = |file: &EtcdFile| {
        let revision = |entry: &EtcdEntry| {
            let key = if entry.bucket == META { &entry.value } else { &entry.key };
            Change::parse(Entry { key, value: b"" }).ok().map(|change| change.revision)
        };
        parts(file).concat().iter().filter_map(revision).collect::<Vec<_>>()
    };
    assert_eq!(revisions(&file), [5, 2, 4, 5, 6]);
    file.bump_revision(NonZeroU32::new(100).expect("not 0"), 0).expect("it fits");
    assert_eq!(revisions(&file), [106, 2, 4, 6, 106]);
}

#[test]
fn a_file_with_unknown_content_is_rejected() {
    let version = vec![(b"storageVersion".to_vec(), b"3.10.0".to_vec())];
    for (buckets, expected) in [
        (vec![("fruits", vec![])], "it is not a database of etcd"),
        (vec![("fruits", vec![]), (KEY, vec![])], "it has the unknown bucket \"fruits\""),
        (
            vec![(KEY, vec![]), (META, version)],
            "it is from etcd \"3.10.0\", and this release reads files up to 3.7",
        ),
        (vec![(KEY, vec![(vec![1], vec![1])])], "it is damaged: [01] is not a revision"),
    ] {
        let message = open(&buckets).err().expect(expected);
        assert!(message.starts_with(expected), "{message}");
    }
}
