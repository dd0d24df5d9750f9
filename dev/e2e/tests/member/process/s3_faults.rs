//! Backups and restores with a bucket that fails, is far away, or is stricter than others.

use testkit::client::put;
use testkit::{Member, Setup};

use super::backups::{STORE, snapshot, start, wait_for};
use super::s3::{Failure, Fault, S3};

const FULL: &str = "a full backup";

/// Writes one key for each MiB, and restarts the member, which then begins a full backup.
async fn back_up(s3: &S3, mebibytes: usize, flags: &[&str]) -> Member {
    let setup = Setup::new().flags(flags).flags(["--unsafe-no-fsync"]).envs(s3.variables());
    let member = setup.start();
    let mut kv = member.kv().await;
    let value = "x".repeat(1 << 20);
    for key in 0..mebibytes {
        kv.put(put(&key.to_string(), &value)).await.expect("written");
    }

    let mut member = member.stopped().await;
    member.add_flag(format!("--backup-store={STORE}")).serve();
    member
}

#[track_caller]
fn assert_restores(s3: &S3, flags: &str, revision: usize) {
    let folder = tempfile::tempdir().expect("make a folder");
    let output = snapshot(s3, folder.path(), &format!("restore {STORE} --data-dir data {flags}"));

    assert!(
        output.starts_with("created ") && output.contains(&format!("revision {revision},")),
        "{output}"
    );
}

#[tokio::test]
async fn a_backup_and_its_restore_outlast_a_fault_at_each_of_their_requests() {
    let failures = [
        Failure::Unavailable,
        Failure::LostResponse,
        Failure::BrokenBody,
        Failure::Silence,
        Failure::ShortBody,
    ];

    for fault in failures.map(Fault::Once).into_iter().chain([Fault::ObjectLock]) {
        // Every second request fails. If the one between two short bodies timed out on a busy
        // machine, the restore would rightly give up.
        let timeout = match fault {
            Fault::Once(Failure::Silence) => "--backup-request-timeout=1s",
            _ => "--backup-request-timeout=1m",
        };

        // Two tasks of the member may check its first backup together, so that one of them would
        // get two short bodies.
        let is_short = matches!(fault, Fault::Once(Failure::ShortBody));
        let s3 = S3::start();
        s3.set_fault(Some(if is_short { Fault::ShortFirstDownloads } else { fault }));

        let mut member = back_up(&s3, 11, &[timeout, "--backup-increment-interval=100ms"]).await;
        member.wait_for_line(FULL);
        member.kv().await.put(put("last", "")).await.expect("written");
        wait_for(&s3, 13);

        assert!(!member.log().contains("failed to write"), "{fault:?}: {}", member.log());
        assert!(s3.faults() > 0 && s3.joined() == 1, "{fault:?}");
        member.kill();

        s3.set_fault(Some(fault));
        assert_restores(&s3, timeout, 13);
    }
}

#[tokio::test]
async fn a_backup_that_cannot_be_downloaded_is_kept_and_checked_later() {
    let flags = [
        "--backup-retry-timeout=0s",
        "--backup-failure-pause=100ms",
        "--backup-increment-interval=0s",
    ];

    for fault in [Fault::BrokenDownloads, Fault::ShortDownloads] {
        let s3 = S3::start();
        s3.set_fault(Some(fault));
        let member = back_up(&s3, 1, &flags).await;
        member.wait_for_line("failed to write a full backup");
        let written = s3.keys();
        assert_eq!(written.len(), 1, "{fault:?}");

        s3.set_fault(None);
        member.wait_for_line("wrote a full backup");
        assert_eq!(s3.keys(), written);
    }
}

#[tokio::test]
async fn a_restore_fetches_increments_side_by_side() {
    let s3 = S3::start();
    let member =
        start(&s3, &[&format!("--backup-store={STORE}"), "--backup-increment-interval=10ms"]);
    for revision in 2..=12 {
        member.kv().await.put(put("key", "")).await.expect("written");
        wait_for(&s3, revision);
    }
    drop(member);

    s3.set_fault(Some(Fault::Far));
    assert_restores(&s3, "", 12);
    assert!(s3.waiting_requests_max() > 2);
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn a_backup_may_be_larger_than_the_memory_of_its_member() {
    const MEBIBYTES: usize = 400;
    let s3 = S3::start();
    s3.set_fault(Some(Fault::Once(Failure::BrokenBody)));

    let member =
        back_up(&s3, MEBIBYTES, &["--engine=rocksdb", "--max-memory-bytes=201326592"]).await;
    assert!(member.wait_for_line(FULL).contains("wrote"), "{}", member.log());
    let peak_bytes = member.process().peak_bytes().expect("it runs");
    assert!(peak_bytes < 192 << 20, "{peak_bytes}");

    drop(member);
    assert_restores(&s3, "--engine=rocksdb", MEBIBYTES + 1);
}
