//! An interrupted first start, at any step and within the first write of the log, does not prevent the next
//! one.
//!
//! ```text
//! data dir ─ LOCK ─ wal/ ─ snap/ ─ MANIFEST ─ rocksdb/ ─ first segment ─ first write ─ BORN ┄┄ ready
//!     └────────┴──────┴──────┴─────────┴──────────┴────────────┴─────────────┘
//!                the next start is a first start again
//!                                                               after BORN a lost log is an error
//! ```
//!
//! The tests call [`Startup::run`] in this process. The tests in `crash` kill the real process at
//! these steps, and those in `storage` simulate power failures at each call of [`storage::log_start`].

#![allow(clippy::disallowed_methods, reason = "tests have threads of their own")]

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use config::Config;
use member::requests::messages::CoreInput;
use member::startup::Startup;
use member::startup::open::Running;
use prost::Message as _;
use replication::consensus::{self, bootstrap};
use state::command::{Operation, Put};
use state::members::Member;
use storage::data_dir::{DataDir, Stamp};
use tempfile::TempDir;
use testkit::files::{HOME, LOG};

/// The minimum, so that a start writes little.
const SEGMENT_BYTES: u64 = 1 << 20;

/// A power failure tears writes between sectors of this size.
const SECTOR: usize = 64;

const FIRST_SEGMENT: &str = "../../wal/0000000000000001.wal";

fn engines() -> &'static [&'static str] {
    if cfg!(feature = "rocksdb") { &["memory", "rocksdb"] } else { &["memory"] }
}

fn config(data: &Path, engine: &str) -> Config {
    let data = data.to_str().expect("temporary folders have plain names");
    let line = [
        format!("--data-dir={data}"),
        format!("--engine={engine}"),
        format!("--log-segment-bytes={SEGMENT_BYTES}"),
    ];
    Config::from_flags(&line.each_ref().map(String::as_str)).expect("good flags").config
}

/// A data directory with the files of an interrupted first start.
struct Interrupted {
    folder: TempDir,
    engine: &'static str,
}

impl Interrupted {
    fn new(engine: &'static str) -> Interrupted {
        let folder = tempfile::tempdir().expect("make a temporary folder");
        fs::create_dir_all(folder.path().join("data").join(HOME)).expect("the folder is empty");
        Interrupted { folder, engine }
    }

    fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    fn home(&self) -> PathBuf {
        self.data().join(HOME)
    }

    fn config(&self) -> Config {
        config(&self.data(), self.engine)
    }

    fn write(&self, name: &str, bytes: &[u8]) {
        fs::write(self.home().join(name), bytes).expect("write into a temporary folder");
    }

    /// Creates the files up to the manifest.
    fn write_manifest(&self) -> Stamp {
        let bootstrap = self.config().initial_cluster.bootstrap().expect("a cluster of one");
        let stamp = Stamp::new(self.engine, bootstrap.cluster_id, bootstrap.member_id);
        drop(DataDir::open(&self.data(), &stamp).expect("it is new"));
        stamp
    }

    /// The same, and returns the bytes of the first write to the log.
    fn first_write(&self) -> Vec<u8> {
        let stamp = self.write_manifest();
        let mut config = consensus::Config::new(stamp.cluster, stamp.member, 7);
        config.segment_bytes = SEGMENT_BYTES;
        let peer_urls = vec!["http://localhost:2380".to_owned()];
        let row = Member { id: stamp.member.0, peer_urls, ..Member::default() };
        let write = bootstrap(&config, 7, &[(stamp.member, row.encode_to_vec().into())]);
        assert_eq!(write.offset, 0, "it is the first write");
        write.bytes.to_vec()
    }

    /// A segment that begins with these bytes.
    fn write_segment(&self, bytes: &[u8]) {
        let mut segment = bytes.to_vec();
        segment.resize(usize::try_from(SEGMENT_BYTES).expect("a MiB"), 0);
        self.write(FIRST_SEGMENT, &segment);
    }

    /// Starts a member twice and checks that it works.
    fn start(&self) -> Result<(), String> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(async {
            let config = self.config();
            let member = ready(&config).await?;
            assert_eq!(revision(&member), 1, "a new member is empty");
            let put = Put { key: "k".into(), value: Bytes::from_static(b"v"), ..Put::default() };
            member.handle.propose(Operation::Put(put)).await.map_err(|error| error.to_string())?;
            stop(member).await;
            let member = ready(&config).await?;
            assert_eq!(revision(&member), 2, "the acknowledged write is kept");
            stop(member).await;
            Ok(())
        })
    }
}

async fn ready(config: &Config) -> Result<Running, String> {
    let started = Startup::run(config).await;
    let member = started.map_err(|error| format!("{error:#}"))?;
    member.become_ready(config).await.map_err(|error| format!("{error:#}"))?;
    Ok(member)
}

fn revision(member: &Running) -> i64 {
    member.handle.header().revision
}

async fn stop(member: Running) {
    member.handle.send(CoreInput::Stop).expect("it runs");
    member.ended.cancelled().await;
    member.core.join().expect("it does not panic").expect("nothing fails");
    // Their tasks keep the engine open.
    member.peers.close();
}

