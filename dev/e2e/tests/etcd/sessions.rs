//! Runs each session of `compat/session` against etcd and against the subject with each of its engines, with
//! etcdctl 3.7 and with etcdctl 3.4, which Debian ships.

use std::sync::Arc;

use e2e::binaries::{self, Binaries};
use e2e::session::runner::run_session;
use e2e::session::script::{Action, Step, parse};
use e2e::session::transcript::difference;
use testkit::ports::PortBlock;
use testkit::programs::checkout;

/// Two tests for each session file, and a test that each file has them.
macro_rules! sessions {
    ($($name:ident)*) => {
        $(
            #[test]
            fn $name() {
                if let Some(binaries) = binaries::find() {
                    compare(binaries, &read(stringify!($name)));
                }
            }
        )*

        mod through_etcdctl_3_4 {
            $(
                #[test]
                fn $name() {
                    if let Some(binaries) = super::binaries::find_with_older_etcdctl() {
                        super::compare(&binaries, &super::read(stringify!($name)));
                    }
                }
            )*
        }

        #[test]
        fn every_session_file_has_a_test() {
            let folder = checkout().join("compat/session");
            let mut files: Vec<String> = std::fs::read_dir(folder)
                .expect("the folder of sessions")
                .map(|entry| entry.expect("a session").file_name().into_string().expect("a name"))
                .collect();
            files.sort();
            let mut tests = vec![$(concat!(stringify!($name), ".session")),*];
            tests.sort_unstable();
            assert_eq!(files, tests);
        }
    };
}

sessions! {
    alarm
    auth
    cluster
    compaction
    durability
    errors
    formats
    get
    lease
    lease_expiry
    maintenance
    members
    put_and_del
    recipes
    txn
    watch
}

fn read(name: &str) -> Vec<Step> {
    let path = checkout().join("compat/session").join(format!("{name}.session"));
    let text = std::fs::read_to_string(path).expect("the session file");
    parse(&text).unwrap_or_else(|error| panic!("{name}.session, {error}"))
}

type Transcript = Vec<String>;

fn compare(binaries: &Binaries, steps: &[Step]) {
    let is_cluster = matches!(steps, [Step { action: Action::Cluster(_), .. }, ..]);
    let (reference, subjects) =
        if is_cluster { run_clusters(binaries, steps) } else { run_members(binaries, steps) };
    if std::env::var_os("METASTORE_SESSION_SHOW").is_some() {
        eprintln!("{}", reference.join("\n"));
    }
    for (flags, subject) in subjects {
        if let Some(difference) = difference(&reference, &subject) {
            panic!("the servers differ, ours with {flags:?}\n{difference}");
        }
    }
}

/// Runs the session against single members, at the same time.
fn run_members(
    binaries: &Binaries,
    steps: &[Step],
) -> (Transcript, Vec<(&'static [String], Transcript)>) {
    std::thread::scope(|scope| {
        let reference = scope.spawn(|| run_session(binaries, &binaries.etcd, &[], steps, &ports()));
        let subjects = binaries
            .engines()
            .map(|flags| (flags, run_session(binaries, &binaries.subject, flags, steps, &ports())));
        let subjects = subjects.collect();
        (reference.join().expect("the session runs against etcd"), subjects)
    })
}

/// Runs the session against clusters, one after the other: with the same ports, all ids are equal.
fn run_clusters(
    binaries: &Binaries,
    steps: &[Step],
) -> (Transcript, Vec<(&'static [String], Transcript)>) {
    let ports = ports();
    let reference = run_session(binaries, &binaries.etcd, &[], steps, &ports);
    let subjects = binaries
        .engines()
        .map(|flags| (flags, run_session(binaries, &binaries.subject, flags, steps, &ports)));
    (reference, subjects.collect())
}

fn ports() -> Arc<PortBlock> {
    Arc::new(PortBlock::reserve())
}

#[test]
fn a_different_answer_is_found() {
    let Some(binaries) = binaries::find() else { return };
    let steps = parse("put a 1\ntxn\n|\n| put a 1\n| put b 2\n|\n|\nget a").expect("well formed");
    let run = |flags: &[String]| run_session(binaries, &binaries.etcd, flags, &steps, &ports());
    let (reference, different) = (run(&[]), run(&["--max-txn-ops=1".to_owned()]));
    let difference =
        difference(&reference, &different).expect("one accepts what the other refuses");
    assert!(difference.contains("  etcd    SUCCESS"), "{difference}");
    assert!(difference.contains("too many operations in txn request"), "{difference}");
}
