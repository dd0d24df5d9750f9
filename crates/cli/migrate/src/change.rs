//! The writes of one revision, and the transaction that repeats them.
//!
//! The transaction must pass etcd's checks, although the original request is unknown:
//!
//! | the revision has | the transaction has |
//! |---|---|
//! | a deletion of a key, then its put | a deletion without an upper bound, the only kind that may precede such a put |
//! | a put of a key, then its deletion | two inner transactions, the deletion in the second |
//! | more writes than `--max-txn-ops` | inner transactions, each of which has its own limit |
//! | more deleted keys than fit into a request | deletions of ranges |

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use metastore_client::{Event, EventKind, LeaseId};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::request_op::Request;

/// The default of `--max-txn-ops`.
const FLAT_OPS_MAX: usize = 128;

/// The operations of an inner transaction. The widths of all levels together must not exceed [`FLAT_OPS_MAX`].
const NESTED_OPS_MAX: usize = 32;

/// Deletions of more bytes are merged into ranges: a sixth of the default of `--max-request-bytes`.
const DELETED_BYTES_MAX: usize = 256 << 10;

/// The encoding of an operation, without its key.
const OPERATION_BYTES: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) revision: i64,
    /// In the order of their events.
    pub(super) writes: Vec<Write>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Write {
    Put {
        key: Bytes,
        value: Bytes,
        lease: Option<LeaseId>,
    },
    /// A put that keeps value and lease.
    Touch(Bytes),
    /// The deletion of a key that exists.
    Delete(Bytes),
    /// The deletion of these two keys, and of all between them.
    DeleteRange {
        first: Bytes,
        last: Bytes,
    },
}

impl Change {
    /// `events` are all of one revision.
    pub(super) fn of(events: &[Event]) -> Change {
        let write = |Event { kind, kv, .. }: &Event| match kind {
            EventKind::Put => {
                Write::Put { key: kv.key.clone(), value: kv.value.clone(), lease: kv.lease }
            }
            EventKind::Delete => Write::Delete(kv.key.clone()),
        };
        Change { revision: revision_of(events), writes: events.iter().map(write).collect() }
    }

    /// A transaction with the same events in the same order.
    pub(super) fn request(&self) -> pb::TxnRequest {
        let puts = self.puts();
        let (mut groups, mut group, mut group_start) = (Vec::new(), Vec::new(), 0);
        // The last key that the preceding deletion without an upper bound is known to cover.
        let mut covered: Option<&Bytes> = None;
        for (index, write) in self.writes.iter().enumerate() {
            if let Write::Delete(key) | Write::DeleteRange { first: key, .. } = write
                && covered.is_some_and(|covered| covered < key)
            {
                covered = Some(key);
                continue;
            }
            covered = None;
            if let Write::Delete(key) = write
                && let Some(&put_index) = puts.get(key)
            {
                if put_index > index {
                    covered = Some(key);
                    group.push(delete(key, Bytes::from_static(b"\0")));
                    continue;
                }
                if put_index >= group_start {
                    groups.push(std::mem::take(&mut group));
                    group_start = index;
                }
            }
            group.push(write.operation());
        }
        if groups.is_empty() && group.len() <= FLAT_OPS_MAX {
            return transaction(group);
        }
        groups.push(group);
        nested(groups.into_iter().map(|group| inner(nested(group))).collect())
    }

    /// A condition that fails once the change is applied. Deletions need none: their repetition changes nothing.
    pub(super) fn is_not_applied(&self) -> Option<pb::Compare> {
        Some(pb::Compare {
            result: CompareResult::Less.into(),
            target: CompareTarget::Mod.into(),
            key: self.writes.iter().find_map(Write::put_key)?.clone(),
            target_union: Some(TargetUnion::ModRevision(self.revision)),
            ..pb::Compare::default()
        })
    }

    pub(super) fn leases(&self) -> impl Iterator<Item = LeaseId> {
        self.writes.iter().filter_map(|write| match write {
            Write::Put { lease, .. } => *lease,
            _ => None,
        })
    }

    /// Whether it needs [`Change::with_ranges`].
    pub(super) fn is_mass_deletion(&self) -> bool {
        let bytes = self.deleted_keys().map(|key| key.len() + OPERATION_BYTES);
        bytes.sum::<usize>() > DELETED_BYTES_MAX
    }

    pub(super) fn deleted_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.writes.iter().filter_map(|write| match write {
            Write::Delete(key) => Some(key),
            _ => None,
        })
    }

    /// Merges the deletions of neighbors. `existing` has the keys before the change, at least between the deleted ones.
    pub(super) fn with_ranges(&self, mut existing: BTreeSet<Bytes>) -> Change {
        let puts = self.puts();
        existing.extend(puts.keys().copied().cloned());
        let are_neighbors = |key: &Bytes, next: &Bytes| {
            let mut after = existing.range::<Bytes, _>((Bound::Excluded(key), Bound::Unbounded));
            after.next() == Some(next) && !puts.contains_key(key) && !puts.contains_key(next)
        };
        let mut writes: Vec<Write> = Vec::new();
        for write in &self.writes {
            let before = match writes.last() {
                Some(Write::Delete(key)) => Some((key, key)),
                Some(Write::DeleteRange { first, last }) => Some((first, last)),
                _ => None,
            };
            match (before, write) {
                (Some((first, last)), Write::Delete(key)) if are_neighbors(last, key) => {
                    let merged = Write::DeleteRange { first: first.clone(), last: key.clone() };
                    writes.pop();
                    writes.push(merged);
                }
                _ => writes.push(write.clone()),
            }
        }
        Change { revision: self.revision, writes }
    }

    /// The index of each key's put. No transaction can put a key twice.
    fn puts(&self) -> BTreeMap<&Bytes, usize> {
        let writes = self.writes.iter().enumerate();
        writes.filter_map(|(index, write)| Some((write.put_key()?, index))).collect()
    }
}

