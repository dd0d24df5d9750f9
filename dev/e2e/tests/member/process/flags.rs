//! Flags whose effect shows outside the answers: in files, in memory, in time.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::BatchGetRequest;
use metastore_proto::metastore::v1::batch_client::BatchClient;
use testkit::Member;
use testkit::PATIENCE;
use testkit::Setup;
use testkit::client::put;
use testkit::client::supersede_versions;
use testkit::http1;
use testkit::programs::bare;
use testkit::programs::metastore;

/// The files of the log, oldest first.
fn log_files(member: &Member) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(member.data_dir().join(testkit::files::LOG)).expect("a folder");
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("a file").path()).collect();
    files.retain(|file| file.extension().is_some_and(|found| found == "wal"));
    files.sort();
    files
}

#[tokio::test]
async fn old_log_files_are_deleted_only_beyond_their_number() {
    let small =
        ["--log-segment-bytes=1048576", "--snapshot-log-bytes=1048576", "--unsafe-no-fsync"];
    let member = Member::start(&[&small[..], &["--max-wals=12"]].concat());
    let (mut kv, value) = (member.kv().await, "x".repeat(200_000));
    let deadline = Instant::now() + PATIENCE;
    let first = log_files(&member).remove(0);
    while first.exists() {
        assert!(Instant::now() < deadline, "nothing is deleted");
        let header = kv.put(put("a", &value)).await.expect("put").into_inner().header;
        let revision = header.expect("a header").revision;
        kv.compact(pb::CompactionRequest { revision, physical: true }).await.expect("compact");
    }
    // The newest file may not exist yet when the oldest is deleted.
    let files = log_files(&member);
    assert!(files.len() >= 11, "{files:?}");
}

#[tokio::test]
async fn a_compaction_pauses_after_each_batch() {
    let member =
        Member::start(&["--compaction-batch-limit=100", "--compaction-sleep-interval=100ms"]);
    let compaction = supersede_versions(member.channel().await).await;
    let begun = Instant::now();
    member.kv().await.compact(compaction).await.expect("compacted");
    assert!(begun.elapsed() >= Duration::from_millis(400), "five batches: {:?}", begun.elapsed());
}

#[tokio::test]
async fn the_end_of_an_interrupted_compaction_is_logged() {
    let pauses = ["--compaction-batch-limit=100", "--compaction-sleep-interval=1h"];
    let mut member = Member::start(&pauses);
    let compaction = supersede_versions(member.channel().await).await;
    let mut kv = member.kv().await;
    kv.compact(pb::CompactionRequest { physical: false, ..compaction }).await.expect("compact");

    // Later records say that the compaction is committed, so the startup itself applies it.
    supersede_versions(member.channel().await).await;
    member.kill();
    member.set_flags(&[]).serve();

    let line = member.wait_for_line("finished scheduled compaction");
    assert!(line.contains("compact-revision=8"), "{line}");
}

fn process_status(member: &Member) -> String {
    std::fs::read_to_string(format!("/proc/{}/status", member.process().id())).expect("it runs")
}

