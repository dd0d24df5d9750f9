//! `--quota-backend-bytes`: a full member and its recovery.

#[cfg(feature = "rocksdb")]
use std::time::Instant;

use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, CompactionRequest, DefragmentRequest, DeleteRangeRequest,
    StatusRequest, StatusResponse,
};
#[cfg(feature = "rocksdb")]
use testkit::{Member, PATIENCE};
use tonic::transport::Channel;

use crate::knobs::member::{crash, get, put, start};

/// 13 pages of etcd, which cannot start with fewer.
const QUOTA: i64 = 53_248;
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

async fn status(maintenance: &mut MaintenanceClient<Channel>) -> StatusResponse {
    maintenance.status(StatusRequest {}).await.unwrap().into_inner()
}

async fn alarms(maintenance: &mut MaintenanceClient<Channel>) -> Vec<AlarmMember> {
    maintenance.alarm(AlarmRequest::default()).await.unwrap().into_inner().alarms
}

/// Clears the only alarm.
async fn clear_alarm(maintenance: &mut MaintenanceClient<Channel>) {
    let [AlarmMember { member_id, alarm }] = alarms(maintenance).await[..] else {
        panic!("one alarm");
    };
    let request = AlarmRequest { action: 2, member_id, alarm };
    let cleared = maintenance.alarm(request).await.unwrap().into_inner().alarms;
    assert_eq!(cleared, [AlarmMember { member_id, alarm }]);
    assert_eq!(alarms(maintenance).await, []);
}

/// Overwrites one key until the member is full, and returns the number of successful puts.
async fn fill(kv: &mut KvClient<Channel>, puts_max: usize) -> usize {
    fill_with(kv, puts_max, 4096).await
}

async fn fill_with(kv: &mut KvClient<Channel>, puts_max: usize, bytes: usize) -> usize {
    for number in 0..puts_max {
        if let Err(refused) = kv.put(put("a", vec![b'x'; bytes])).await {
            assert_eq!(refused.code(), tonic::Code::ResourceExhausted);
            assert_eq!(refused.message(), NO_SPACE);
            return number;
        }
    }
    panic!("{puts_max} values of {bytes} bytes fit");
}

