//! Leases of keyspaces other than `default`.

use state::command::keyspace::{Configure, DeleteInSteps, KeyspaceOperation};

use super::*;

const TENANT: KeyspaceId = KeyspaceId(1);

#[test]
fn an_expiry_that_a_deletion_has_refused_is_proposed_again_right_after_it() {
    let mut world = World::new().leads();
    let create =
        KeyspaceOperation::Create(Configure { name: "one".into(), ..Configure::default() });
    let [grant, put] = [grant(7, 60), put(1)].map(|operation| operation.in_keyspace(TENANT));
    world.apply(&[(1, create.into()), (2, grant), (3, put)]);
    world.now += 60_000;
    world.turn();
    let delete =
        DeleteInSteps { key: "a".into(), range_end: "z".into(), keys_per_step: 1, prev_kv: false };
    world.apply(&[(4, Operation::DeleteInSteps(delete).in_keyspace(TENANT))]);
    world.apply_own();
    assert_eq!((world.reply(4), world.applier.state().lease_count()), (Some(Ok(())), 1));
    world.apply_own();
    assert_eq!(world.applier.state().lease_count(), 0);
}

#[test]
fn a_follower_that_lacks_the_keyspace_does_not_declare_the_lease_gone() {
    let mut world = World::new();
    world.status(false);
    let (request, query) = (RequestId(1), Query::KeepAlive(LeaseId(7)).in_keyspace(TENANT));
    let message = ToApplier::Query { request, query };
    world.inbox.push_back(ApplierInput::Peer { from: OTHER, message });
    world.turn();
    let sent = &world.outputs.sent[..];
    assert!(
        matches!(sent, [(OTHER, ToApplier::Reply { reply: QueryReply::NotLeader, .. })]),
        "{sent:?}"
    );
}
