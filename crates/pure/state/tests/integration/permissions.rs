//! Compares the permissions of generated operations with a reference that looks at every single key.
//!
//! Keys consist of few letters, so that ranges of permissions and requests touch and overlap, and a test can list all keys.

use std::collections::BTreeSet;

use bytes::Bytes;
use state::apply::{CommittedEntry, Payload};
use state::command::auth::{AddUser, Auth, AuthOperation, GrantPermission, Permission, UserRole};
use state::command::{
    Command, Compare, DeleteRange, LeaseGrant, LeaseRevoke, Operation, Put, Range, Txn, TxnOp,
    TxnOperation, User, begin_batch, push_command,
};
use state::engine::memory::MemoryEngine;
use state::outcome::Refusal;
use state::{ClusterTime, KeyRange, LogIndex, RequestId, State, Term};

/// The permissions of one user, as it was granted them.
type Granted = Vec<Permission>;

const READ: i32 = 0;
const WRITE: i32 = 1;

/// All keys whose membership in a range can differ: no bound of a generated range lies between two of them.
fn all_keys() -> Vec<Bytes> {
    let letters = ["", "\0", "a", "b", "c"];
    let mut keys = vec![String::new()];
    for _ in 0..3 {
        keys = keys.iter().flat_map(|key| letters.map(|letter| format!("{key}{letter}"))).collect();
    }
    let keys: BTreeSet<Bytes> = keys.into_iter().map(Bytes::from).collect();
    keys.into_iter().filter(|key| !key.is_empty()).collect()
}

/// The reference: what an operation needs, and whether every key of it was granted.
struct Reference<'a> {
    keys: &'a [Bytes],
    granted: &'a Granted,
    /// Keys that are attached to the only lease.
    leased: &'a BTreeSet<Bytes>,
}

impl Reference<'_> {
    fn may(&self, access: i32, key: &Bytes, range_end: &Bytes) -> bool {
        let asked = KeyRange::from_request(key.clone(), range_end.clone());
        let is_granted = |key: &Bytes| {
            let fits = |given: &&Permission| given.kind == access || given.kind == 2;
            self.granted.iter().filter(fits).any(|given| {
                KeyRange::from_request(given.key.clone(), given.range_end.clone()).contains(key)
            })
        };
        self.keys.iter().filter(|key| asked.contains(key)).all(is_granted)
    }

    fn may_put(&self, put: &Put) -> bool {
        let none = Bytes::new();
        let with_lease = |key: &Bytes| put.lease == 0 || self.may(WRITE, key, &none);
        self.may(WRITE, &put.key, &none)
            && (!put.prev_kv || self.may(READ, &put.key, &none))
            && self.leased.iter().all(with_lease)
    }

    fn may_delete(&self, delete: &DeleteRange) -> bool {
        let (key, end) = (&delete.key, &delete.range_end);
        self.may(WRITE, key, end) && (!delete.prev_kv || self.may(READ, key, end))
    }

    fn may_txn(&self, txn: &Txn) -> bool {
        txn.compare.iter().all(|compare| self.may(READ, &compare.key, &compare.range_end))
            && txn.success.iter().chain(&txn.failure).all(|step| {
                match step.operation.as_ref().expect("generated") {
                    TxnOperation::Range(range) => self.may(READ, &range.key, &range.range_end),
                    TxnOperation::Put(put) => self.may_put(put),
                    TxnOperation::DeleteRange(delete) => self.may_delete(delete),
                    TxnOperation::Txn(inner) => self.may_txn(inner),
                }
            })
    }

    fn may_do(&self, operation: &Operation) -> bool {
        match operation {
            Operation::Put(put) => self.may_put(put),
            Operation::DeleteRange(delete) => self.may_delete(delete),
            Operation::Txn(txn) => self.may_txn(txn),
            Operation::LeaseRevoke(_) => {
                self.leased.iter().all(|key| self.may(WRITE, key, &Bytes::new()))
            }
            other => panic!("{other:?} is not generated"),
        }
    }
}

struct Generator(fastrand::Rng);

impl Generator {
    fn text(&mut self, len: std::ops::RangeInclusive<usize>) -> Bytes {
        let len = self.0.usize(len);
        (0..len).map(|_| b"abc"[self.0.usize(..3)]).collect::<Vec<u8>>().into()
    }

    /// A key and an end that leave at least one key in the range.
    fn range(&mut self) -> (Bytes, Bytes) {
        loop {
            let key = self.text(1..=2);
            let end = match self.0.u8(..4) {
                0 | 1 => Bytes::new(),
                2 => Bytes::from_static(b"\0"),
                _ => self.text(1..=2),
            };
            if !KeyRange::from_request(key.clone(), end.clone()).is_empty() {
                return (key, end);
            }
        }
    }

    fn permission(&mut self) -> Permission {
        let (key, range_end) = self.range();
        Permission { kind: self.0.i32(0..3), key, range_end }
    }

    fn put(&mut self) -> Put {
        let lease = i64::from(self.0.u8(..4) == 0);
        Put { key: self.text(1..=2), lease, prev_kv: self.0.bool(), ..Put::default() }
    }

    fn delete(&mut self) -> DeleteRange {
        let (key, range_end) = self.range();
        DeleteRange { key, range_end, prev_kv: self.0.bool() }
    }