#[test]
fn memory_is_locked_or_the_start_is_refused() {
    let started = Setup::new().flags(["--memory-mlock"]).try_start();
    // The rights of whoever runs the test decide.
    match started {
        Ok(member) => {
            let status = process_status(&member);
            let locked = status.lines().find_map(|line| line.strip_prefix("VmLck:"));
            assert_ne!(locked.expect("a line").trim(), "0 kB");
        }
        Err(error) => assert!(error.to_string().contains("--memory-mlock: "), "{error}"),
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_member_gets_no_huge_pages() {
    let status = process_status(&Member::start(&[]));
    // Some sandboxes have no huge pages, and no such line.
    assert!(!status.contains("THP_enabled:\t1"), "{status}");
}

#[test]
fn a_report_contains_the_stacks_of_a_member_that_shows_them() {
    let report = |member: &Member| {
        let mut diagnose = bare(metastore(), member.folder());
        diagnose.args(["ctl", "diagnose", "--dial-timeout=60s", "--command-timeout=60s"]);
        diagnose.arg(format!("--endpoints=127.0.0.1:{}", member.client_port));
        let finished = testkit::finished::run(&mut diagnose, b"").expect("it runs");
        let report = String::from_utf8_lossy(&finished.stdout).into_owned();
        report.split_once("/debug/pprof/goroutine").expect("a section").1.to_owned()
    };
    let stacks = report(&Member::start(&[]));
    assert!(stacks.contains("the member runs without --enable-pprof"), "{stacks}");

    let member = Member::start(&["--enable-pprof"]);
    for path in ["/debug/pprof/", "/debug/pprof/heap", "/debug/pprof/goroutine"] {
        assert_eq!(http1::get(member.client_port, path).0, 501, "{path}");
    }
    let stacks = report(&member);
    assert!(stacks.contains("\nthreads: "), "{stacks}");
    let has_tool = std::process::Command::new("eu-stack").arg("--version").output().is_ok();
    // Some systems forbid ptrace.
    let has_stacks = has_tool && !stacks.contains("not permitted");
    if !has_stacks {
        testkit::programs::skipped::<()>(
            "eu-stack is missing (Debian: elfutils), or may not read stacks",
        );
    }
    let expected = if has_stacks { "::Core" } else { "no stacks: " };
    assert!(stacks.contains(expected), "{stacks}");
    assert_eq!(http1::get(member.client_port, "/livez").0, 200);
}

#[test]
fn a_member_records_one_cpu_profile_at_a_time_until_its_client_leaves() {
    let member = Member::start(&["--enable-pprof"]);
    let ask = |seconds: &str| {
        let mut socket = TcpStream::connect(("127.0.0.1", member.client_port)).expect("it listens");
        let line = format!("GET /debug/pprof/profile?seconds={seconds}");
        socket.write_all(http1::request(&line, "", "").as_bytes()).expect("it reads");
        socket
    };
    let response = |mut socket: &TcpStream, wait: Duration| {
        let mut bytes = Vec::new();
        socket.set_read_timeout(Some(wait)).expect("a timeout");
        // After a timeout the text is empty.
        let _ = socket.read_to_end(&mut bytes);
        String::from_utf8_lossy(&bytes).into_owned()
    };
    for seconds in ["0", "301", "x"] {
        assert!(response(&ask(seconds), PATIENCE).starts_with("HTTP/1.1 400"), "{seconds}");
    }
    let (both, deadline) = ([ask("300"), ask("300")], Instant::now() + PATIENCE);
    while !both.iter().any(|it| response(it, Duration::from_millis(10)).starts_with("HTTP/1.1 409"))
    {
        assert!(Instant::now() < deadline, "neither request was rejected");
    }
    drop(both);
    // The first byte of gzip.
    while !response(&ask("1"), PATIENCE).contains("\r\n\r\n\x1f") {
        assert!(Instant::now() < deadline, "the first profile has not ended");
    }
}

#[tokio::test]
async fn a_batch_has_a_limited_number_of_keys() {
    let member = Member::start(&["--max-batch-keys=2"]);
    let mut batches = BatchClient::new(member.channel().await);
    let get = |keys| BatchGetRequest { keys: vec!["a".into(); keys], ..Default::default() };
    batches.batch_get(get(2)).await.expect("two are allowed");
    let refused = batches.batch_get(get(3)).await.expect_err("three are not");
    assert_eq!(refused.message(), "etcdserver: too many operations in txn request");
}

#[test]
fn a_command_for_the_key_has_a_limited_time() {
    let flags =
        ["--encryption-key-command=exec sleep 600", "--encryption-key-command-timeout=50ms"];
    let started = Setup::new().flags(flags).try_start();
    let error = started.expect_err("it has no key").to_string();
    assert!(error.contains("the command takes longer than 50ms"), "{error}");
}

#[tokio::test]
async fn a_physical_compaction_with_pauses_may_take_longer_than_a_request() {
    let pauses = ["--compaction-batch-limit=128", "--compaction-sleep-interval=2s"];
    let others = ["--request-timeout=4s", "--unsafe-no-fsync"];
    let member = Member::start(&[pauses, others].concat());
    let compaction = supersede_versions(member.channel().await).await;
    member.kv().await.compact(compaction).await.expect("it waits for the last batch");
}

#[test]
fn the_number_of_connection_threads_can_be_set() {
    let member = Member::start(&["--client-threads=5"]);
    let deadline = Instant::now() + PATIENCE;
    let has_thread = |name: &str| {
        let threads = std::fs::read_dir(format!("/proc/{}/task", member.process().id()));
        let mut threads = threads.expect("it runs").filter_map(Result::ok);
        threads.any(|thread| {
            std::fs::read_to_string(thread.path().join("comm"))
                .is_ok_and(|found| found.trim() == name)
        })
    };
    // A thread sets its name when it begins.
    while !has_thread("client-4") {
        assert!(Instant::now() < deadline, "there is no fifth thread");
        std::thread::yield_now();
    }
    assert!(!has_thread("client-5"));
}

#[test]
fn the_self_test_reports_a_disk_that_is_slower_than_the_flag_allows() {
    for (limit, is_reported) in [("0s", true), ("1h", false)] {
        let member = Member::start(&[&format!("--warning-sync-duration={limit}")]);
        let log = member.process().startup_log().concat();
        assert_eq!(log.contains("slow-disk.md"), is_reported, "{log}");
    }
}
