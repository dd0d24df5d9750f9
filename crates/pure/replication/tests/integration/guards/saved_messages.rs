//! Messages that plain raft would send, and that are not needed.

use raft::eraftpb::{Entry, Message, MessageType};
use replication::messages::MembershipChange;
use state::MemberId;

use super::{Member, append, message};

fn read_request(from: u64) -> Message {
    let mut request = message(MessageType::MsgReadIndex, from, 0);
    request.set_entries(vec![Entry { data: "context".into(), ..Entry::default() }].into());
    request
}

/// The indexes that the leader gives for a read of this member, without hearing from anybody else.
fn confirmed(leader: &mut Member, from: u64) -> Vec<u64> {
    leader.sent.clear();
    leader.receive(&read_request(from));
    let responses = leader.sent(MessageType::MsgReadIndexResp);
    assert!(responses.iter().all(|it| it.to == from && it.entries[0].data == "context"));
    responses.iter().map(|response| response.index).collect()
}

#[test]
fn a_read_needs_no_heartbeat_only_if_its_member_and_the_leader_are_a_quorum() {
    let mut leader = Member::of(3, 2);
    leader.elect();
    assert_eq!(confirmed(&mut leader, 2), [0; 0], "it has committed nothing in its term");
    leader.acknowledge();
    assert_eq!(confirmed(&mut leader, 3), [leader.last()]);
    assert!(leader.sent(MessageType::MsgHeartbeat).is_empty());

    leader.change(MembershipChange::Learner(MemberId(4)));
    leader.acknowledge();
    assert_eq!(confirmed(&mut leader, 4), [0; 0], "a learner has no vote");

    let mut leader = Member::of(4, 2);
    leader.elect();
    leader.acknowledge();
    let mut third = message(MessageType::MsgAppendResponse, 3, leader.term());
    third.index = leader.last();
    leader.receive(&third);
    assert_eq!(confirmed(&mut leader, 2), [0; 0], "two of four are no quorum");
    assert_eq!(leader.sent(MessageType::MsgHeartbeat).len(), 3);
}

#[test]
fn a_bare_commit_gets_no_response_unless_the_leader_repeats_it() {
    let mut follower = Member::of(3, 2);
    let last = follower.consensus.last_entry();
    let (before, next) = ((last.index.0, last.term.0), last.index.0 + 1);
    follower.receive(&append(2, 5, before, &[(next, 5)], before.0));
    follower.settle();
    assert_eq!(follower.sent(MessageType::MsgAppendResponse).len(), 1);

    let commit = append(2, 5, (next, 5), &[], next);
    follower.receive(&commit);
    assert_eq!((follower.batches(), follower.sent(MessageType::MsgAppendResponse).len()), (1, 1));
    follower.receive(&commit);
    assert_eq!(follower.sent(MessageType::MsgAppendResponse)[1].index, next);
}
