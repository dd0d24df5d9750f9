//! The choice of the engine, and the conversion to another one. `make test-all` runs this file with and without RocksDB.

#[cfg(feature = "rocksdb")]
mod conversion;

use e2e::until;
use testkit::{Member, Setup, http1};

use super::keyspaces::{ctl, ok};
use super::offline::offline;

const FLAGS: [&str; 2] = ["--unsafe-no-fsync", "--log-segment-bytes=4194304"];
/// Below [`LARGE_MB`].
const LOW_LIMIT: &str = "--max-memory-bytes=9000000";
const LARGE_MB: usize = 10;
const TOO_LARGE: &str = "the memory limit of 9.0 MB is enough for";

fn fill(member: &Member, megabytes: usize) {
    let value = "x".repeat(500_000);
    for at in 0..2 * megabytes {
        assert_eq!(http1::send(member.client_port, &format!("PUT /kv/{at}"), "", &value).0, 204);
    }
}

/// Returns the log of a startup that must fail.
fn refused(member: &mut Member) -> String {
    member.spawn();
    assert_eq!(member.wait_for_end(), Some(1), "{}", member.log());
    member.log()
}

#[test]
fn a_member_warns_while_it_still_accepts_writes() {
    let limits = ["--max-memory-bytes=150000000", "--memory-reserve-bytes=50000000"];
    let member = Member::start(&[&FLAGS[..], &limits, &["--engine=memory"]].concat());
    let is_reported = || {
        let (Ok(text) | Err(text)) = ctl(&member, "default", "explain");
        text.contains("% of the memory for its data")
    };
    assert!(!is_reported());
    fill(&member, 20);
    member.wait_for_line("the data is outgrowing the memory");
    until("explain reports it", async || is_reported().then_some(()));
    ok(&member, "default", "put more data");
}

#[test]
fn only_a_new_member_takes_the_engine_that_fits_its_quota() {
    let small = "--max-memory-bytes=200000000";
    let has_rocksdb = |member: &Member| {
        let metrics = http1::get(member.client_port, "/metrics").1;
        metrics.contains("metastore_engine_in_use{engine=\"rocksdb\"} 1")
    };
    assert_eq!(has_rocksdb(&Member::start(&[small])), cfg!(feature = "rocksdb"));

    let mut member = Member::start(&[small, "--quota-backend-bytes=50000000"]);
    member.stop();
    member.set_flags(&[small]).serve();
    assert!(!has_rocksdb(&member));
}

#[test]
fn without_another_engine_data_above_the_limit_is_rejected_and_kept() {
    let engine = if cfg!(feature = "rocksdb") { "--engine=memory" } else { "--engine=auto" };
    let mut member = Member::start(&FLAGS);
    fill(&member, LARGE_MB);
    ok(&member, "default", "snapshot save saved.db");
    let hash = ok(&member, "default", "endpoint hashkv");
    member.stop();
    let log = refused(member.add_flag(engine).add_flag(LOW_LIMIT));
    assert!(log.contains(TOO_LARGE), "{log}");
    member.set_flags(&FLAGS).serve();
    assert_eq!(ok(&member, "default", "endpoint hashkv"), hash);

    let restore = format!("snapshot restore saved.db --data-dir new {LOW_LIMIT}");
    let (code, text) = offline(&member, &format!("{restore} {engine}"));
    assert!(code == Some(1) && text.contains(TOO_LARGE), "{text}");
    assert!(!member.folder().join("new").exists());
    if cfg!(feature = "rocksdb") {
        assert!(offline(&member, &restore).1.contains("takes the engine rocksdb"));
        assert!(offline(&member, "check --data-dir new").1.contains("engine rocksdb"));
    }
}

#[test]
fn a_binary_without_rocksdb_says_how_to_build_one() {
    let Some(server) = testkit::programs::without_rocksdb() else { return };
    let mut member = Setup::of(&server).start();
    member.stop();
    let manifest = member.data_dir().join(testkit::files::MANIFEST);
    let text = std::fs::read_to_string(&manifest).expect("it has one");
    std::fs::write(&manifest, text.replace("\"memory\"", "\"rocksdb\"")).expect("write it");
    for engine in ["--engine=auto", "--engine=memory", "--engine=rocksdb"] {
        let log = refused(member.set_flags(&[engine]));
        assert!(log.contains("built without") && log.contains("`make build`"), "{log}");
    }
    std::fs::remove_dir_all(member.data_dir()).expect("remove it");
    assert_eq!(
        refused(&mut member).trim(),
        "metastore: --engine=rocksdb: this binary was built without RocksDB; \
         build one with `make build`"
    );
    assert!(!member.data_dir().exists(), "no data directory is created");
}
