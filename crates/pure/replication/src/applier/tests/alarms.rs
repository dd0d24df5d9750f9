//! The NOSPACE alarm that an applier raises.

use super::*;

fn full() -> World {
    World::with(Quota(Some(1000))).leads()
}

#[test]
fn an_answer_over_the_quota_waits_until_the_alarm_is_raised() {
    let mut world = full();
    world.apply(&[(1, put(2000))]);
    assert_eq!(world.reply(1), None);
    assert_eq!(world.outputs.proposed.len(), 1);
    world.apply(&[(2, put(2000))]);
    assert_eq!(world.outputs.proposed.len(), 1, "one alarm for all");
    world.apply_own();
    assert_eq!(world.reply(1), Some(Err(Refusal::NoSpace)));
    assert_eq!(world.reply(2), Some(Err(Refusal::NoSpace)));
    world.apply(&[(3, put(1))]);
    assert_eq!(world.reply(3), Some(Err(Refusal::NoSpace)), "refused by the alarm, not held");
    assert_eq!(world.outputs.proposed, []);
}

#[test]
fn a_refused_alarm_is_proposed_again_but_not_in_the_same_moment() {
    let mut world = full();
    world.apply(&[(1, put(2000))]);
    for _ in 0..3 {
        world.refuse_own();
        assert_eq!(world.outputs.proposed, [], "that would go on for ever");
        world.now += OWN_COMMAND_PAUSE_MS;
        world.turn();
        assert_eq!(world.outputs.proposed.len(), 1);
    }
    world.apply_own();
    assert_eq!(world.reply(1), Some(Err(Refusal::NoSpace)));
}

#[test]
fn an_alarm_that_is_lost_on_its_way_is_proposed_again() {
    let mut world = full();
    world.apply(&[(1, put(2000))]);
    world.outputs.proposed.clear();
    world.now += OWN_COMMAND_RETRY_MS;
    world.turn();
    world.apply_own();
    assert_eq!(world.reply(1), Some(Err(Refusal::NoSpace)));
}

#[test]
fn a_full_log_raises_the_alarm_once() {
    let mut world = World::new().leads();
    world.inbox.extend([ApplierInput::MemberFull, ApplierInput::MemberFull]);
    world.turn();
    world.inbox.push_back(ApplierInput::MemberFull);
    world.turn();
    assert_eq!(world.outputs.proposed.len(), 1);
    world.apply_own();
    world.apply(&[(1, put(1))]);
    assert_eq!(world.reply(1), Some(Err(Refusal::NoSpace)));
}

#[test]
fn a_member_with_space_clears_its_alarm_but_not_that_of_the_quota() {
    use state::command::{Alarm, RaiseLevel};
    for reaches_quota in [false, true] {
        let mut world = World::new().leads();
        world.apply(&[(1, Operation::RaiseLevel(RaiseLevel { level: 4 }))]);
        world.inbox.push_back(ApplierInput::MemberFull);
        world.turn();
        world.apply_own();
        world.inbox.extend([ApplierInput::MemberHasSpace, ApplierInput::MemberHasSpace]);
        world.turn();
        assert_eq!(world.outputs.proposed.len(), 1);
        if reaches_quota {
            let member = world.applier.member.0;
            world.apply(&[(
                2,
                Operation::Alarm(Alarm { action: 1, member, alarm: 1, is_member_full: false }),
            )]);
        }
        world.apply_own();
        assert_eq!(world.applier.state().tables().is_out_of_space(), reaches_quota);
    }
}
