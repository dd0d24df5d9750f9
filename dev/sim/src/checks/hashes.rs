//! Members that have hashed their data at the same revision have the same hash, also in the middle of a run.

use std::collections::BTreeMap;

use state::MemberId;
use state::mvcc::hash::HashKv;

use super::Violation;

/// All hashes so far.
#[derive(Debug, Default)]
pub struct Hashes {
    by_place: BTreeMap<Place, Reported>,
}

/// Hashes are comparable if both numbers are the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    revision: i64,
    compacted: i64,
}

#[derive(Clone, Copy, Debug)]
struct Reported {
    by: MemberId,
    hash: u32,
}

impl Hashes {
    /// A member has hashed its data. Returns whether another one has done so at the same revision.
    ///
    /// # Errors
    /// Their data differ.
    pub fn reported(&mut self, member: MemberId, found: &HashKv) -> Result<bool, Violation> {
        let place = Place { revision: found.hash_revision, compacted: found.compact_revision };
        let reported = Reported { by: member, hash: found.hash };
        let first = *self.by_place.entry(place).or_insert(reported);
        if first.hash == found.hash {
            return Ok(first.by != member);
        }
        let (other, revision) = (first.by, found.hash_revision);
        Err(format!("{member} and {other} have different data at revision {revision}"))
    }
}

#[test]
fn different_data_at_one_revision_are_found() {
    let hash = |hash, revision| HashKv {
        hash,
        compact_revision: -1,
        hash_revision: revision,
        store_revision: 9,
    };
    let (one, two) = (MemberId(1), MemberId(2));
    let mut hashes = Hashes::default();
    assert_eq!(hashes.reported(one, &hash(5, 8)), Ok(false));
    assert_eq!(hashes.reported(two, &hash(5, 8)), Ok(true));
    assert_eq!(hashes.reported(two, &hash(6, 9)), Ok(false));
    hashes.reported(one, &hash(7, 9)).expect_err("they differ");
}
