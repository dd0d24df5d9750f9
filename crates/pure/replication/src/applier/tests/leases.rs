//! Keep-alives, expiry, and the time in the log.

use state::FormatLevel;
use state::command::{LeaseRevoke, RaiseLevel};

use super::*;
use crate::applier_timer::APPLIER_TURN_INTERVAL_MS;

#[test]
fn a_keep_alive_is_answered_when_its_renewal_has_been_applied() {
    let mut world = World::new().leads();
    world.apply(&[(1, grant(7, 60))]);
    world.ask(2, Query::KeepAlive(LeaseId(7)));
    assert_eq!(world.answer(2), Some(&QueryReply::KeepAlive(Some(60))), "it was just granted");
    world.now += LEASE_RENEWAL_GRACE_MS + 1;
    world.ask(3, Query::KeepAlive(LeaseId(7)));
    assert_eq!(world.answer(3), None);
    world.apply(&[(4, put(1))]);
    assert_eq!(world.answer(3), None, "that was something else");
    world.apply_own();
    assert_eq!(world.answer(3), Some(&QueryReply::KeepAlive(Some(60))));
    world.ask(5, Query::KeepAlive(LeaseId(8)));
    assert_eq!(world.answer(5), Some(&QueryReply::KeepAlive(None)));
}

#[test]
fn a_refused_renewal_is_proposed_again_after_a_pause() {
    let mut world = World::new().leads();
    world.apply(&[(1, grant(7, 60))]);
    world.now = 20_000;
    world.ask(2, Query::KeepAlive(LeaseId(7)));
    world.refuse_own();
    assert_eq!(world.outputs.proposed, []);
    world.now += OWN_COMMAND_PAUSE_MS;
    world.turn();
    world.apply_own();
    assert_eq!(world.answer(2), Some(&QueryReply::KeepAlive(Some(60))));
}

#[test]
fn the_keep_alive_of_an_ending_lease_is_answered_when_it_is_gone() {
    let mut world = World::new().leads();
    world.apply(&[(1, grant(7, 60))]);
    world.now += 60_000;
    world.turn();
    world.ask(2, Query::KeepAlive(LeaseId(7)));
    assert_eq!(world.answer(2), None);
    world.apply_own();
    assert_eq!(world.answer(2), Some(&QueryReply::KeepAlive(None)));
}

#[test]
fn a_new_leader_expires_nothing_before_it_has_applied_all_entries_of_earlier_terms() {
    let mut world = World::new();
    let earlier = Term(TERM.0 - 1);
    let granted = CommittedEntry { term: earlier, ..world.decide(&[(1, grant(7, 60))]) };
    world.now = 50_000;
    let renew = Operation::LeaseRenew(LeaseRenew {
        ids: vec![7],
        at_ms: vec![50_000],
        opens_windows: false,
    });
    let renewed = CommittedEntry { term: earlier, ..world.decide(&[(2, renew)]) };

    world.now = 70_000;
    world.inbox.push_back(ApplierInput::Apply(vec![granted]));
    world.status(true);
    assert_eq!(world.outputs.proposed, [], "the renewal is committed and not applied");
    world.inbox.push_back(ApplierInput::Apply(vec![renewed]));
    world.apply(&[(3, put(1))]);
    world.ask(4, Query::KeepAlive(LeaseId(7)));
    world.apply_own();
    assert_eq!(world.answer(4), Some(&QueryReply::KeepAlive(Some(60))));
}

#[test]
fn a_keep_alive_that_another_member_repeats_waits_once() {
    let mut world = World::new().leads();
    world.apply(&[(1, grant(7, 60))]);
    world.now = 70_000;
    world.turn();
    for _ in 0..3 {
        let message =
            ToApplier::Query { request: RequestId(9), query: Query::KeepAlive(LeaseId(7)) };
        world.inbox.push_back(ApplierInput::Peer { from: OTHER, message });
        world.turn();
    }
    assert_eq!(world.applier.keep_alives.len(), 1);
    world.apply_own();
    let ended = ToApplier::Reply { request: RequestId(9), reply: QueryReply::KeepAlive(None) };
    assert_eq!(world.outputs.sent, [(OTHER, ended)]);
}

