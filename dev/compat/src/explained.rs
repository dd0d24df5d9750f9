//! The accepted differences. Each has an entry here and a line in `docs/compat.md`.
//!
//! The condition of an entry is as exact as possible, because the differences that it accepts are not
//! reported.

use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use prost::Message;
use testkit::grpc::Call;

use crate::answer::{Answer, Difference};
use crate::known_state::KnownState;
use crate::ties;
use crate::watching::PIECE;

/// A difference and its context.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Comparison<'a> {
    pub(crate) state: &'a KnownState,
    pub(crate) call: &'a Call,
    /// `None` for a stream that has not ended.
    pub(crate) etcd: Option<&'a Answer>,
    pub(crate) subject: Option<&'a Answer>,
    pub(crate) difference: &'a Difference,
}

/// The name of the entry that accepts this difference.
pub(crate) fn explanation(comparison: Comparison<'_>) -> Option<&'static str> {
    TABLE.iter().find(|entry| (entry.applies)(comparison)).map(|entry| entry.name)
}

/// An accepted difference.
#[derive(Clone, Copy, Debug)]
pub struct Explained {
    /// The first column of its line in `docs/compat.md`.
    pub name: &'static str,
    applies: fn(Comparison<'_>) -> bool,
}

pub const TABLE: &[Explained] = &[
    Explained {
        name: "`Maintenance.Hash`",
        applies: |comparison| comparison.difference.place == "HashResponse.hash",
    },
    Explained {
        name: "`Maintenance.HashKV` at a compacted revision",
        applies: hash_of_a_compaction,
    },
    Explained { name: "Lease expiry", applies: lease_after_a_restart },
    Explained { name: "`RangeStream` with a target and no order", applies: stream_by_target },
    Explained { name: "`keys_only`", applies: lease_of_a_key },
    Explained { name: "Sorted by version, revision or value", applies: tied },
    Explained { name: "Transactions nested more than 40 deep", applies: nested_deep },
    Explained {
        name: "A watch that catches up with much history",
        applies: |comparison| {
            let Difference { place, subject, .. } = comparison.difference;
            place.ends_with("subject against its own history") && subject.starts_with(PIECE)
        },
    },
    Explained {
        name: "A `-bin` header that is no base64",
        applies: |comparison| {
            comparison.etcd.is_some_and(|etcd| etcd.text.starts_with("malformed binary metadata"))
        },
    },
    Explained {
        name: "A known field of another wire type",
        applies: |comparison| {
            let is_meant =
                comparison.call.body.as_ref().is_some_and(|body| body[..] == *WRONG_TYPE);
            is_meant
                && ["code", "text", "messages.len"].contains(&comparison.difference.place.as_str())
        },
    },
];

/// The frame of a range request whose key is a number.
pub(crate) const WRONG_TYPE: &[u8] = &[0, 0, 0, 0, 2, 0x08, 0x05];

fn hash_of_a_compaction(comparison: Comparison<'_>) -> bool {
    let Some(asked) = request::<pb::HashKvRequest>(comparison.call, "/HashKV") else {
        return false;
    };
    // 0 means the newest revision, but a compaction to revision 0 is possible as well.
    let now = if asked.revision == 0 { comparison.state.revision } else { asked.revision };
    let compactions = &comparison.state.compactions;
    (compactions.contains(&asked.revision) || compactions.contains(&now))
        && !comparison.difference.place.contains("header")
}

fn lease_after_a_restart(comparison: Comparison<'_>) -> bool {
    let seconds = |text: &str| text.parse::<i64>().unwrap_or(0);
    let Difference { place, etcd, subject } = comparison.difference;
    let is_less = seconds(etcd) > seconds(subject) && seconds(subject) > 0;
    comparison.state.restarts_s > 0 && place == "LeaseTimeToLiveResponse.TTL" && is_less
}

fn stream_by_target(comparison: Comparison<'_>) -> bool {
    let asked = request::<pb::RangeRequest>(comparison.call, "/RangeStream");
    asked.is_some_and(|asked| asked.sort_order == 0 && asked.sort_target != 0)
}

fn lease_of_a_key(comparison: Comparison<'_>) -> bool {
    let Difference { place, etcd, .. } = comparison.difference;
    let is_lease = place.ends_with(".lease") && etcd == "0";
    is_lease
        && (request::<pb::RangeRequest>(comparison.call, "/Range")
            .or_else(|| request(comparison.call, "/RangeStream"))
            .is_some_and(|asked| asked.keys_only)
            || request::<pb::TxnRequest>(comparison.call, "/Txn")
                .is_some_and(|txn| reads_keys(&txn)))
}

/// Whether a step of the transaction reads keys without their values.
fn reads_keys(txn: &pb::TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match &op.request {
        Some(pb::request_op::Request::RequestRange(range)) => range.keys_only,
        Some(pb::request_op::Request::RequestTxn(txn)) => reads_keys(txn),
        _ => false,
    })
}

fn tied(comparison: Comparison<'_>) -> bool {
    let (Some(etcd), Some(subject)) = (comparison.etcd, comparison.subject) else { return false };
    ties::are_all(comparison.call, etcd, subject)
}

fn nested_deep(comparison: Comparison<'_>) -> bool {
    let is_refused = comparison
        .subject
        .is_some_and(|subject| subject.text == "etcdserver: too many operations in txn request");
    is_refused
        && request::<pb::TxnRequest>(comparison.call, "/Txn")
            .is_none_or(|txn| depth(&txn) > DEPTH_MAX || operations(&txn) > OPERATIONS_MAX)
}

/// Eight times the default of `--max-txn-ops`.
const OPERATIONS_MAX: usize = 8 * 128;

fn operations(txn: &pb::TxnRequest) -> usize {
    let list = |ops: &[pb::RequestOp]| -> usize {
        let nested = |op: &pb::RequestOp| match &op.request {
            Some(pb::request_op::Request::RequestTxn(txn)) => operations(txn),
            _ => 0,
        };
        ops.iter().map(|op| 1 + nested(op)).sum()
    };
    list(&txn.success).max(list(&txn.failure))
}

/// MetaStore's limit.
pub(crate) const DEPTH_MAX: usize = 40;

/// The number of nested transactions, including this one.
fn depth(txn: &pb::TxnRequest) -> usize {
    let nested = txn.success.iter().chain(&txn.failure).filter_map(|op| match &op.request {
        Some(pb::request_op::Request::RequestTxn(nested)) => Some(depth(nested)),
        _ => None,
    });
    1 + nested.max().unwrap_or(0)
}

/// The request of a call, if it is one of this method.
fn request<M: Message + Default>(call: &Call, method: &str) -> Option<M> {
    let request: &Bytes = call.requests.first()?;
    if call.path.ends_with(method) { M::decode(&request[..]).ok() } else { None }
}
