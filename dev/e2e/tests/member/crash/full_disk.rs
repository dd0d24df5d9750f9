//! A full disk: writes are refused, other requests are served, and no data is lost.

use std::time::{Duration, Instant};

use e2e::small_disk::SmallDisk;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, DeleteRangeRequest, PutRequest, RequestOp,
    TxnRequest,
};
use testkit::Member;
use testkit::PATIENCE;
use testkit::block_on;

#[cfg(feature = "rocksdb")]
use crate::crash::kills::ROCKSDB;
use crate::crash::kills::{Engine, MEMORY, SMALL};
use crate::crash::member::{Client, member_on};
use crate::crash::steps::{delete, put, revision};
use crate::crash::verify::{Checker, Compaction};

const DISK_BYTES: usize = 32 << 20;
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

#[test]
fn data_is_rewritten_on_a_small_volume_and_again_after_another_program_has_filled_it() {
    const KEYS: usize = 32;
    let engines = ["--engine=memory", "--engine=rocksdb"];
    for engine in engines.into_iter().take(1 + usize::from(cfg!(feature = "rocksdb"))) {
        let Some(disk) = SmallDisk::mount(DISK_BYTES, 0) else { return };
        let mut member = member_on_disk(&disk, &[engine]);
        member.serve();
        block_on(async {
            let (mut client, mut checker) = (Client::of(&member).await, Checker::default());
            let mut value = vec![0; DISK_BYTES / 6 / KEYS];
            for at in 0..12 * KEYS {
                fastrand::fill(&mut value);
                let (key, value) = (format!("{}", at % KEYS).into(), value.clone().into());
                let written = client.kv.put(PutRequest { key, value, ..Default::default() }).await;
                let written =
                    written.unwrap_or_else(|it| panic!("{engine}, {it}: {}", member.log()));
                let revision = written.into_inner().header.expect("a header").revision;
                client
                    .kv
                    .compact(CompactionRequest { revision, physical: true })
                    .await
                    .expect("compact");
            }
            disk.fill();
            fill(&mut client, &mut checker).await;
            disk.remove_other_file();
            write_again(&mut client, &mut checker).await;
        });
    }
}

#[test]
fn a_member_starts_on_a_disk_without_room_for_a_copy_of_its_last_write() {
    let Some(disk) = SmallDisk::mount(2 * DISK_BYTES, 0) else { return };
    // With such long ticks, no record follows the put.
    let flags = ["--max-request-bytes=9000000", "--heartbeat-interval=4000"];
    let mut member = member_on_disk(&disk, &flags);
    member.serve();
    let put = PutRequest { key: "k".into(), value: vec![1; 8 << 20].into(), ..Default::default() };
    block_on(async { Client::of(&member).await.kv.put(put).await }).expect("a put");
    member.kill();
    disk.fill();
    member.serve();
    assert_eq!(block_on(async { revision(&mut Client::of(&member).await).await }), 2);
}

#[test]
fn one_deletion_frees_a_disk_that_is_full_of_keys_without_values() {
    let new_key = |_| {
        let mut key = vec![b'k'; 400];
        fastrand::fill(&mut key[1..]);
        let put = PutRequest { key: key.into(), ..Default::default() };
        RequestOp { request: Some(Request::RequestPut(put)) }
    };
    let engines = ["--engine=memory", "--engine=rocksdb"];
    for engine in engines.into_iter().take(1 + usize::from(cfg!(feature = "rocksdb"))) {
        let Some(disk) = SmallDisk::mount(2 * DISK_BYTES, 0) else { return };
        let mut member = member_on_disk(&disk, &[engine]);
        member.serve();
        block_on(async {
            let mut client = Client::of(&member).await;
            let rejected = loop {
                let success = (0..128).map(new_key).collect();
                if let Err(status) =
                    client.kv.txn(TxnRequest { success, ..Default::default() }).await
                {
                    break status;
                }
            };
            assert_eq!(rejected.message(), NO_SPACE, "{engine}: {}", member.log());
            let all = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
            client.kv.delete_range(all).await.expect(engine);
            let compaction =
                CompactionRequest { revision: revision(&mut client).await, physical: true };
            client.kv.compact(compaction).await.expect(engine);
            write_again(&mut client, &mut Checker::default()).await;
        });
    }
}

#[cfg(feature = "rocksdb")]
#[test]
fn a_member_starts_on_a_full_disk_that_does_not_have_its_log() {
    let Some(disk) = SmallDisk::mount(2 * DISK_BYTES, 0) else { return };
    let mut member = member_on_disk(&disk, &["--engine=rocksdb", "--wal-dir=log"]);
    member.serve();
    member.kill();
    disk.fill();
    member.serve();
}

fn fills_and_recovers(engine: Engine) {
    let Some(disk) = SmallDisk::mount(DISK_BYTES, 0) else { return };
    let mut member = member_on_disk(&disk, &[engine.flags, &SMALL[..]].concat());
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
    // Each startup begins a segment, although another program takes whatever is free.
    for _ in 0..3 {
        member.kill();
        disk.fill();
        member.serve();
    }
    block_on(async {
        let mut client = Client::of(&member).await;
        checker.check(&mut client, None).await.expect("no data is lost");
        // Together they are larger than the rest of the log.
        for at in 2000..2100 {
            let refused = put(&mut client, &mut checker.oracle, "k", at, VALUE_BYTES).await;
            assert_eq!(refused.expect_err("the disk is full").message(), NO_SPACE);
        }
        disk.fill();
        delete(&mut client, &mut checker.oracle, "k", "l").await.expect("deletes are allowed");
        checker.check(&mut client, None).await.expect("no data is lost");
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

/// A write may wait for about 30 s while its member frees space. The timeout of requests follows that of elections, and must be longer.
pub(super) fn member_on_disk(disk: &SmallDisk, flags: &[&str]) -> Member {
    member_on(&disk.path().join("data"), &[flags, &["--election-timeout=20000"]].concat())
}

/// Writes until the member is full, and returns the number of successful puts.
pub(super) async fn fill(client: &mut Client, checker: &mut Checker) -> usize {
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

/// Waits until the member has cleared its alarm, and writes.
pub(super) async fn write_again(client: &mut Client, checker: &mut Checker) {
    let deadline = Instant::now() + PATIENCE;
    let mut pace = tokio::time::interval(Duration::from_millis(20));
    loop {
        let listed = client.maintenance.alarm(AlarmRequest::default()).await;
        if listed.expect("list the alarms").into_inner().alarms.is_empty() {
            break;
        }
        assert!(Instant::now() < deadline, "the alarm stays");
        pace.tick().await;
    }
    put(client, &mut checker.oracle, "again", 0, VALUE_BYTES).await.expect("there is room");
}
