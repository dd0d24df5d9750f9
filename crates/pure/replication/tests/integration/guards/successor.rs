//! The member that a stopping leader chooses as the next one.

use raft::eraftpb::MessageType;
use replication::limits::RESPONSIVE_TICKS;
use replication::messages::ConsensusInput;
use state::MemberId;

use super::{Member, condition, message};

/// The leader of five members. All have its whole log.
fn leader() -> Member {
    let mut leader = Member::of(5, 2);
    leader.elect();
    leader.settle();
    for from in 2..=5 {
        let mut ack = message(MessageType::MsgAppendResponse, from, leader.term());
        ack.index = leader.last();
        leader.receive(&ack);
    }
    leader.settle();
    leader
}

fn successor(mut leader: Member) -> u64 {
    leader.take(ConsensusInput::Transfer(None));
    leader.sent(MessageType::MsgTimeoutNow).last().expect("a transfer").to
}

#[test]
fn a_member_that_has_lost_its_connection_is_not_chosen() {
    assert_eq!(successor(leader()), 5);
    let mut leader = leader();
    leader.take(ConsensusInput::Unreachable(MemberId(5)));
    assert_eq!(successor(leader), 4);
}

#[test]
fn a_member_that_misses_heartbeats_is_not_chosen() {
    let mut leader = leader();
    leader.tick(RESPONSIVE_TICKS);
    leader.receive(&message(MessageType::MsgHeartbeatResponse, 3, leader.term()));
    assert_eq!(successor(leader), 3);
}

#[test]
fn a_member_without_data_is_not_chosen() {
    const LACKS_DATA: &[u8] = &[0x38, 1];
    let mut leader = leader();
    leader.take(condition(5, leader.term(), [0, 0], LACKS_DATA));
    assert_eq!(successor(leader), 4);
}
