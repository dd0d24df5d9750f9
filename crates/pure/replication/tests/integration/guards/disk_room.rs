//! What a leader keeps for a follower that is behind, and what it logs without room on its disk.

use replication::disk_space::DiskRoom;
use replication::limits::{ELECTION_TICKS, STALLED_MEMBER_ELECTIONS};
use replication::repair::Wait;
use state::command::{DeleteRange, Put};

use super::*;

const RECLAIMING: DiskRoom = DiskRoom { is_short: true, is_reclaiming: true, is_full: false };

/// Commits an entry in each tick, and saves the state. Member 3 responds only to heartbeats. Returns the size of the log.
fn write(leader: &mut Member, ticks: usize) -> u64 {
    for _ in 0..ticks {
        propose(leader, b"a");
        leader.acknowledge();
        leader.receive(&message(MessageType::MsgHeartbeatResponse, 3, leader.term()));
        leader.tick(1);
    }
    leader.consensus_forgets(LogIndex(leader.last()));
    leader.consensus.log_bytes_after(LogIndex(0))
}

fn leader() -> Member {
    let mut leader = Member::of(3, 2);
    leader.elect();
    leader.acknowledge();
    leader
}

#[test]
fn the_log_outgrows_its_limit_from_the_transfer_of_a_snapshot_until_the_follower_stalls() {
    let patience = STALLED_MEMBER_ELECTIONS * ELECTION_TICKS;
    let mut leader = leader();
    assert_eq!(write(&mut leader, patience), 0, "member 3 has stalled");
    let entry = leader.consensus.last_entry();
    let members = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
    let conf_state = members.write_to_bytes().unwrap().into();
    leader.take(ConsensusInput::SnapshotReady { entry, conf_state });
    let sent = write(&mut leader, patience / 5);
    assert_eq!(leader.snapshots, [(MemberId(3), entry)]);
    leader.take(ConsensusInput::SnapshotSent { to: MemberId(3), is_complete: true });
    let installed = write(&mut leader, patience * 3 / 2);
    assert!(0 < sent && sent < installed, "{sent} {installed}");
    let mut ack = message(MessageType::MsgAppendResponse, 3, leader.term());
    ack.index = entry.index.0 + 1;
    leader.receive(&ack);
    assert!(write(&mut leader, patience - 1) > installed, "it takes entries");
    assert_eq!(write(&mut leader, 2), 0);
}

#[test]
fn a_request_that_has_crossed_its_snapshot_gets_no_second_one() {
    let mut leader = leader();
    let mut request = message(MessageType::MsgAppendResponse, 3, leader.term());
    (request.reject, request.request_snapshot) = (true, leader.last());
    let ask = |leader: &mut Member| {
        let entry = leader.consensus.last_entry();
        let members = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
        let conf_state = members.write_to_bytes().unwrap().into();
        leader.take(ConsensusInput::SnapshotReady { entry, conf_state });
        leader.receive(&request);
        leader.settle();
        leader.snapshots.len()
    };
    assert_eq!(ask(&mut leader), 1);
    leader.take(ConsensusInput::SnapshotSent { to: MemberId(3), is_complete: true });
    assert_eq!(ask(&mut leader), 1);
    for _ in 0..2 * ELECTION_TICKS {
        leader.receive(&message(MessageType::MsgHeartbeatResponse, 2, leader.term()));
        leader.tick(1);
    }
    assert_eq!(ask(&mut leader), 2, "it still needs one");
}

#[test]
fn a_follower_holds_the_log_until_the_room_is_used_up() {
    let mut leader = leader();
    leader.take(ConsensusInput::DiskRoom(DiskRoom { is_short: true, ..DiskRoom::default() }));
    assert!(write(&mut leader, 40) > 0);
    leader.take(ConsensusInput::DiskRoom(RECLAIMING));
    assert_eq!(leader.consensus.log_bytes_after(LogIndex(0)), 0);
}

#[test]
fn without_room_a_deletion_overtakes_a_put() {
    let mut leader = leader();
    leader.take(ConsensusInput::DiskRoom(RECLAIMING));
    let before = leader.last();
    for (operation, entries) in
        [(Operation::Put(Put::default()), 0), (Operation::DeleteRange(DeleteRange::default()), 1)]
    {
        let request = RequestId(entries + 1);
        let command = Command::new(request, operation).encode_to_vec().into();
        leader.take(ConsensusInput::Propose { request, command });
        leader.acknowledge();
        assert_eq!(leader.last(), before + entries);
    }
    leader.take(ConsensusInput::DiskRoom(DiskRoom::default()));
    assert_eq!(leader.last(), before + 2);
}

#[test]
fn a_member_that_has_given_up_its_state_takes_only_entries_that_the_leader_needs_it_for() {
    for (commit, last, requested) in [(3, 4, 0), (4, 3, 3)] {
        let mut config = config(2);
        config.directory.id = state::repair::DirectoryId(1);
        let mut member = Member::open_with(Member::of(3, 2).disk, config, &EngineState::default());
        member.settle();
        member.take(ConsensusInput::ReplaceState(state::repair::Cause::NoRoom));
        member.receive(&append(2, 2, (3, 1), &[(4, 2)], commit));
        member.settle();
        assert_eq!(
            (member.last(), member.sent.last().unwrap().request_snapshot),
            (last, requested)
        );
    }
}

#[test]
fn a_snapshot_that_did_not_fit_does_not_hide_that_the_budget_is_used_up() {
    let mut config = config(2);
    config.directory.id = state::repair::DirectoryId(7);
    let mut member = Member::open_with(Member::of(3, 2).disk, config, &EngineState::default());
    member.settle();
    member.receive(&message(MessageType::MsgHeartbeat, 2, 2));
    member.take(ConsensusInput::ReplaceState(state::repair::Cause::DataDamaged));
    member.take(ConsensusInput::RoomForSnapshot(false));
    assert_eq!(member.consensus.repair_status().wait, Some(Wait::Room));
    let verdict =
        [&[0x4a, 11, 0x09][..], &7_u64.to_le_bytes(), &[0x10, Wait::Budget as u8]].concat();
    member.take(condition(2, 2, [0, 0], &verdict));
    assert_eq!(member.consensus.repair_status().wait, Some(Wait::Budget));
}

/// An applier that waits for space never reports that the disk is full.
#[test]
fn a_member_that_is_stalled_while_it_frees_space_takes_no_snapshot() {
    for (room, installs_count) in [(DiskRoom::default(), 1), (RECLAIMING, 0)] {
        let mut config = config(2);
        config.directory.id = state::repair::DirectoryId(7);
        config.auto_repair = true;
        config.directory.registered_at = LogIndex(1);
        let mut member = Member::open_with(Member::of(3, 2).disk, config, &EngineState::default());
        member.settle();
        member.take(tables_without(9));

        member.receive(&message(MessageType::MsgHeartbeat, 2, 2));
        member.take(ConsensusInput::DiskRoom(room));
        member.tick(3);

        let mut snapshot = message(MessageType::MsgSnapshot, 2, 2);
        let metadata = snapshot.mut_snapshot().mut_metadata();
        metadata.index = 50;
        metadata.term = 2;
        metadata.mut_conf_state().voters = vec![1, 2, 3];
        member.receive(&snapshot);
        member.settle();

        assert_eq!(member.installs.len(), installs_count, "{room:?}");
    }
}