#[tokio::test]
async fn a_full_member_refuses_writes_until_it_is_compacted_and_the_alarm_is_cleared() {
    fills_and_recovers("--engine=memory").await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn a_full_member_with_rocksdb_behaves_the_same() {
    fills_and_recovers("--engine=rocksdb").await;
}

async fn fills_and_recovers(engine: &str) {
    let quota = format!("--quota-backend-bytes={QUOTA}");
    let mut member = start(&[engine, &quota]);
    let (mut kv, mut maintenance) = (member.kv().await, member.maintenance().await);
    let began = status(&mut maintenance).await;
    assert!(began.db_size < QUOTA / 2, "an empty store takes {} bytes", began.db_size);
    assert_eq!(began.db_size_quota, QUOTA);

    let stored = fill(&mut kv, 1000).await;
    assert!(stored >= 5, "full after {stored} values of 4 KiB");
    let [alarm] = &alarms(&mut maintenance).await[..] else { panic!("one alarm") };
    assert_eq!((alarm.alarm, alarm.member_id), (1, began.leader));

    // Requests that do not grow the data are served, also after a restart.
    crash(&mut member, &[engine, &quota]);
    let (mut kv, mut maintenance) = (member.kv().await, member.maintenance().await);
    assert_eq!(alarms(&mut maintenance).await.len(), 1);
    assert_eq!(kv.put(put("b", "")).await.unwrap_err().message(), NO_SPACE);
    let read = kv.range(get("a", 0)).await.unwrap().into_inner();
    assert_eq!(read.kvs[0].value.len(), 4096);
    let delete = DeleteRangeRequest { key: "a".into(), ..DeleteRangeRequest::default() };
    assert_eq!(kv.delete_range(delete).await.unwrap().into_inner().deleted, 1);

    // The steps of an operator: compact, defragment, clear the alarm.
    let full = status(&mut maintenance).await;
    let revision = full.header.unwrap().revision;
    kv.compact(CompactionRequest { revision, physical: false }).await.unwrap();
    maintenance.defragment(DefragmentRequest {}).await.unwrap();
    let free = status(&mut maintenance).await;
    assert!(free.db_size < QUOTA / 2, "{} bytes of {} are left", free.db_size, full.db_size);
    assert_eq!(kv.put(put("b", "")).await.unwrap_err().message(), NO_SPACE);
    clear_alarm(&mut maintenance).await;
    kv.put(put("b", "1")).await.unwrap();
    assert!(fill(&mut kv, 1000).await >= 5, "the space is available again");
}

/// Compacted values stay in RocksDB's files, and in `db_size`, until the files are compacted. Few and large
/// values: neither their number nor the size of the log causes a flush.
#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn garbage_in_files_counts_until_defragment_removes_it() {
    const QUOTA: i64 = 24 << 20;
    let member = start(&[
        "--engine=rocksdb",
        &format!("--quota-backend-bytes={QUOTA}"),
        "--rocksdb-compression=none",
        // The log causes flushes while it grows. The garbage alone is too small to cause one.
        "--snapshot-log-bytes=1048576",
        "--rocksdb-write-buffer-bytes=33554432",
    ]);
    let (mut kv, mut maintenance) = (member.kv().await, member.maintenance().await);
    fill_with(&mut kv, 1000, 256 << 10).await;
    let full = status(&mut maintenance).await;
    let files = |member: &Member| -> u64 {
        let files = std::fs::read_dir(member.data_dir().join(testkit::files::ROCKSDB)).unwrap();
        files.map(|file| file.unwrap().metadata().map_or(0, |file| file.len())).sum()
    };
    // Flushes run in the background.
    let deadline = Instant::now() + PATIENCE;
    while files(&member) <= 20 << 20 {
        assert!(Instant::now() < deadline, "only {} bytes are in files", files(&member));
        status(&mut maintenance).await;
    }

    let revision = full.header.unwrap().revision;
    kv.compact(CompactionRequest { revision, physical: true }).await.unwrap();
    let swept = status(&mut maintenance).await;
    assert!(swept.db_size_in_use < 1 << 20, "{swept:?}");
    // RocksDB may have compacted most of the files by itself.
    assert!(swept.db_size > swept.db_size_in_use, "the garbage in files counts: {swept:?}");
    maintenance.defragment(DefragmentRequest {}).await.unwrap();
    // In the background, and without further writes.
    let deadline = Instant::now() + PATIENCE;
    while status(&mut maintenance).await.db_size > 1 << 20 || files(&member) > 2 << 20 {
        assert!(Instant::now() < deadline, "{} bytes of files are left", files(&member));
    }
    clear_alarm(&mut maintenance).await;
    kv.put(put("b", "1")).await.unwrap();
    assert!(fill_with(&mut kv, 1000, 256 << 10).await > 80, "the space is available again");
}

#[tokio::test]
async fn a_negative_quota_means_no_limit_and_zero_the_default() {
    let mut member = start(&["--quota-backend-bytes=0"]);
    let told = status(&mut member.maintenance().await).await.db_size_quota;
    assert_eq!(told, 2 << 30);
    crash(&mut member, &["--quota-backend-bytes=1"]);
    fill(&mut member.kv().await, 1).await;
    crash(&mut member, &["--quota-backend-bytes=-1"]);
    let mut maintenance = member.maintenance().await;
    assert_eq!(status(&mut maintenance).await.db_size_quota, -1);
    // The alarm is part of the replicated state and stays until it is cleared.
    clear_alarm(&mut maintenance).await;
    member.kv().await.put(put("a", vec![b'x'; 4096])).await.unwrap();
}

/// Never more than 8 MB of data, and 40 MB of log that a restart replays.
#[tokio::test]
async fn a_restart_does_not_judge_replayed_puts_by_the_quota() {
    let flags = ["--quota-backend-bytes=16000000"];
    let mut member = start(&flags);
    let mut kv = member.kv().await;
    for number in 0..40 {
        let value = vec![b'x'; 1_000_000];
        let response = kv.put(put(&format!("key{}", number % 3), value)).await.unwrap();
        if number % 5 == 4 {
            let revision = response.into_inner().header.unwrap().revision;
            kv.compact(CompactionRequest { revision, physical: true }).await.unwrap();
        }
    }
    assert_eq!(alarms(&mut member.maintenance().await).await, []);
    for _ in 0..2 {
        crash(&mut member, &flags);
        assert_eq!(alarms(&mut member.maintenance().await).await, []);
        member.kv().await.put(put("key0", "1")).await.unwrap();
    }
}
