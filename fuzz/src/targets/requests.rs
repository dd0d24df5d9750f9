//! Any request is rejected, or validated and applied.
//!
//! The first byte is the type of the message.

use api::calls::keyspace::validate;
use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use prost::Message;
use state::command::{Command, Compact, LeaseGrant, Operation};

use crate::store::Store;

/// The default of `--max-txn-ops`.
const OPS_MAX: usize = 128;

pub fn run(input: &[u8]) {
    let Some((kind, message)) = input.split_first() else { return };
    let message = Bytes::copy_from_slice(message);
    let Some(operation) = operation(*kind, message) else { return };
    let mut store = Store::with_history();
    if let Operation::Range(range) = &operation {
        let _ = store.read(range);
        return;
    }
    let command = Command { operation: Some(operation), ..Command::default() };
    store.apply_command(&command);
    store.reopen();
}

/// Converts a message as the server does; `None` if that refuses it.
fn operation(kind: u8, message: Bytes) -> Option<Operation> {
    Some(match kind % 7 {
        0 => Operation::Range(validate::range(pb::RangeRequest::decode(message).ok()?).ok()?),
        1 => Operation::Put(validate::put(pb::PutRequest::decode(message).ok()?).ok()?),
        2 => {
            let delete = pb::DeleteRangeRequest::decode(message).ok()?;
            Operation::DeleteRange(validate::delete_range(delete).ok()?)
        }
        3 => {
            let txn = pb::TxnRequest::decode(message).ok()?;
            let cost = validate::txn_cost(&txn);
            let txn = validate::txn(txn, OPS_MAX).ok()?;
            assert!(cost < 1 << 32);
            let _ = validate::txn_kind(&txn);
            Operation::Txn(txn)
        }
        4 => {
            let compact = pb::CompactionRequest::decode(message).ok()?;
            Operation::Compact(Compact { revision: compact.revision })
        }
        5 => {
            let grant = pb::LeaseGrantRequest::decode(message).ok()?;
            Operation::LeaseGrant(LeaseGrant { id: grant.id, ttl_s: grant.ttl, ttl_min_s: 2 })
        }
        _ => {
            let stream = pb::RangeRequest::decode(message).ok()?;
            Operation::Range(validate::range_stream(stream).ok()?)
        }
    })
}
