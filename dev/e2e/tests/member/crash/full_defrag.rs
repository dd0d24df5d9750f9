//! Defragmentation on a full disk reports its failure, and loses nothing.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::process::Command;

use e2e::small_disk::SmallDisk;
use metastore_proto::etcdserverpb as pb;
use testkit::finished::run;
use testkit::programs::metastore;
use testkit::{Member, block_on};

use crate::crash::member::{Client, member_on};

const FLAGS: [&str; 2] = ["--engine=rocksdb", "--log-segment-bytes=1048576"];
const VALUES: i64 = 16;

/// Writes 4 MiB that cannot be compressed, and returns the revision.
async fn write(client: &mut Client) -> i64 {
    let mut revision = 0;
    for number in 0..VALUES {
        let value: Vec<u8> = std::iter::repeat_with(|| fastrand::u8(..)).take(256 << 10).collect();
        let put = pb::PutRequest {
            key: format!("k{number}").into(),
            value: value.into(),
            ..Default::default()
        };
        let header = client.kv.put(put).await.expect("put").into_inner().header;
        revision = header.expect("a header").revision;
    }
    revision
}

/// Fills the disk but for a megabyte, until the returned file is dropped.
fn fill(disk: &Path) -> File {
    let mut file = tempfile::tempfile_in(disk).expect("a file");
    while file.write_all(&[1; 1 << 16]).is_ok() {}
    file.set_len(file.metadata().expect("its size").len() - (1 << 20)).expect("shorten it");
    file
}

fn assert_has_all_keys(member: &mut Member) {
    member.serve();
    let all = pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let found = block_on(async { Client::of(member).await.kv.range(all).await });
    assert_eq!(found.expect("range").into_inner().count, VALUES);
}

#[test]
fn defrag_of_a_stopped_member_fails_without_room() {
    let Some(disk) = SmallDisk::mount(256 << 20, 0) else { return };
    let data_dir = disk.path().join("data");
    let mut member = member_on(&data_dir, &FLAGS);
    member.serve();
    block_on(async { write(&mut Client::of(&member).await).await });
    member.stop();
    let defrag = || {
        let mut command = Command::new(metastore());
        let finished = run(command.args(["defrag", "--data-dir"]).arg(&data_dir), b"");
        finished.expect("it starts").code
    };
    let filler = fill(disk.path());
    assert_eq!(defrag(), Some(1));
    drop(filler);
    assert_eq!(defrag(), Some(0));
    assert_has_all_keys(&mut member);
}

#[test]
fn defragment_of_a_running_member_loses_nothing_without_room() {
    let Some(disk) = SmallDisk::mount(256 << 20, 0) else { return };
    let mut member = member_on(&disk.path().join("data"), &FLAGS);
    member.serve();
    block_on(async {
        let mut client = Client::of(&member).await;
        write(&mut client).await;
        let revision = write(&mut client).await;
        client
            .kv
            .compact(pb::CompactionRequest { revision, physical: true })
            .await
            .expect("compact");
        let filler = fill(disk.path());
        // It fails unless the member has already flushed into its reserve.
        let _ = client.maintenance.defragment(pb::DefragmentRequest {}).await;
        drop(filler);
        let put = pb::PutRequest { key: "other".into(), ..Default::default() };
        let code = client.kv.put(put).await.err().map(|status| status.code());
        assert!(matches!(code, None | Some(tonic::Code::ResourceExhausted)), "{code:?}");
        client.maintenance.defragment(pb::DefragmentRequest {}).await.expect("there is room");
    });
    member.kill();
    assert_has_all_keys(&mut member);
}
