//! Status, alarms, checksums and snapshots.

use std::time::Duration;

use metastore_client::{AlarmKind, Downgrade, Reason};
use testkit::Cluster;

#[tokio::test]
async fn a_snapshot_arrives_completely_and_reports_its_progress() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    for key in 0..20 {
        client.put(key.to_string(), fastrand_bytes(50_000)).await.unwrap();
    }
    let path = cluster[0].folder().join("snapshot.db");
    let mut file = tokio::fs::File::create(&path).await.unwrap();
    let mut reports = Vec::new();
    let snapshot = client.maintenance().snapshot().await.unwrap();
    snapshot.write_to(&mut file, |progress| reports.push(progress)).await.unwrap();
    let last = reports.last().unwrap();
    let size = std::fs::metadata(&path).unwrap().len();
    assert_eq!((last.written_bytes, last.total_bytes), (size, size));
    assert!(reports.iter().all(|report| report.total_bytes == size), "{reports:?}");
    assert!(reports.len() > 2 && size > 1_000_000, "{size}");
}

/// Bytes that cannot be compressed.
fn fastrand_bytes(count: usize) -> Vec<u8> {
    std::iter::repeat_with(|| fastrand::u8(..)).take(count).collect()
}

#[tokio::test]
async fn a_member_reports_its_state() {
    let cluster = Cluster::single(&[]);
    cluster[0].wait_for_versions().unwrap();
    let client = cluster.client().await;
    let revision = client.put("a", "1").await.unwrap().revision;
    let maintenance = client.maintenance();
    let status = maintenance.status().await.unwrap();
    assert_eq!((status.revision, status.leader), (revision, Some(status.member)));
    assert!(status.version.starts_with("3.") && status.errors.is_empty(), "{status:?}");
    let hash = maintenance.hash_kv(0).await.unwrap();
    assert_eq!(hash, maintenance.hash_kv(revision).await.unwrap());
    let future = maintenance.hash_kv(revision + 1).await.unwrap_err();
    assert_eq!(future.reason(), Some(Reason::FutureRevision));
    maintenance.defragment().await.unwrap();
    assert!(maintenance.alarms().await.unwrap().is_empty());
    let error = maintenance.downgrade(Downgrade::Validate, "3.1").await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::InvalidDowngradeTargetVersion));
}

#[tokio::test]
async fn a_full_member_raises_an_alarm_that_can_be_ended() {
    let cluster = Cluster::single(&["--quota-backend-bytes=200000"]);
    let client = cluster.client().await;
    let full = loop {
        if let Err(error) = client.put("a", fastrand_bytes(50_000)).await {
            break error;
        }
    };
    assert_eq!(full.reason(), Some(Reason::NoSpace));
    let maintenance = client.maintenance();
    let alarms = maintenance.alarms().await.unwrap();
    assert_eq!(alarms.iter().map(|alarm| alarm.kind).collect::<Vec<_>>(), [AlarmKind::NoSpace]);
    let revision = client.get("a").await.unwrap().revision;
    client.compact(revision).await.unwrap();
    let writes_again = async {
        loop {
            // The space is free soon after the compaction.
            maintenance.defragment().await.unwrap();
            maintenance.disarm(alarms[0]).await.unwrap();
            if client.put("a", "small").await.is_ok() {
                break;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(30), writes_again).await.expect("space again");
    assert!(maintenance.alarms().await.unwrap().is_empty());
}
