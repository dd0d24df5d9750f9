//! What each operation does to a keyspace with many keys, and what that may cost.

use std::ops::Range as Numbers;

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{WireType, encode_key};
use state::command::auth::{Auth, AuthOperation};
use state::command::keyspace::{DeleteInSteps, KeyspaceOperation};
use state::command::{
    Command, Compact, DeleteRange, LeaseExpire, LeaseGrant, LeaseRenew, LeaseRevoke, Operation,
    Put, Range, Replay, Txn, TxnOp, TxnOperation,
};

use crate::Values;
use crate::log::{Log, TERM};
use crate::member::TENANT;

const LEASE: i64 = 7;
const LEASE_TTL_S: i64 = 60;
const KEYS_PER_ENTRY: u64 = 100;
const KEYS_PER_STEP: u32 = 1000;
const HOT_KEYS: u64 = 1000;
const KEYS_PER_ROUND: u64 = 10_000;

#[derive(Clone, Copy)]
pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) price: Price,
    /// Appends the entries, after so many keys were put.
    pub(crate) write: fn(&mut Log, u64),
    pub(crate) changes_keys: bool,
    pub(crate) is_leased: bool,
    pub(crate) needs_tenant: bool,
}

/// What may grow with each key.
#[derive(Clone, Copy)]
pub(crate) enum Price {
    Nothing,
    Version,
    Deletion,
}

impl Price {
    /// For keys of 45 bytes and values of 10.
    pub(crate) fn bytes(self, values: Values) -> i64 {
        match (self, values) {
            (Price::Nothing, _) => 8,
            (Price::Version | Price::Deletion, Values::InFiles) => 48,
            (Price::Version, Values::InMemory) => 220,
            (Price::Deletion, Values::InMemory) => 215,
        }
    }
}

/// The row of an operation that concerns the cluster, with its default fields.
macro_rules! of_cluster {
    ($name:ident) => {
        constant(stringify!($name), |log, _| {
            log.push_to_default([Operation::$name(Default::default())]);
        })
    };
}

/// The rows of all operations that a command can have.
pub(crate) fn all() -> Vec<Row> {
    let with_field = |tag, wire_type| {
        let mut bytes = Vec::new();
        encode_key(tag, wire_type, &mut bytes);
        bytes.push(0);
        Command::decode(&bytes[..]).ok()?.operation
    };
    let of_tag =
        |tag| with_field(tag, WireType::LengthDelimited).or(with_field(tag, WireType::Varint));

    (1..1000).filter_map(of_tag).flat_map(|operation| rows_of(&operation)).collect()
}

/// It has no default arm, so that a new operation cannot be forgotten.
fn rows_of(operation: &Operation) -> Vec<Row> {
    use Price::{Deletion, Nothing, Version};

    match operation {
        Operation::Put(_) => vec![
            changing("one more version of each key", Version, |log, keys| fill(log, keys, false)),
            changing("many versions of a few keys", Version, rewrite_hot_keys),
        ],
        Operation::DeleteRange(_) => vec![
            changing("a deleted range", Deletion, |log, _| log.push([delete_all()])),
            changing("a deleted range of leased keys", Deletion, |log, _| log.push([delete_all()]))
                .leased(),
            changing("many small ranges in one entry", Deletion, delete_parts_at_once),
            changing("single keys", Deletion, delete_each),
        ],
        Operation::Txn(_) => vec![changing("a deletion between reads", Deletion, |log, _| {
            log.push([Operation::Txn(read_delete_read())]);
        })],
        Operation::Replay(_) => vec![changing("a copied deletion", Deletion, |log, keys| {
            let revision = keys.cast_signed() + 2;
            log.push([Operation::Replay(Replay { revision, txn: Some(read_delete_read()) })]);
        })],
        Operation::DeleteInSteps(_) => {
            vec![changing("a deletion in steps", Deletion, delete_in_steps).in_tenant()]
        }
        Operation::LeaseRevoke(_) => vec![
            changing("a revoked lease", Deletion, |log, _| {
                log.push([Operation::LeaseRevoke(LeaseRevoke { id: LEASE })]);
            })
            .leased(),
        ],
        Operation::LeaseExpire(_) => vec![changing("an expired lease", Deletion, expire).leased()],
        Operation::Compact(_) => vec![changing("rounds of churn", Nothing, churn)],
        Operation::Keyspace(_) => vec![
            changing("a deleted tenant", Nothing, |log, _| {
                log.push_to_default([KeyspaceOperation::Delete(TENANT.to_owned()).into()]);
            })
            .in_tenant(),
        ],
        Operation::Range(_) => {
            vec![constant("a read", |log, _| log.push([Operation::Range(read_all())]))]
        }
        Operation::LeaseGrant(_) => {
            vec![constant("a grant", |log, _| log.push([grant(LEASE + 1)]))]
        }
        Operation::LeaseRenew(_) => vec![constant("a renewal", |log, _| {
            let renew = LeaseRenew { ids: vec![LEASE], at_ms: vec![1], opens_windows: false };
            log.push([Operation::LeaseRenew(renew)]);
        })],
        Operation::Auth(_) => vec![constant("a role", |log, _| {
            let operation = Some(AuthOperation::AddRole("role".to_owned()));
            log.push([Operation::Auth(Auth { operation })]);
        })],
        Operation::Alarm(_) => vec![of_cluster!(Alarm)],
        Operation::Publish(_) => vec![of_cluster!(Publish)],
        Operation::ClusterVersion(_) => vec![of_cluster!(ClusterVersion)],
        Operation::MemberUpdate(_) => vec![of_cluster!(MemberUpdate)],
        Operation::Downgrade(_) => vec![of_cluster!(Downgrade)],
        Operation::RaiseLevel(_) => vec![of_cluster!(RaiseLevel)],
        Operation::Placement(_) => vec![of_cluster!(Placement)],
        Operation::AllowRepair(_) => vec![of_cluster!(AllowRepair)],
        // Every row also runs in a tenant, and that of `DeleteInSteps` has its steps.
        Operation::InKeyspace(_) | Operation::DeleteStep(_) => Vec::new(),
    }
}

