//! Nothing that the state keeps points into a log entry.

use prost::Message as _;
use state::apply::{CommittedEntry, Payload};
use state::auth::RoleRow;
use state::command::auth::{
    AddUser, Auth, AuthOperation, GrantPermission, IssueToken, Permission, RenewTokens, UserRole,
};
use state::command::keyspace::{
    BeginRestore, Configure, DeleteInSteps, KeyspaceOperation, RestorePart, RestoredRole,
};
use state::command::{
    Command, DeleteRange, LeaseGrant, Operation, Put, RaiseLevel, Range, Txn, TxnOp, TxnOperation,
    begin_batch, push_command,
};
use state::engine::memory::MemoryEngine;
use state::outcome::Outcome;
use state::{ClusterTime, KeyspaceId, LogIndex, RequestId, State};
use state_model::Harness;

#[test]
fn no_command_keeps_its_entry_in_memory() {
    let mut harness = Harness::new(Box::new(MemoryEngine::new()));
    harness.apply(Operation::RaiseLevel(RaiseLevel { level: 3 }));
    let state = &mut harness.state;
    let named = |name: &str| Configure { name: name.to_owned(), ..Configure::default() };
    let tenant = create(state, KeyspaceOperation::Create(named("tenant")));

    let begin = BeginRestore { configure: named("restored"), replaces: false };
    let keyspace = create(state, KeyspaceOperation::BeginRestore(begin)).0;
    let row = RoleRow { permissions: vec![permission()] };
    let roles = vec![RestoredRole { name: "role".to_owned(), row }];
    let part = RestorePart { keyspace, roles, ..RestorePart::default() };
    apply(state, KeyspaceOperation::RestorePart(part).into());

    for keyspace in [tenant, KeyspaceId::DEFAULT] {
        change_keys(state, keyspace);
        log_in(state, keyspace);
    }

    let delete =
        DeleteInSteps { key: "a".into(), range_end: "z".into(), keys_per_step: 1, prev_kv: true };
    let outcome = apply(state, Operation::DeleteInSteps(delete).in_keyspace(tenant));
    assert!(outcome.is_none(), "the deletion is under way");
}

fn change_keys(state: &mut State, keyspace: KeyspaceId) {
    let put =
        |key: &'static str| Put { key: key.into(), value: "1".into(), lease: 7, ..Put::default() };
    let page = Range { key: "a".into(), range_end: "z".into(), limit: 1, ..Range::default() };
    let steps = [TxnOperation::Range(page), TxnOperation::Put(put("c"))];
    let success = steps.map(|step| TxnOp { operation: Some(step) }).into();

    for operation in [
        Operation::LeaseGrant(LeaseGrant { id: 7, ttl_s: 60, ttl_min_s: 1 }),
        Operation::Put(put("a")),
        Operation::Put(put("b")),
        Operation::Txn(Txn { success, ..Txn::default() }),
        Operation::DeleteRange(DeleteRange { key: "a".into(), ..DeleteRange::default() }),
    ] {
        apply(state, operation.in_keyspace(keyspace));
    }
}

fn log_in(state: &mut State, keyspace: KeyspaceId) {
    let root = || "root".to_owned();
    let reader = state.reader().keyspace(keyspace).expect("it exists");
    // The first four operations raise the revision.
    let auth_revision = reader.published().tables.auth.revision + 4;
    let token = IssueToken { digest: "digest".into(), user: root(), ttl_ms: 60_000, auth_revision };

    for operation in [
        AuthOperation::AddUser(AddUser { name: root(), ..AddUser::default() }),
        AuthOperation::AddRole(root()),
        AuthOperation::GrantRole(UserRole { user: root(), role: root() }),
        AuthOperation::GrantPermission(GrantPermission {
            role: root(),
            permission: Some(permission()),
        }),
        AuthOperation::Enable(true),
        AuthOperation::IssueToken(token),
        AuthOperation::RenewTokens(RenewTokens { digests: vec!["digest".into()] }),
        AuthOperation::RevokeToken("digest".into()),
    ] {
        apply(state, Operation::Auth(Auth { operation: Some(operation) }).in_keyspace(keyspace));
    }
}

fn permission() -> Permission {
    Permission { kind: 0, key: "a".into(), range_end: "z".into() }
}

fn create(state: &mut State, operation: KeyspaceOperation) -> KeyspaceId {
    match apply(state, operation.into()) {
        Some(Outcome::Keyspace(definition)) => definition.keyspace_id(),
        other => panic!("{other:?}"),
    }
}

/// Applies an entry, and checks that the state has released its buffer.
fn apply(state: &mut State, operation: Operation) -> Option<Outcome> {
    let command = Command::of_member(RequestId(1), operation);
    let mut batch = begin_batch(ClusterTime(1));
    push_command(&mut batch, &command.encode_to_vec());
    let batch = batch.freeze();

    let entry = CommittedEntry {
        index: LogIndex(state.applied().0 + 1),
        term: state.applied_term(),
        payload: Payload::Batch(batch.clone()),
    };
    let result = state.apply_entry(entry).expect("memory").pop().map(|reply| reply.result);
    drop(state.publish());

    assert!(batch.is_unique(), "the state keeps the entry of {command:?}");
    result.map(|result| result.unwrap_or_else(|refusal| panic!("{refusal:?}: {command:?}")))
}
