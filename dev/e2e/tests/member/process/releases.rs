//! Upgrade and downgrade: data directories that releases have written.
//!
//! ```text
//! testdata/releases/0.1.0-memory.tar.gz ─▶ a member of this build ─▶ what clients read ═ that of a new member
//!                              formats ═ those in the archive, from format level 5 on
//! ```
//!
//! Before a release, `UPDATE_GOLDENFILES=1` adds the archives of its version and format level. Existing ones are never replaced.
//! Data below format level 5 rises to it. After that, a format changes only when the operator
//! raises the level.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::kill_at::build_library;
use e2e::shell;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use testkit::Member;
use testkit::Setup;
use testkit::client::put;
use testkit::files::{HOME, LOG, SNAPSHOTS};
use testkit::finished::run;
use testkit::programs::metastore;

use super::keyspaces::ok;

/// Small files, and a state that is saved after the first megabyte of log.
const FLAGS: [&str; 2] = ["--log-segment-bytes=1048576", "--snapshot-log-bytes=1048576"];

#[tokio::test]
async fn data_of_releases_with_the_memory_engine_is_kept() {
    compare_with_releases("memory").await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn data_of_releases_with_rocksdb_is_kept() {
    compare_with_releases("rocksdb").await;
}

async fn compare_with_releases(engine: &str) {
    let engine_flag = format!("--engine={engine}");
    let flags = [FLAGS[0], FLAGS[1], &engine_flag];
    let new = Member::start(&flags);
    fill(&new).await;
    let expected = read(&new).await;
    let new = new.stopped().await;
    let archives = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/releases");
    let (version, level) = (env!("CARGO_PKG_VERSION"), state::FormatLevel::HIGHEST);
    let present = archives.join(format!("{version}-level{level}-{engine}.tar.gz"));
    if !present.exists() && std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        tar(&["--create", "--gzip", "--file"], &present, new.folder());
    }
    let of_engine = |path: &PathBuf| path.to_string_lossy().ends_with(&format!("-{engine}.tar.gz"));
    let archives = fs::read_dir(archives).expect("the folder of the archives");
    let archives = archives.map(|archive| archive.expect("a file").path()).filter(of_engine);
    let archives: Vec<PathBuf> = archives.collect();
    assert!(archives.contains(&present), "add an archive with UPDATE_GOLDENFILES=1");
    for archive in archives {
        let old = open(&archive, &flags);
        assert_eq!(read(&old).await, expected, "{}", archive.display());
        old.kv().await.put(put("after", "the upgrade")).await.expect("it can be changed");

        let status = ok(&old, "default", "upgrade status");
        assert!(status.contains("level 5 is active"), "{}: {status}", archive.display());

        let old = old.stopped().await;
        assert!(old.data_dir().join("member").exists(), "{}", archive.display());

        let released = tempfile::tempdir().expect("make a directory");
        tar(&["--extract", "--gzip", "--file"], &archive, released.path());
        let released = formats(&released.path().join("data"));
        if archive.to_string_lossy().contains("-level5-") {
            assert_eq!(formats(&old.data_dir()), released, "{}", archive.display());
        }
        if archive == present {
            assert_eq!(formats(&new.data_dir()), released, "a new format needs a new level");
        }
    }
}

#[tokio::test]
async fn the_move_to_the_new_layout_survives_a_kill_at_any_step() {
    let engine = if cfg!(feature = "rocksdb") { "rocksdb" } else { "memory" };
    let archive = format!("testdata/releases/0.1.0-level2-flat-{engine}.tar.gz");
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(archive);
    let folder = tempfile::tempdir().expect("make a directory");
    let (folder, library) = (folder.path(), build_library(folder.path()));
    let setup = || Setup::new().folder(folder).flags(FLAGS);

    for placing in ["true", "mv data/log elsewhere; ln -s ../elsewhere data/log"] {
        let unpack = || {
            shell(folder, "rm -rf data elsewhere");
            tar(&["--extract", "--gzip", "--file"], &archive, folder);
            shell(folder, &format!("echo mine >data/config; {placing}"));
        };
        unpack();
        let expected = read(&setup().start()).await;

        let mut last = None;
        for step in 1..100 {
            unpack();
            let doomed = setup().envs([("LD_PRELOAD", &library)]);
            drop(doomed.envs([("KILL_AT", step.to_string())]).try_start());
            let has_moved = !folder.join("data/MANIFEST").exists();

            shell(folder, &format!("'{}' check --data-dir=data", metastore().display()));
            assert_eq!(read(&setup().start()).await, expected, "step {step}");
            shell(folder, "test \"$(echo $(ls data))\" = 'config member'");
            if has_moved {
                last = Some(step);
                break;
            }
        }
        assert!(last > Some(10), "it has ended before step {last:?}");
    }
}

