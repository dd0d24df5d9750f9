//! A full disk: writes are refused, other requests are served, and no data is lost.

use std::time::Instant;

use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{AlarmRequest, AlarmType, CompactionRequest};
use testkit::PATIENCE;
use testkit::block_on;

#[cfg(feature = "rocksdb")]
use crate::crash::kills::ROCKSDB;
use crate::crash::kills::{Engine, MEMORY, SMALL};
use crate::crash::member::{Client, member_on};
use crate::crash::steps::{delete, put, revision};
use crate::crash::verify::{Checker, Compaction};
use crate::small_disk::SmallDisk;

const DISK_BYTES: usize = 24 << 20;
/// The size of another file on the disk, which is removed later.
const OTHER_FILE_BYTES: usize = 8 << 20;
const VALUE_BYTES: usize = 32 << 10;
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

#[test]
fn a_member_with_a_full_disk_refuses_writes_and_recovers_without_data_loss() {
    fills_and_recovers(MEMORY);
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_member_with_rocksdb_and_a_full_disk_refuses_writes_and_recovers_without_data_loss() {
    fills_and_recovers(ROCKSDB);
}

fn fills_and_recovers(engine: Engine) {
    let Some(disk) = SmallDisk::mount(DISK_BYTES, OTHER_FILE_BYTES) else { return };
    let mut member = member_on(&disk.path().join("data"), &[engine.flags, &SMALL[..]].concat());
    let mut checker = Checker::default();
    member.serve();
    let written = block_on(async { fill(&mut Client::of(&member).await, &mut checker).await });
    assert!(written > 50, "only {written} values were written");

    block_on(async {
        let mut client = Client::of(&member).await;
        let deleted = delete(&mut client, &mut checker.oracle, "k", "k3").await;
        assert!(deleted.expect("deletes are allowed") > 10, "the keys from k to k3");
        checker.check(&mut client, None).await.expect("no data is lost");
    });
    // An alarm that is cleared too early is raised again before the reserved log segment is full.
    block_on(async {
        let mut client = Client::of(&member).await;
        let clear = AlarmRequest {
            action: AlarmAction::Deactivate.into(),
            alarm: AlarmType::Nospace.into(),
            ..AlarmRequest::default()
        };
        client.maintenance.alarm(clear).await.expect("clear the alarm");
        fill(&mut client, &mut checker).await;
        checker.check(&mut client, None).await.expect("no data is lost");
    });
    // The reserved log segment allows one restart. The alarm is still active.
    member.kill();
    member.serve();
    block_on(async {
        let mut client = Client::of(&member).await;
        checker.check(&mut client, None).await.expect("no data is lost");
        let refused = put(&mut client, &mut checker.oracle, "k", 0, VALUE_BYTES).await;
        assert_eq!(refused.expect_err("the disk is full").message(), NO_SPACE);
    });
    // Without a reserved segment the start waits until there is space.
    let starts_without_space = if engine.keeps_free_space { 0 } else { 2 };
    for _ in 0..starts_without_space {
        member.kill();
        member.spawn();
        member.process().wait_for_lines("no space for the next log segment", 1);
    }
    disk.remove_other_file();
    if starts_without_space > 0 {
        member.wait_until_ready();
    }

    block_on(async {
        let mut client = Client::of(&member).await;
        let at = revision(&mut client).await;
        let compaction = CompactionRequest { revision: at, physical: true };
        client.kv.compact(compaction).await.expect("compact");
        checker
            .check(&mut client, Some(Compaction { revision: at, acknowledged: true }))
            .await
            .expect("no data is lost");
        write_again(&mut client, &mut checker).await;
    });
    for _ in 0..2 {
        member.kill();
        member.serve();
        block_on(async {
            let mut client = Client::of(&member).await;
            checker.check(&mut client, None).await.expect("no data is lost");
        });
    }
}

/// Writes until the member is full, and returns the number of successful puts.
async fn fill(client: &mut Client, checker: &mut Checker) -> usize {
    for at in 0..DISK_BYTES / VALUE_BYTES {
        let key = format!("k{at}");
        if let Err(status) = put(client, &mut checker.oracle, &key, at, VALUE_BYTES).await {
            assert_eq!(status.code(), tonic::Code::ResourceExhausted);
            assert_eq!(status.message(), NO_SPACE);
            return at;
        }
    }
    panic!("more was written than fits on the disk");
}

/// Clears the alarm, repeatedly if it is raised again, and writes.
async fn write_again(client: &mut Client, checker: &mut Checker) {
    let deadline = Instant::now() + PATIENCE;
    let mut written = 0;
    while written < 50 {
        assert!(Instant::now() < deadline, "only {written} writes were successful");
        let alarms = AlarmRequest::default();
        let raised = client.maintenance.alarm(alarms).await.expect("list the alarms");
        for alarm in raised.into_inner().alarms {
            assert_eq!(alarm.alarm(), AlarmType::Nospace);
            let (member_id, alarm) = (alarm.member_id, alarm.alarm);
            let action = AlarmAction::Deactivate as i32;
            let clear = AlarmRequest { action, member_id, alarm };
            client.maintenance.alarm(clear).await.expect("clear the alarm");
        }
        let key = format!("again{}", written % 5);
        let done = put(client, &mut checker.oracle, &key, 1000 + written, VALUE_BYTES).await;
        written += usize::from(done.is_ok());
    }
}
