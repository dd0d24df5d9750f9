//! Compares `metastorectl` with Go's etcdctl: the same command lines must have the same output and exit code.
//!
//! ```text
//!   compat/session/*.session ──┬──▶ etcdctl      ──▶ etcd      ──▶ transcript ─┐
//!   outputs.session ───────────┼──▶ metastorectl ──▶ etcd      ──▶ transcript ─┼─▶ must be equal
//!                              └──▶ metastorectl ──▶ MetaStore ──▶ transcript ─┘
//! ```
//!
//! Without Go these tests are skipped with a message; with `METASTORE_REQUIRE_TOOLS=1` they fail.
//!
//! The modules below test what etcdctl does not have, or prints with random ids.
//!
//! These lines on standard error may differ: the log of etcd's client library, and the usage of a command.

mod bad_days;
mod binaries;
mod conformance;
mod console;
mod escapes;
mod interrupted_bench;
mod keyspaces;
mod member;
mod member_names;
mod more_commands;
mod options;
mod progress;
mod pseudo_terminal;
mod secret_files;
mod shells;
mod terminal;
mod tls_errors;
mod top;
mod undo;

use std::path::Path;
use std::sync::Arc;

use e2e::binaries::Binaries;
use e2e::session::runner::run_session;
use e2e::session::script::parse;
use e2e::session::transcript::difference;
use testkit::ports::PortBlock;
use testkit::programs::{checkout, metastore};

/// A test for each session file, and a test that each file has one.
macro_rules! sessions {
    ($($name:ident)*) => {
        $(
            #[test]
            fn $name() {
                compare(&checkout().join(concat!("compat/session/", stringify!($name), ".session")));
            }
        )*

        #[test]
        fn every_session_file_has_a_test() {
            let files = std::fs::read_dir(checkout().join("compat/session")).expect("the folder");
            let names = files.map(|file| file.expect("a file").path());
            let mut names: Vec<_> = names.filter_map(|path| path.file_stem()?.to_str().map(str::to_owned)).collect();
            names.sort_unstable();
            let mut tests = vec![$(stringify!($name)),*];
            tests.sort_unstable();
            assert_eq!(names, tests);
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

#[test]
fn outputs() {
    compare(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/operations/ctl/outputs.session"));
}

/// Runs a session with all programs, one after the other: with the same ports, all ids are equal.
fn compare(file: &Path) {
    let Some(reference) = binaries::reference() else { return };
    let subject = binaries::subject(&reference);
    let text = std::fs::read_to_string(file).expect("the session file");
    let steps = parse(&text).unwrap_or_else(|error| panic!("{}, {error}", file.display()));
    let ports = Arc::new(PortBlock::reserve());
    let run = |binaries: &Binaries| {
        comparable(run_session(binaries, &binaries.subject, &[], &steps, &ports))
    };
    let expected = run(&reference);
    let with_metastore = Binaries { subject: metastore().into(), ..subject.clone() };
    for binaries in [subject, with_metastore] {
        if let Some(difference) = difference(&expected, &run(&binaries)) {
            let server = binaries.subject.display();
            panic!("`etcd` is etcdctl, `subject` is metastorectl with {server}\n{difference}");
        }
    }
}

/// Omits what may differ.
fn comparable(lines: Vec<String>) -> Vec<String> {
    let mut is_usage = false;
    let mut comparable = Vec::new();
    for line in lines {
        let error = line.strip_prefix("! ");
        is_usage = error.is_some_and(|error| is_usage || error.starts_with("Usage:"));
        let may_differ = |error: &str| {
            error.is_empty()
                || ["{\"level\":", "Run '"].iter().any(|start| error.starts_with(start))
        };
        if !is_usage && !error.is_some_and(may_differ) {
            // The protobuf library of Go prints one space or two, depending on the build.
            comparable.push(line.replace("  alarm:", " alarm:"));
        }
    }
    comparable
}

#[test]
fn a_different_output_is_found() {
    let lines = |text: &str| comparable(text.lines().map(str::to_owned).collect());
    let etcdctl = lines(
        "> get\n! {\"level\":\"warn\"}\n! Error: x\n! Usage:\n! \n!   etcdctl get\n= 1\n> put",
    );
    assert_eq!(etcdctl, ["> get", "! Error: x", "= 1", "> put"]);
    assert_eq!(difference(&etcdctl, &lines("> get\n! Error: x\n= 1\n> put")), None);
    assert!(difference(&etcdctl, &lines("> get\n! Error: x\n! Hint: y\n= 1\n> put")).is_some());
    assert!(difference(&etcdctl, &lines("> get\n! Error: z\n= 1\n> put")).is_some());
}