impl Write {
    fn put_key(&self) -> Option<&Bytes> {
        match self {
            Write::Put { key, .. } | Write::Touch(key) => Some(key),
            Write::Delete(_) | Write::DeleteRange { .. } => None,
        }
    }

    fn operation(&self) -> pb::RequestOp {
        let put = match self.clone() {
            Write::Put { key, value, lease } => {
                let lease = lease.map_or(0, |id| id.0);
                pb::PutRequest { key, value, lease, ..Default::default() }
            }
            Write::Touch(key) => {
                pb::PutRequest { key, ignore_value: true, ignore_lease: true, ..Default::default() }
            }
            Write::Delete(key) => return delete(&key, Bytes::new()),
            Write::DeleteRange { first, last } => return delete(&first, key_after(&last).into()),
        };
        pb::RequestOp { request: Some(Request::RequestPut(put)) }
    }
}

pub fn revision_of(events: &[Event]) -> i64 {
    events.first().map_or(0, |event| event.kv.mod_revision)
}

/// A transaction with the same effect as the events of one revision.
pub fn request_of(events: &[Event]) -> pb::TxnRequest {
    Change::of(events).request()
}

/// The smallest key that is greater.
pub(super) fn key_after(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

fn delete(key: &Bytes, range_end: Bytes) -> pb::RequestOp {
    let delete = pb::DeleteRangeRequest { key: key.clone(), range_end, prev_kv: false };
    pb::RequestOp { request: Some(Request::RequestDeleteRange(delete)) }
}

/// A transaction with at most [`NESTED_OPS_MAX`] operations on each level.
fn nested(mut operations: Vec<pb::RequestOp>) -> pb::TxnRequest {
    while operations.len() > NESTED_OPS_MAX {
        let chunks = operations.chunks(NESTED_OPS_MAX);
        operations = chunks.map(|chunk| inner(transaction(chunk.to_vec()))).collect();
    }
    transaction(operations)
}

fn inner(request: pb::TxnRequest) -> pb::RequestOp {
    pb::RequestOp { request: Some(Request::RequestTxn(request)) }
}

fn transaction(success: Vec<pb::RequestOp>) -> pb::TxnRequest {
    pb::TxnRequest { success, ..pb::TxnRequest::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `+a` puts the key `a`, and `-a` deletes it.
    fn change(writes: &str) -> Change {
        let write = |word: &str| match (&word[..1], Bytes::from(word[1..].to_owned())) {
            ("+", key) => Write::Put { key, value: Bytes::new(), lease: None },
            (_, key) => Write::Delete(key),
        };
        Change { revision: 2, writes: writes.split(' ').map(write).collect() }
    }

    fn text(request: &pb::TxnRequest) -> String {
        let operation = |operation: &pb::RequestOp| match &operation.request {
            Some(Request::RequestPut(put)) => format!("+{}", put.key.escape_ascii()),
            Some(Request::RequestDeleteRange(delete)) => match &delete.range_end[..] {
                [] => format!("-{}", delete.key.escape_ascii()),
                [last @ .., _] => {
                    format!("-{}..{}", delete.key.escape_ascii(), last.escape_ascii())
                }
            },
            Some(Request::RequestTxn(inner)) => format!("({})", text(inner)),
            other => panic!("{other:?}"),
        };
        request.success.iter().map(operation).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_key_that_changes_twice_is_written_as_etcd_accepts_it() {
        for (writes, expected) in [
            ("+a -b", "+a -b"),
            ("-a -b -c +b", "-a -b.. +b"),
            ("-b -c -a +b +c", "-b.. -a +b +c"),
            ("+a +b -a -b +c -c", "(+a +b) (-a -b +c) (-c)"),
            ("-b +b -b", "(-b.. +b) (-b)"),
        ] {
            assert_eq!(text(&change(writes).request()), expected, "{writes}");
        }
    }

    #[test]
    fn only_neighbors_without_a_put_become_a_range() {
        let merged = |writes| {
            let existing = ["a", "b", "c", "d", "e", "g"].map(Bytes::from).into();
            text(&change(writes).with_ranges(existing).request())
        };
        assert_eq!(merged("-a -b -d -e -g"), "-a..b -d..g");
        assert_eq!(merged("-d -e -g +f"), "-d..e -g +f");
        assert_eq!(merged("-a -b -c -d -e -g +c"), "-a..b -c.. +c");
    }

    #[test]
    fn many_writes_stay_within_the_default_limit_of_etcd() {
        fn widths(request: &pb::TxnRequest) -> usize {
            let inner = request.success.iter().map(|operation| match &operation.request {
                Some(Request::RequestTxn(inner)) => widths(inner),
                _ => 0,
            });
            request.success.len() + inner.max().unwrap_or(0)
        }
        for count in [128, 129, 40_000] {
            let writes = (0..count).map(|index| format!("-{index}")).collect::<Vec<_>>().join(" ");
            let request = change(&writes).request();
            assert!(widths(&request) <= FLAT_OPS_MAX, "{count} writes");
            assert_eq!(text(&request).replace(['(', ')'], ""), writes);
        }
    }
}
