//! What each version makes of a request. The process tests compare the same with real versions of etcd.

use super::EtcdVersion::{V3_4, V3_5, V3_6, V3_7};
use super::*;
use crate::alarms::Quota;
use crate::command::auth::{AddUser, Permission, UserRole};
use crate::command::{Alarm, DeleteRange, LeaseGrant, LeaseRevoke, Put, TxnOp};
use crate::engine::memory::MemoryEngine;

/// The revision of the auth store in [`secured`].
const AUTH_REVISION: u64 = 7;

fn auth(operation: AuthOperation) -> Operation {
    Operation::Auth(Auth { operation: Some(operation) })
}

fn grant(key: &'static str, range_end: &'static str) -> Operation {
    let permission = Some(Permission { kind: 1, key: key.into(), range_end: range_end.into() });
    auth(AuthOperation::GrantPermission(GrantPermission { role: "app".into(), permission }))
}

fn put(key: &'static str, lease: i64) -> Put {
    Put { key: key.into(), lease, ..Put::default() }
}

fn txn(step: TxnOperation) -> Txn {
    Txn { success: vec![TxnOp { operation: Some(step) }], ..Txn::default() }
}

fn nested(put: Put) -> Operation {
    Operation::Txn(txn(TxnOperation::Txn(txn(TxnOperation::Put(put)))))
}

fn lease(id: i64) -> Operation {
    Operation::LeaseGrant(LeaseGrant { id, ttl_s: 9, ttl_min_s: 2 })
}

fn by(name: &str, operation: Operation) -> EtcdRequest {
    identified_at(AUTH_REVISION, name, operation)
}

fn identified_at(auth_revision: u64, name: &str, operation: Operation) -> EtcdRequest {
    let user = (!name.is_empty()).then(|| User { name: name.into(), auth_revision });
    EtcdRequest { entry: EntryId::default(), user, operation }
}

/// The user `app` may only write `mine`. The key `other` has lease 1.
fn secured() -> State {
    let mut state = State::open(Box::new(MemoryEngine::new()), Quota(None)).expect("memory");
    let mut operations = vec![lease(1), Operation::Put(put("other", 1))];
    operations.extend([auth(AuthOperation::AddRole("app".into())), grant("mine", "")]);
    for name in ["root", "app"] {
        let user = AddUser { name: name.into(), ..AddUser::default() };
        let role = UserRole { user: name.into(), role: name.into() };
        operations.extend([AuthOperation::AddUser(user), AuthOperation::GrantRole(role)].map(auth));
    }
    operations.push(auth(AuthOperation::Enable(true)));
    for operation in &operations {
        assert!(execute(&mut state, Term(0), operation).expect("memory"), "{operation:?}");
    }
    assert_eq!(state.tables().auth.revision, AUTH_REVISION);
    state
}

/// For 3.4 to 3.7: whether the last request has changed keys (`+`), has done so without certainty (`?`), or has not (`-`).
fn effects(log: &[EtcdRequest]) -> String {
    let effect = |version| {
        let (mut state, mut replay, mut effect) = (secured(), EtcdReplay::new(version), '-');
        for (at, request) in log.iter().enumerate() {
            let before = state.revision();
            replay.apply(&mut state, request, &log[at + 1..]).expect("memory");
            effect = match (state.revision() > before, replay.uncertain.pop()) {
                (false, _) => '-',
                (true, None) => '+',
                (true, Some(_)) => '?',
            };
        }
        effect
    };
    [V3_4, V3_5, V3_6, V3_7].into_iter().map(effect).collect()
}

#[test]
fn older_versions_check_only_the_outer_keys_of_a_transaction() {
    let in_txn = |put| Operation::Txn(txn(TxnOperation::Put(put)));
    for (operation, expected) in [
        (in_txn(put("mine", 0)), "++++"),
        (in_txn(put("other", 0)), "----"),
        (Operation::Put(put("mine", 1)), "----"),
        (in_txn(put("mine", 1)), "???-"),
        (in_txn(Put { prev_kv: true, ..put("mine", 0) }), "???-"),
        (nested(put("other", 0)), "???-"),
    ] {
        assert_eq!(effects(&[by("app", operation.clone())]), expected, "{operation:?}");
    }
}

#[test]
fn only_the_keys_of_a_lease_need_a_permission() {
    let revoke = |id| Operation::LeaseRevoke(LeaseRevoke { id });
    let attach = by("app", Operation::Put(put("mine", 2)));
    assert_eq!(effects(&[by("", lease(2)), attach.clone()]), "++++");
    assert_eq!(effects(&[by("", lease(2)), by("", revoke(2)), attach]), "----");
    assert_eq!(effects(&[by("app", revoke(1))]), "----");
    assert_eq!(effects(&[identified_at(1, "root", revoke(1))]), "??++");
}

#[test]
fn later_requests_show_whether_an_invalid_range_was_granted() {
    let write = |revision, key| identified_at(revision, "app", Operation::Put(put(key, 0)));
    let (old, new) = (AUTH_REVISION, AUTH_REVISION + 1);
    let invalid = || by("root", grant("", "z"));
    assert_eq!(effects(&[invalid(), write(old, "mine")]), "++++");
    assert_eq!(effects(&[invalid(), write(new, "mine"), write(old, "mine")]), "--++");
    assert_eq!(effects(&[invalid(), write(new, "other")]), "----");
}

#[test]
fn alarms_stop_what_they_stopped_in_etcd() {
    let alarm = |action, alarm: AlarmType| {
        by(
            "",
            Operation::Alarm(Alarm {
                action,
                member: 1,
                alarm: alarm.number(),
                is_member_full: false,
            }),
        )
    };
    let (full, corrupt) = (|| alarm(1, AlarmType::NO_SPACE), || alarm(1, AlarmType::CORRUPT));
    let write = || by("app", Operation::Put(put("mine", 0)));
    let delete =
        || Operation::DeleteRange(DeleteRange { key: "other".into(), ..Default::default() });
    assert_eq!(effects(&[full(), write()]), "----");
    assert_eq!(effects(&[corrupt(), by("root", delete())]), "----");
    assert_eq!(effects(&[full(), by("app", nested(put("mine", 0)))]), "????");
    assert_eq!(effects(&[full(), by("app", delete())]), "??--");
    assert_eq!(effects(&[full(), corrupt(), alarm(2, AlarmType::CORRUPT), write()]), "++--");
}
