//! Judges what members have returned. It sends no request.

use std::collections::BTreeMap;

/// The error describes a broken promise.
pub(super) type Verdict = Result<(), String>;

/// An acknowledged write.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) keyspace: String,
    pub(super) key: String,
    pub(super) revision: i64,
}

/// The response to a linearizable read.
#[derive(Debug)]
pub(super) struct Contents {
    pub(super) machine: u16,
    pub(super) keyspace: String,
    pub(super) revision: i64,
    pub(super) keys: BTreeMap<String, Stored>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Stored {
    pub(super) value: String,
    pub(super) revision: i64,
}

/// Each value names its owner.
pub(super) fn value(keyspace: &str, key: &str) -> String {
    format!("{key} of {keyspace}")
}

/// Fails the drill if a promise is broken.
#[track_caller]
pub(super) fn must_hold(verdict: Verdict) {
    if let Err(violation) = verdict {
        panic!("{violation}");
    }
}

/// `writes` were acknowledged before the read began.
pub(super) fn nothing_is_lost(writes: &[Write], contents: &Contents) -> Verdict {
    let Contents { machine, keyspace, keys, revision } = contents;
    let is_kept = |it: &Write| keys.get(&it.key).is_some_and(|key| key.revision == it.revision);
    let mut lost = writes.iter().filter(|write| write.keyspace == *keyspace && !is_kept(write));
    let Some(first) = lost.next() else { return Ok(()) };
    let more = lost.count();
    Err(format!(
        "m{machine} at revision {revision} lacks the acknowledged {first:?} and {more} more"
    ))
}

pub(super) fn nothing_is_foreign(contents: &Contents) -> Verdict {
    let Contents { machine, keyspace, keys, .. } = contents;
    match keys.iter().find(|(key, stored)| stored.value != value(keyspace, key)) {
        Some(foreign) => Err(format!("{keyspace} at m{machine} has the foreign key {foreign:?}")),
        None => Ok(()),
    }
}

/// Compares reads of one keyspace, each of which began after the one before had ended.
pub(super) fn members_agree(reads: &[Contents]) -> Verdict {
    for (earlier, later) in reads.iter().zip(reads.iter().skip(1)) {
        let until_then = later.keys.iter().filter(|(_, it)| it.revision <= earlier.revision);
        if later.revision < earlier.revision || !until_then.eq(&earlier.keys) {
            let [one, other] = [earlier, later].map(|it| {
                format!("m{} has {} keys at revision {}", it.machine, it.keys.len(), it.revision)
            });
            return Err(format!("members disagree about {}: {one}, and {other}", later.keyspace));
        }
    }
    Ok(())
}

#[test]
fn members_that_disagree_are_found() {
    let read = |revision, keys: &[&str]| {
        let stored = (1..).map(|revision| Stored { value: String::new(), revision });
        let keys = keys.iter().map(|key| (*key).to_owned()).zip(stored).collect();
        Contents { machine: 1, keyspace: "shop".to_owned(), revision, keys }
    };
    let followed_by = |later| members_agree(&[read(3, &["a", "b"]), later]);
    assert_eq!(members_agree(&[read(1, &["a"]), read(2, &["a", "b"])]), Ok(()));
    followed_by(read(3, &["a"])).expect_err("a missing key");
    followed_by(read(3, &["a", "b", "c"])).expect_err("a further key");
    followed_by(read(3, &["b", "a"])).expect_err("another order");
    followed_by(read(2, &["a", "b"])).expect_err("an earlier revision");
}