/// Creates the files that a start leaves when it is interrupted after `step`.
fn interrupt(interrupted: &Interrupted, step: usize) -> Option<&'static str> {
    let with_rocksdb = interrupted.engine == "rocksdb";
    let rocksdb = interrupted.home().join("rocksdb");
    let make = |name: &str| fs::create_dir(interrupted.home().join(name)).expect("it is new");
    Some(match step {
        0 => "an empty directory",
        1 => {
            interrupted.write("LOCK", b"");
            "a lock file"
        }
        2 => {
            make("../../wal");
            "the folder of the log"
        }
        3 => {
            make("../../wal");
            make("snap");
            interrupted.write("MANIFEST.tmp", b"{\"magic\": \"metast");
            "a partial manifest under its temporary name"
        }
        4 => {
            interrupted.write_manifest();
            "a manifest"
        }
        5 => {
            interrupted.write_manifest();
            fs::remove_dir(interrupted.data().join(LOG)).expect("it is empty");
            "a manifest without a folder"
        }
        6 if with_rocksdb => {
            interrupted.write_manifest();
            fs::create_dir(&rocksdb).expect("it is new");
            "the folder of an engine"
        }
        7 if with_rocksdb => {
            interrupted.write_manifest();
            fs::create_dir(&rocksdb).expect("it is new");
            interrupted.write("rocksdb/IDENTITY", b"0c9c");
            interrupted.write("rocksdb/MANIFEST-000001", b"\0\0\0");
            interrupted.write("rocksdb/000001.dbtmp", b"MANIFEST-0000");
            "an incomplete engine"
        }
        6 | 7 => {
            interrupted.write_manifest();
            interrupted.write("snap/0000000000000001-0000000000000001.snap.tmp", b"half a sn");
            "the beginning of a snapshot"
        }
        8 => {
            interrupted.write_manifest();
            interrupted.write("../../wal/0000000000000001.tmp", &[0; 4096]);
            "a segment under its temporary name"
        }
        9 => {
            interrupted.write_manifest();
            interrupted.write("../../wal/0000000000000001.spare", &[0; 1 << 20]);
            "a spare segment"
        }
        10 => {
            interrupted.write_manifest();
            interrupted.write_segment(b"");
            "an empty segment"
        }
        11 => {
            interrupted.write_manifest();
            interrupted.write(FIRST_SEGMENT, b"");
            "a segment without a size"
        }
        12 => {
            let bytes = interrupted.first_write();
            interrupted.write_segment(&bytes);
            "the first write, whole"
        }
        13 => {
            let bytes = interrupted.first_write();
            interrupted.write_segment(&bytes);
            interrupted.write("BORN.tmp", b"");
            "the file BORN under its temporary name"
        }
        _ => return None,
    })
}

#[test]
fn an_interrupted_first_start_is_repeated() {
    for engine in engines() {
        for step in 0.. {
            let interrupted = Interrupted::new(engine);
            let Some(left) = interrupt(&interrupted, step) else { break };
            interrupted.start().unwrap_or_else(|error| panic!("{engine}, {left}: {error}"));
        }
    }
}

/// All results of a power failure during the write: any of its sectors may be missing.
fn torn(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> + '_ {
    let sectors = bytes.len().div_ceil(SECTOR);
    assert!(sectors <= 7, "{sectors} sectors have too many combinations");
    (0..1_u32 << sectors).map(|kept| {
        let mut torn = bytes.to_vec();
        for (sector, bytes) in torn.chunks_mut(SECTOR).enumerate() {
            if kept >> sector & 1 == 0 {
                bytes.fill(0);
            }
        }
        torn
    })
}

#[test]
fn a_torn_first_write_is_repeated() {
    for engine in engines() {
        let bytes = Interrupted::new(engine).first_write();
        for torn in torn(&bytes) {
            let interrupted = Interrupted::new(engine);
            interrupted.write_manifest();
            interrupted.write_segment(&torn);
            interrupted.start().unwrap_or_else(|error| panic!("{engine}, {torn:?}: {error}"));
        }
    }
}

#[test]
fn a_first_write_that_is_damaged_later_is_an_error() {
    for engine in engines() {
        let bytes = Interrupted::new(engine).first_write();
        for torn in torn(&bytes).filter(|torn| *torn != bytes) {
            let interrupted = Interrupted::new(engine);
            interrupted.write_manifest();
            interrupted.write_segment(&torn);
            interrupted.write("BORN", b"");
            let error = interrupted.start().expect_err("the log is damaged");
            assert!(error.contains("log"), "{engine}, {torn:?}: {error}");
        }
    }
}

/// Starts the member after its log was deleted, except for these bytes of the first write.
fn without_its_log(interrupted: &Interrupted, left: Option<&[u8]>) -> Result<(), String> {
    let log = interrupted.data().join(LOG);
    for file in fs::read_dir(&log).expect("it has a log") {
        fs::remove_file(file.expect("a file").path()).expect("remove a file");
    }
    if let Some(left) = left {
        interrupted.write_segment(left);
    }
    interrupted.start()
}

#[test]
fn a_member_that_has_lost_its_log_refuses_to_start() {
    for engine in engines() {
        let first_write = Interrupted::new(engine).first_write();
        for left in [None, Some(&[][..]), Some(&first_write[..SECTOR])] {
            let interrupted = Interrupted::new(engine);
            interrupted.start().expect("it starts");
            let error =
                without_its_log(&interrupted, left).expect_err("acknowledged writes are lost");
            assert!(error.contains("has lost its log"), "{engine}, {left:?}: {error}");
            assert!(error.contains("snapshot restore"), "{error}");
        }
    }
}