    fn txn(&mut self, depth: usize) -> Txn {
        let compares = self.0.usize(..2);
        let (steps, others) = (self.0.usize(..3), self.0.usize(..2));
        Txn {
            compare: (0..compares).map(|_| self.compare()).collect(),
            success: (0..steps).map(|_| self.step(depth)).collect(),
            failure: (0..others).map(|_| self.step(depth)).collect(),
        }
    }

    fn compare(&mut self) -> Compare {
        let (key, range_end) = self.range();
        Compare { key, range_end, ..Compare::default() }
    }

    fn step(&mut self, depth: usize) -> TxnOp {
        let operation = match self.0.u8(..4) {
            0 => TxnOperation::Put(self.put()),
            1 => TxnOperation::DeleteRange(self.delete()),
            2 if depth > 0 => TxnOperation::Txn(self.txn(depth - 1)),
            _ => {
                let (key, range_end) = self.range();
                TxnOperation::Range(Range { key, range_end, ..Range::default() })
            }
        };
        TxnOp { operation: Some(operation) }
    }

    fn operation(&mut self) -> Operation {
        match self.0.u8(..8) {
            0 | 1 => Operation::Put(self.put()),
            2 => Operation::DeleteRange(self.delete()),
            3 => Operation::LeaseRevoke(LeaseRevoke { id: 1 }),
            _ => Operation::Txn(self.txn(2)),
        }
    }
}

/// A state machine in which the user `ada` holds two roles with these permissions, and some keys have a lease.
fn state(granted: &Granted, leased: &BTreeSet<Bytes>) -> State {
    let auth = |operation| Operation::Auth(Auth { operation: Some(operation) });
    let held = |user: &str, role: &str| {
        auth(AuthOperation::GrantRole(UserRole { user: user.to_owned(), role: role.to_owned() }))
    };
    let user = |name: &str| {
        auth(AuthOperation::AddUser(AddUser { name: name.to_owned(), ..AddUser::default() }))
    };
    let mut operations = vec![user("root"), held("root", "root"), user("ada")];
    for role in ["one", "two"] {
        operations.push(auth(AuthOperation::AddRole(role.to_owned())));
        operations.push(held("ada", role));
    }
    for (number, permission) in granted.iter().enumerate() {
        let role = if number % 2 == 0 { "one" } else { "two" }.to_owned();
        let permission = Some(permission.clone());
        operations.push(auth(AuthOperation::GrantPermission(GrantPermission { role, permission })));
    }
    operations.push(Operation::LeaseGrant(LeaseGrant { id: 1, ttl_s: 60, ttl_min_s: 1 }));
    let attached = |key: &Bytes| Put { key: key.clone(), lease: 1, ..Put::default() };
    operations.extend(leased.iter().map(|key| Operation::Put(attached(key))));
    operations.push(auth(AuthOperation::Enable(true)));

    let engine = Box::new(MemoryEngine::new());
    let mut state = State::open(engine, state::alarms::Quota(None)).expect("an empty engine");
    let mut batch = begin_batch(ClusterTime(1));
    for operation in operations {
        let command = Command::of_member(RequestId(1), operation);
        push_command(&mut batch, &prost::Message::encode_to_vec(&command));
    }
    let payload = Payload::Batch(batch.freeze());
    let applied = state.apply_entry(CommittedEntry { index: LogIndex(1), term: Term(1), payload });
    for reply in applied.expect("the engine does not fail") {
        reply.result.expect("nothing is refused");
    }
    state.publish();
    state
}

#[test]
fn generated_operations_are_permitted_as_by_the_reference() {
    const CASES: usize = 1_000_000;
    const CASES_PER_STATE: usize = 2_000;
    let keys = all_keys();
    let (mut permitted, mut refused) = (0, 0);
    for seed in 0..(CASES / CASES_PER_STATE) as u64 {
        let mut generator = Generator(fastrand::Rng::with_seed(seed));
        let count = generator.0.usize(..8);
        let mut granted: Granted = Vec::new();
        for _ in 0..count {
            let permission = generator.permission();
            // The same range again would replace the permission.
            let same = |other: &Permission| {
                (&other.key, &other.range_end) == (&permission.key, &permission.range_end)
            };
            if !granted.iter().any(same) {
                granted.push(permission);
            }
        }
        let leased = (0..generator.0.usize(..3)).map(|_| generator.text(1..=2)).collect();
        let state = state(&granted, &leased);
        let auth = &state.tables().auth;
        let user = User { name: "ada".to_owned(), auth_revision: auth.revision };
        let principal = state::command::Principal::Client(Some(user));
        let reference = Reference { keys: &keys, granted: &granted, leased: &leased };
        for _ in 0..CASES_PER_STATE {
            let operation = generator.operation();
            let expected = match reference.may_do(&operation) {
                true => Ok(()),
                false => Err(Refusal::PermissionDenied),
            };
            let rights = auth.rights(&principal);
            let found = state::auth::needs::permit(&rights, state.leases(), &operation);
            assert_eq!(
                found, expected,
                "seed {seed}: {operation:?}\ngranted {granted:?}\nleased {leased:?}"
            );
            if found.is_ok() { permitted += 1 } else { refused += 1 }
        }
    }
    assert!(permitted > CASES / 20 && refused > CASES / 20, "{permitted} and {refused}");
}