/// Packs or unpacks the data directory of a member in this folder.
pub(super) fn tar(action: &[&str], archive: &Path, folder: &Path) {
    let mut tar = Command::new("tar");
    tar.args(action).arg(archive).arg("--directory").arg(folder).arg("data");
    let finished = run(&mut tar, b"").expect("tar is installed");
    assert_eq!(finished.code, Some(0), "{}", String::from_utf8_lossy(&finished.stderr));
}

/// Starts a member with the data of an archive.
fn open(archive: &Path, flags: &[&str]) -> Member {
    let mut member = Setup::new().flags(flags).build();
    tar(&["--extract", "--gzip", "--file"], archive, member.folder());
    member.try_serve().unwrap_or_else(|error| panic!("{}: {error}", archive.display()));
    member
}

/// Writes something of everything, in files of every kind. The archives contain the result, so this must not change.
async fn fill(member: &Member) {
    let mut kv = member.kv().await;
    let mut lease = LeaseClient::new(member.channel().await);
    let mut auth = AuthClient::new(member.channel().await);
    lease.lease_grant(pb::LeaseGrantRequest { ttl: 1_000_000, id: 7 }).await.expect("grant");
    kv.put(pb::PutRequest { lease: 7, ..put("leased", "1") }).await.expect("put");
    let role = pb::AuthRoleAddRequest { name: "reader".to_owned() };
    auth.role_add(role).await.expect("add a role");
    let user = pb::AuthUserAddRequest {
        name: "alice".to_owned(),
        password: "example".to_owned(),
        ..pb::AuthUserAddRequest::default()
    };
    auth.user_add(user).await.expect("add a user");
    for round in 0..20 {
        kv.put(put("often", &round.to_string())).await.expect("put");
        kv.put(put(&format!("key{round}"), "1")).await.expect("put");
    }
    let delete = pb::DeleteRangeRequest { key: "key3".into(), ..Default::default() };
    kv.delete_range(delete).await.expect("delete");
    kv.compact(pb::CompactionRequest { revision: 9, physical: true }).await.expect("compact");
    // Enough for a saved state. What follows is only in the log.
    let large = "large ".repeat(20_000);
    for _ in 0..12 {
        kv.put(put("large", &large)).await.expect("put");
    }
    member.process().lines_until("saved snapshot");
    kv.put(put("last", "1")).await.expect("put");
}

/// What clients read.
#[derive(Debug, PartialEq)]
struct Contents {
    often: Vec<String>,
    /// Of all keys, values and revisions.
    hash: u32,
    revisions: (i64, i64),
    leased: Vec<Vec<u8>>,
    users: Vec<String>,
    roles: Vec<String>,
}

async fn read(member: &Member) -> Contents {
    let mut kv = member.kv().await;
    let mut lease = LeaseClient::new(member.channel().await);
    let mut maintenance = MaintenanceClient::new(member.channel().await);
    let mut auth = AuthClient::new(member.channel().await);
    let mut often = Vec::new();
    for revision in [10, 0] {
        let range = pb::RangeRequest { key: "often".into(), revision, ..Default::default() };
        let found = kv.range(range).await.expect("range").into_inner();
        often.extend(found.kvs.iter().map(|kv| String::from_utf8_lossy(&kv.value).into_owned()));
    }
    let hash = maintenance.hash_kv(pb::HashKvRequest::default()).await.expect("hash").into_inner();
    let asked = pb::LeaseTimeToLiveRequest { id: 7, keys: true };
    let left = lease.lease_time_to_live(asked).await.expect("time to live").into_inner();
    let users = auth.user_list(pb::AuthUserListRequest {}).await.expect("users").into_inner();
    let roles = auth.role_list(pb::AuthRoleListRequest {}).await.expect("roles").into_inner();
    Contents {
        often,
        hash: hash.hash,
        revisions: (hash.compact_revision, hash.hash_revision),
        leased: left.keys.iter().map(|key| key.to_vec()).collect(),
        users: users.users,
        roles: roles.roles,
    }
}

/// The versions of the formats in a data directory: each is a number after a constant text.
fn formats(data: &Path) -> BTreeSet<Vec<u8>> {
    let is_flat = data.join("MANIFEST").exists();
    let [home, log, snapshots] = if is_flat { ["", "log", "snap"] } else { [HOME, LOG, SNAPSHOTS] };
    let formats: [(&str, &[u8], usize); 3] =
        [(home, b"\"format\": ", 1), (log, b"MSlog\r\n\x1a", 2), (snapshots, b"METACKPT", 4)];
    let mut found = BTreeSet::new();
    for (folder, mark, version_bytes) in formats {
        for file in fs::read_dir(data.join(folder)).expect("a folder") {
            let path = file.expect("a file").path();
            if path.is_dir() {
                continue;
            }
            let bytes = fs::read(path).expect("read the file");
            let mark_at = bytes.windows(mark.len()).take(100).position(|window| window == mark);
            found.extend(mark_at.map(|at| bytes[at..at + mark.len() + version_bytes].to_vec()));
        }
    }
    assert!(found.len() >= 2, "manifest and log: {found:?}");
    found
}
