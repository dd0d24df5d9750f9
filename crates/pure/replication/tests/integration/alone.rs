//! A member of three goes on alone: with all of its log, and as the only member.

use crate::support::{CLUSTER, Disk, Lone, ME, config, recover};
use bytes::Bytes;
use prost::Message;
use replication::consensus::{Consensus, EngineState, OpenError, Restart, bootstrap, join};
use replication::messages::SegmentId;
use replication::wal::writer::{LiveSegment, Origin};
use replication::wal::{CheckedLog, Entry, HardState, LogRecord, Writer};
use state::MemberId;
use state::apply::Payload;
use state::members::MembershipEntry;

const OTHERS: [MemberId; 2] = [MemberId(1), MemberId(2)];

/// The log of a member of three that was cut off with an entry which it does not know to be committed.
fn disk() -> Disk {
    let mut disk = Disk::default();
    let rows = [OTHERS[0], OTHERS[1], ME].map(|member| (member, Bytes::from_static(b"row")));
    disk.write(&bootstrap(&config(), 99, &rows));
    let recovered = recover(&disk, state::LogIndex(0)).unwrap().unwrap();
    let hard = HardState { term: 4, vote: 1, commit: 3 };
    let origin = Origin {
        cluster: CLUSTER,
        member: ME,
        salt: recovered.salt,
        segment: SegmentId(2),
        number: recovered.through + 1,
        older: vec![LiveSegment { id: SegmentId(1), last_index: 3 }],
    };
    let mut batch = state::command::begin_batch(state::ClusterTime(5));
    state::command::push_command(&mut batch, b"last");
    let last = Entry { term: 4, data: batch.freeze(), ..Entry::default() };
    let record =
        LogRecord { hard: Some(hard), first_index: 4, entries: vec![last], ..LogRecord::default() };
    disk.write(
        &Writer::new(origin, hard, config().segment_bytes).append(record, recovered.through),
    );
    disk
}

fn restart(disk: &Disk) -> Restart<&Disk> {
    let log = CheckedLog::open(disk, CLUSTER, ME).unwrap().unwrap();
    Restart::new(config(), log, EngineState::default(), None)
}

/// Replays what is known to be committed, and goes on alone.
fn alone(disk: Disk) -> Lone {
    let mut restart = restart(&disk);
    let mut applied = Vec::new();
    while let Some(entry) = restart.next_committed().unwrap() {
        applied.push(entry);
    }
    let (consensus, _) = restart.finish_alone().unwrap();
    let mut lone = Lone::of(consensus, disk, EngineState::default());
    lone.applied = applied;
    lone
}

fn removed(lone: &Lone) -> Vec<u64> {
    let changes = lone.applied.iter().filter_map(|entry| match &entry.payload {
        Payload::Membership { context, .. } => MembershipEntry::decode(context.clone()).ok(),
        _ => None,
    });
    changes.filter(|change| change.is_removed).map(|change| change.id).collect()
}

#[test]
fn it_keeps_its_whole_log_and_removes_the_others() {
    let mut lone = alone(disk());
    lone.settle();
    assert!(lone.status.is_leader, "{:?}", lone.status);
    assert_eq!(lone.story(), ["last"], "it may have been acknowledged");
    assert_eq!(removed(&lone), OTHERS.map(|member| member.0));
    lone.propose(1, "next");
    lone.settle();
    assert_eq!(lone.story(), ["last", "next"]);
}

#[test]
fn a_second_start_alone_changes_nothing() {
    let mut lone = alone(disk());
    lone.settle();
    let count = lone.applied.len();
    let mut lone = alone(lone.disk);
    lone.settle();
    // The election of the second start.
    assert_eq!(lone.applied.len(), count + 1);
    assert_eq!(removed(&lone), OTHERS.map(|member| member.0));
}

#[test]
fn it_stays_alone_without_being_told_again() {
    let mut lone = alone(disk());
    // The others are gone as soon as the first write is durable.
    lone.turn();
    lone.persist_one();
    let mut restart = restart(&lone.disk);
    while restart.next_committed().unwrap().is_some() {}
    let consensus: Consensus = restart.finish().unwrap();
    let mut lone = Lone::of(consensus, lone.disk, EngineState::default());
    lone.settle();
    assert!(lone.status.is_leader, "{:?}", lone.status);
}

#[test]
fn a_member_without_the_data_of_its_cluster_cannot_go_on_alone() {
    let mut disk = Disk::default();
    disk.write(&join(&config(), 99));
    let error = restart(&disk).finish_alone().unwrap_err();
    assert!(matches!(error, OpenError::NotAMember(ME)), "{error:?}");
}