#[test]
fn a_lease_that_the_old_leader_has_logged_in_the_same_moment_is_inherited() {
    let mut world = World::new();
    world.now = 5000;
    let earlier = Term(TERM.0 - 1);
    let granted = CommittedEntry { term: earlier, ..world.decide(&[(1, grant(7, 60))]) };
    world.inbox.push_back(ApplierInput::Apply(vec![granted]));
    world.status(true);
    world.apply(&[(2, put(1))]);
    let lease = world.applier.state().leases().get(LeaseId(7)).expect("granted");
    let ends = world.applier.lessor.ends(LeaseId(7), lease);
    assert_eq!(ends, ClusterTime(lease.deadline.0 + LEASE_RENEWAL_GRACE_MS));
}

#[test]
fn with_a_token_the_log_learns_the_time_so_that_a_restart_does_not_prolong_it() {
    let mut world = World::new().leads();
    let auth = |operation| Operation::Auth(Auth { operation: Some(operation) });
    let user = AddUser { name: "root".to_owned(), ..AddUser::default() };
    let role = UserRole { user: "root".to_owned(), role: "root".to_owned() };
    world.apply(&[
        (1, auth(AuthOperation::AddUser(user))),
        (2, auth(AuthOperation::AddRole("root".to_owned()))),
        (3, auth(AuthOperation::GrantRole(role))),
        (4, auth(AuthOperation::Enable(true))),
    ]);
    let auth_revision = world.applier.state().tables().auth.revision;
    let (digest, user) = (Bytes::from_static(b"digest"), "root".to_owned());
    let token = IssueToken { digest, user, ttl_ms: 300_000, auth_revision };
    let issue = Command::of_member(RequestId(5), auth(AuthOperation::IssueToken(token)));
    let issued = world.decide_encoded(&[issue.encode_to_vec().into()]);
    world.inbox.push_back(ApplierInput::Apply(vec![issued]));
    world.turn();
    assert_eq!(world.reply(5), Some(Ok(())));
    world.now += LEASE_TIME_MARK_MS_MAX;
    world.turn();
    assert_eq!(world.outputs.proposed.len(), 1);
}

/// The pauses between the next entries of an idle leader.
fn idle_intervals_ms<const COUNT: usize>(world: &mut World) -> [u64; COUNT] {
    [(); COUNT].map(|()| {
        let begun = world.now;
        while world.outputs.proposed.is_empty() && world.now - begun <= LEASE_TIME_MARK_MS_MAX {
            world.now += 100;
            world.turn();
        }

        world.turn();
        assert_eq!(world.outputs.proposed.len(), 1, "one is on its way");
        world.apply_own();
        world.now - begun
    })
}

#[test]
fn a_new_leader_logs_the_time_at_half_the_age_of_its_term() {
    let mut world = World::new().leads();
    world.apply(&[(1, grant(7, 3600))]);

    let doubling = [200, 200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 51_200, 60_000, 60_000];
    assert_eq!(idle_intervals_ms(&mut world), doubling);
}

#[test]
fn the_time_is_logged_once_for_a_member_that_returns() {
    let mut world = World::new().leads();
    world.now = 10 * LEASE_TIME_MARK_MS_MAX;
    world.apply(&[(1, grant(7, 3600))]);

    world.now += 30_000;
    let status = RaftStatus { returned_members: 1, ..world.applier.status };
    world.inbox.push_back(ApplierInput::RaftStatus(status));
    assert_eq!(idle_intervals_ms(&mut world), [100, 60_000]);
}

#[test]
fn an_idle_leader_logs_the_time_halfway_to_the_first_deadline() {
    let mut world = World::new().leads();
    world.now = 10 * LEASE_TIME_MARK_MS_MAX;
    world.turn();
    assert_eq!(world.outputs.proposed, [], "without a lease nobody asks for the time");

    world.apply(&[(1, grant(7, 3600)), (2, grant(8, 16))]);
    assert_eq!(idle_intervals_ms(&mut world), [8000, 4000, 2000, 1000]);

    world.status(false);
    world.now += 2 * LEASE_TIME_MARK_MS_MAX;
    world.turn();
    assert_eq!(world.outputs.proposed, [], "it is the leader's clock that counts");
}

#[test]
fn a_keep_alive_that_has_waited_for_a_stalled_applier_renews_its_lease() {
    let mut world = World::new().leads();
    world.apply(&[(1, grant(7, 5))]);
    world.now += 10_000;
    world.ask(2, Query::KeepAlive(LeaseId(7)));
    world.apply_own();
    assert_eq!(world.answer(2), Some(&QueryReply::KeepAlive(Some(5))));
}

