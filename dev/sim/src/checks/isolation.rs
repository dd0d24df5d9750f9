//! Nothing crosses from one keyspace to another.
//!
//! Clients use the same keys and lease ids in all keyspaces, and each value names the keyspace that it was written to. Ids are
//! never reused, so the value of a deleted keyspace is foreign to its successor, too.

use bytes::Bytes;
use state::KeyspaceId;

use super::Violation;

/// A value for this keyspace.
pub fn value(keyspace: KeyspaceId, text: impl std::fmt::Display) -> Bytes {
    format!("{}/{text}", keyspace.0).into()
}

/// Checks the values that a client has got from a keyspace.
///
/// # Errors
/// One was written to another keyspace.
pub fn check<'a>(
    keyspace: KeyspaceId,
    values: impl IntoIterator<Item = &'a Bytes>,
) -> Result<(), Violation> {
    let prefix = value(keyspace, "");
    match values.into_iter().find(|value| !value.starts_with(&prefix)) {
        Some(foreign) => Err(format!("{keyspace} shows the foreign value {foreign:?}")),
        None => Ok(()),
    }
}

#[test]
fn a_value_of_another_keyspace_is_found() {
    let one = KeyspaceId(1);
    assert_eq!(check(one, &[value(one, 5), value(one, "of lease 1")]), Ok(()));
    for other in [KeyspaceId::DEFAULT, KeyspaceId(11)] {
        check(one, &[value(one, 5), value(other, 5)]).expect_err("it has crossed");
    }
}
