//! Full disks on real file systems: the reserved blocks of ext4, and the copies and quotas of btrfs.

use e2e::small_disk::SmallDisk;
use metastore_proto::etcdserverpb::CompactionRequest;
use testkit::{Member, READY, block_on, eventually};

use crate::crash::full_disk::{fill, member_on_disk, write_again};
use crate::crash::member::Client;
use crate::crash::steps::{delete, put, revision};
use crate::crash::verify::Checker;

const ENGINE: &str = if cfg!(feature = "rocksdb") { "--engine=rocksdb" } else { "--engine=memory" };
const RESTARTED: &str = "this member starts again";
const SUBVOLUME: &str =
    "btrfs quota enable .; btrfs quota rescan -w .; btrfs subvolume create data";
/// Takes all space with a few calls.
const FILL: &str = "n=0; for size in 16M 1M 64K 4K; do while fallocate -l $size other-$((n += 1)); do :; done; done";

#[test]
fn root_uses_the_reserved_blocks_of_ext4_but_not_the_internal_ones() {
    let Some(disk) = SmallDisk::format("mkfs.ext4 -b 4096 -m 10", 256 << 20) else { return };
    disk.run("fallocate -l $(($(stat -f -c '%a * %S' .))) other");
    let mut member = member_on_disk(&disk, &["--engine=memory", "--log-segment-bytes=1048576"]);
    member.serve();
    fill_and_delete(&member);
}

#[test]
fn a_quota_of_btrfs_is_met_like_a_full_disk() {
    for limit in [
        "btrfs qgroup limit 32M data",
        "btrfs qgroup create 1/1 .; btrfs qgroup assign 0/256 1/1 .; btrfs qgroup limit 32M 1/1 .",
    ] {
        let Some(disk) = btrfs() else { return };
        disk.run(SUBVOLUME);
        disk.run(limit);
        let mut member = member_on_disk(&disk, &[ENGINE]);
        member.serve();
        fill_and_delete(&member);
    }
}

#[test]
fn a_member_outlasts_a_full_btrfs_with_the_files_of_an_earlier_release() {
    let Some(disk) = btrfs() else { return };
    let mut member = member_on_disk(&disk, &[ENGINE]);
    member.serve();
    member.stop();
    // The copies lack the attribute that switches copy-on-write off.
    disk.run(
        "for file in data/member/wal/*.spare; do dd if=$file of=copy bs=1M; mv copy $file; done",
    );
    member.serve();
    block_on(async {
        let (mut client, mut checker) = (Client::of(&member).await, Checker::default());
        disk.run(FILL);
        fill(&mut client, &mut checker).await;
        checker.check(&mut client, None).await.expect("no data is lost");
        disk.run("rm other-*");
        write_again(&mut client, &mut checker).await;
    });
}

#[test]
fn a_member_starts_again_after_a_quota_has_rejected_a_write_of_the_log() {
    let Some(disk) = btrfs() else { return };
    disk.run(SUBVOLUME);
    let (mut member, mut checker) = (member_on_disk(&disk, &[ENGINE]), Checker::default());
    member.serve();
    block_on(async {
        let mut client = Client::of(&member).await;
        write_again(&mut client, &mut checker).await;
        disk.run("btrfs qgroup limit 16K data");
        let _ = put(&mut client, &mut checker.oracle, "k", 1, 1 << 20).await;
    });
    member.wait_for_line("has stopped until its disk has room");
    disk.run("btrfs qgroup limit none data");
    member.wait_for_line(RESTARTED);
    let is_ready = || member.log().rsplit(RESTARTED).next().is_some_and(|run| run.contains(READY));
    block_on(eventually("the next startup", async || is_ready()));
    block_on(async {
        let mut client = Client::of(&member).await;
        checker.check(&mut client, None).await.expect("no data is lost");
        write_again(&mut client, &mut checker).await;
    });
}

fn btrfs() -> Option<SmallDisk> {
    SmallDisk::format("mkfs.btrfs", 256 << 20)
}

/// Clients use up the space and free it again, and no write to the disk fails.
fn fill_and_delete(member: &Member) {
    block_on(async {
        let (mut client, mut checker) = (Client::of(member).await, Checker::default());
        let written = fill(&mut client, &mut checker).await;
        assert!(written > 50, "only {written} values were written: {}", member.log());
        checker.check(&mut client, None).await.expect("no data is lost");
        delete(&mut client, &mut checker.oracle, "k", "l").await.expect("deletes are allowed");
        let compaction =
            CompactionRequest { revision: revision(&mut client).await, physical: true };
        client.kv.compact(compaction).await.expect("compact");
        write_again(&mut client, &mut checker).await;
    });
    assert!(!member.log().contains("os error"), "{}", member.log());
}