fn changing(name: &'static str, price: Price, write: fn(&mut Log, u64)) -> Row {
    Row { name, price, write, changes_keys: true, is_leased: false, needs_tenant: false }
}

fn constant(name: &'static str, write: fn(&mut Log, u64)) -> Row {
    Row { changes_keys: false, ..changing(name, Price::Nothing, write).leased() }
}

impl Row {
    fn leased(self) -> Row {
        Row { is_leased: true, ..self }
    }

    fn in_tenant(self) -> Row {
        Row { needs_tenant: true, ..self }
    }
}

/// Each key gets its own revision.
pub(crate) fn fill(log: &mut Log, keys: u64, is_leased: bool) {
    if is_leased {
        log.push([grant(LEASE)]);
    }
    for_each_key(log, 0..keys, |number| put(number, if is_leased { LEASE } else { 0 }));
}

pub(crate) fn put_one(log: &mut Log) {
    log.push([put(0, 0)]);
}

fn rewrite_hot_keys(log: &mut Log, count: u64) {
    for_each_key(log, 0..count, |number| put(number % HOT_KEYS, 0));
}

fn delete_each(log: &mut Log, keys: u64) {
    for_each_key(log, 0..keys, |number| {
        Operation::DeleteRange(DeleteRange { key: key(number), ..DeleteRange::default() })
    });
}

fn delete_parts_at_once(log: &mut Log, keys: u64) {
    let part = u64::from(KEYS_PER_STEP);
    log.push((0..keys / part).map(|index| delete(index * part..(index + 1) * part)));
}

fn delete_in_steps(log: &mut Log, keys: u64) {
    let DeleteRange { key, range_end, prev_kv } = everything();
    let delete = DeleteInSteps { key, range_end, keys_per_step: KEYS_PER_STEP, prev_kv };
    log.push([Operation::DeleteInSteps(delete)]);

    let begun = log.last.0;
    (0..keys / u64::from(KEYS_PER_STEP)).for_each(|_| log.push([Operation::DeleteStep(begun)]));
}

fn expire(log: &mut Log, _: u64) {
    log.time.0 += 1000 * LEASE_TTL_S.cast_unsigned();
    log.push([Operation::LeaseExpire(LeaseExpire { ids: vec![LEASE], term: TERM.0 })]);
}

/// New keys come and go, and the keyspace is as large after each round as before.
fn churn(log: &mut Log, keys: u64) {
    let mut revision = keys.cast_signed() + 1;
    // The first rounds fill the buffers.
    for round in 0..2 * keys / KEYS_PER_ROUND {
        let first = keys + round * KEYS_PER_ROUND;
        let numbers = first..first + KEYS_PER_ROUND;
        for_each_key(log, numbers.clone(), |number| put(number, 0));
        log.push([delete(numbers)]);

        revision += KEYS_PER_ROUND.cast_signed() + 1;
        log.push([Operation::Compact(Compact { revision })]);
    }
}

fn for_each_key(log: &mut Log, numbers: Numbers<u64>, operation: impl Fn(u64) -> Operation) {
    for first in numbers.clone().step_by(usize::try_from(KEYS_PER_ENTRY).expect("it is small")) {
        log.push((first..numbers.end.min(first + KEYS_PER_ENTRY)).map(&operation));
    }
}

/// 45 bytes, most of which no other key shares.
fn key(number: u64) -> Bytes {
    let scattered = u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835) >> 4;
    format!("/app/{number:08}/{scattered:031x}").into()
}

fn put(number: u64, lease: i64) -> Operation {
    Operation::Put(Put { key: key(number), value: "ten bytes.".into(), lease, ..Put::default() })
}

fn grant(id: i64) -> Operation {
    Operation::LeaseGrant(LeaseGrant { id, ttl_s: LEASE_TTL_S, ttl_min_s: 1 })
}

fn delete(numbers: Numbers<u64>) -> Operation {
    let range_end = key(numbers.end);
    Operation::DeleteRange(DeleteRange { key: key(numbers.start), range_end, prev_kv: true })
}

fn delete_all() -> Operation {
    Operation::DeleteRange(everything())
}

fn everything() -> DeleteRange {
    DeleteRange { key: "/app/".into(), range_end: "/app0".into(), prev_kv: true }
}

fn read_all() -> Range {
    let DeleteRange { key, range_end, .. } = everything();
    Range { key, range_end, ..Range::default() }
}

fn read_delete_read() -> Txn {
    let read = || TxnOperation::Range(read_all());
    let steps = [read(), TxnOperation::DeleteRange(everything()), read()];
    Txn { success: steps.map(|step| TxnOp { operation: Some(step) }).into(), ..Txn::default() }
}