#[test]
fn leaders_that_change_each_second_do_not_stop_the_time_of_leases() {
    let mut world = World::new().leads();
    world.change(1, &add(1));
    world.change(2, &add(2));
    world.apply(&[(3, grant(7, 600))]);
    for _ in 0..10 {
        world.status(false);
        world.now = world.applier.state().time().0;
        world.status(true);
        for _ in 0..4 {
            world.now += 250;
            world.turn();
            if !world.outputs.proposed.is_empty() {
                world.apply_own();
            }
        }
    }
    assert!(world.applier.state().time() >= ClusterTime(10_000));
}

/// A leader with peers at the highest format level, whose lease 7 has just got a window.
fn with_a_window() -> World {
    let mut world = World::new().leads();
    world.change(1, &add(1));
    world.change(2, &add(2));
    let raise = Operation::RaiseLevel(RaiseLevel { level: FormatLevel::HIGHEST.0 });
    world.apply(&[(3, raise), (4, grant(7, 60))]);
    world.now = 30_000;
    world.ask(5, Query::KeepAlive(LeaseId(7)));
    assert_eq!(world.answer(5), None, "nobody has renewed it before");
    world.apply_own();
    assert_eq!(world.answer(5), Some(&QueryReply::KeepAlive(Some(60))));
    world
}

#[test]
fn a_lone_renewal_waits_for_one_entry_and_nothing_else_is_logged() {
    let mut world = with_a_window();
    while world.now < 100_000 {
        world.now += 1000;
        world.ask(9, Query::KeepAlive(LeaseId(7)));
        if !world.outputs.proposed.is_empty() {
            world.apply_own();
        }
    }

    for request in 10..15 {
        for _ in 0..20_000 / APPLIER_TURN_INTERVAL_MS {
            world.now += APPLIER_TURN_INTERVAL_MS;
            world.turn();
        }
        assert_eq!(world.outputs.proposed, []);

        world.ask(request, Query::KeepAlive(LeaseId(7)));
        assert_eq!(world.answer(request), None);
        world.apply_own();
        assert_eq!(world.answer(request), Some(&QueryReply::KeepAlive(Some(60))));
    }
}

#[test]
fn the_first_keep_alive_after_a_suspension_waits_for_the_log() {
    let mut world = with_a_window();
    world.now += 1;
    world.inbox.push_back(ApplierInput::Resumed);
    world.ask(6, Query::KeepAlive(LeaseId(7)));
    assert_eq!(world.answer(6), None);
    world.apply_own();
    assert_eq!(world.answer(6), Some(&QueryReply::KeepAlive(Some(60))));
}

#[test]
fn a_follower_does_not_confirm_a_lease_whose_revocation_it_has_applied() {
    let mut world = World::new();
    world.status(false);
    world.apply(&[(1, grant(7, 60)), (2, Operation::LeaseRevoke(LeaseRevoke { id: 7 }))]);
    world.ask(3, Query::KeepAlive(LeaseId(7)));
    let message =
        ToApplier::Reply { request: RequestId(3), reply: QueryReply::KeepAlive(Some(60)) };
    world.inbox.push_back(ApplierInput::Peer { from: OTHER, message });
    world.turn();
    assert_eq!(world.answer(3), Some(&QueryReply::KeepAlive(None)));

    world.apply(&[(4, grant(7, 3))]);
    world.ask(5, Query::KeepAlive(LeaseId(7)));
    let message =
        ToApplier::Reply { request: RequestId(5), reply: QueryReply::KeepAlive(Some(60)) };
    world.inbox.push_back(ApplierInput::Peer { from: OTHER, message });
    world.turn();
    assert_eq!(world.answer(5), Some(&QueryReply::KeepAlive(None)), "its id is used again");
}

#[test]
fn a_follower_reports_no_time_for_a_lease_whose_revocation_it_has_applied() {
    let mut world = World::new();
    world.status(false);
    let revoke = Operation::LeaseRevoke(LeaseRevoke { id: 7 });
    world.apply(&[(1, grant(7, 60)), (2, grant(8, 60)), (3, revoke)]);

    let info = || Some(LeaseInfo { granted_s: 60, remaining_s: 0, keys: Vec::new() });
    for (request, lease, expected) in [(4, 7, None), (5, 8, info())] {
        world.ask(request, Query::TimeToLive { lease: LeaseId(lease), with_keys: false });
        let reply = QueryReply::TimeToLive(info());
        let message = ToApplier::Reply { request: RequestId(request), reply };
        world.inbox.push_back(ApplierInput::Peer { from: OTHER, message });
        world.turn();

        assert_eq!(world.answer(request), Some(&QueryReply::TimeToLive(expected)));
    }
}
