//! Runs client programs against etcd and MetaStore, and compares their output.
//!
//! ```text
//! compat/clientcheck ──┬──▶ etcd                  ──▶ lines ─┐
//!   (etcd's client)    └──▶ metastore, each engine ─▶ lines ─┴─▶ must be equal
//!
//! compat/clients/* ────┬──▶ etcd                  ──▶ lines ─┐
//!   (other languages)  └──▶ metastore, each engine ─▶ lines ─┴─▶ must be those of story.txt
//! ```
//!
//! The Go program, `clientcheck`, uses the API as applications do: keys, transactions, streams, watches
//! over a restart, leases, recipes, layers. It also sends requests that no client library would send.
//! The programs in other languages print the same lines (see `story`). A line that begins with `@` is a
//! command for the test, for example `@restart`. The module `gateway` runs tests that others have published.
//!
//! The test of a language that is not installed is skipped with a message; with
//! `METASTORE_REQUIRE_TOOLS=1` it fails. `METASTORE_SESSION_SUBJECT=/path/to/binary` tests another
//! server: with etcd, every test passes.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use compat::process::{End, Server};
use e2e::binaries::{self, Binaries};
use testkit::{Follow, PATIENCE, Running};

mod c_core;
mod gateway;
mod story;
mod tls;

/// The last line of the program.
const END: &str = "@end";

/// Runs these scenes of `clientcheck` against both servers.
fn compare(scenes: &[&str]) {
    let Some(binaries) = binaries::find() else { return };
    let command = |member: &Server| {
        let mut command = Command::new(program(binaries));
        command.args(["-endpoint", &member.address.to_string(), "-pid", &member.pid().to_string()]);
        command.args(scenes);
        command
    };
    let (expected, actual) = std::thread::scope(|scope| {
        let expected = scope.spawn(|| play(&binaries.etcd, &[], command));
        let engines = binaries.engines();
        let actual: Vec<_> =
            engines.map(|flags| (flags, play(&binaries.subject, flags, command))).collect();
        (expected.join().expect("the scenes run against etcd"), actual)
    });
    for (flags, actual) in actual {
        if let Some(difference) = difference(&expected, &actual) {
            panic!("{scenes:?}, ours with {flags:?}:\n{difference}");
        }
    }
}

/// The first difference between two outputs, with the line before it.
fn difference(expected: &[String], actual: &[String]) -> Option<String> {
    let count = expected.len().max(actual.len());
    let at = (0..count).find(|at| expected.get(*at) != actual.get(*at))?;
    let before = expected[..at].last().map_or("the beginning", String::as_str);
    let line = |lines: &[String]| lines.get(at).map_or("(nothing)".to_owned(), Clone::clone);
    Some(format!(
        "line {} after: {before}\nexpected: {}\n  actual: {}",
        at + 1,
        line(expected),
        line(actual)
    ))
}

/// Runs the program against a server, executes its commands and returns its other lines.
fn play(server: &Path, flags: &[String], command: impl Fn(&Server) -> Command) -> Vec<String> {
    let mut member = Server::start(server, flags).expect("the server starts");
    play_with(&mut member, server, DuringRestarts::Runs, command)
}

/// What the client does while the server restarts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DuringRestarts {
    Runs,
    /// It then finds all its streams broken at once, as it does on a busy machine.
    IsPaused,
}

/// The same with a member that runs the program `server`.
fn play_with(
    member: &mut Server,
    server: &Path,
    during_restarts: DuringRestarts,
    command: impl Fn(&Server) -> Command,
) -> Vec<String> {
    let endpoint = member.address.to_string();
    let mut command = command(member);
    let mut client =
        Running::start(&mut command, Follow::StdoutShowingStderr).expect("the program starts");
    let mut lines = Vec::new();
    loop {
        // A scene times out by itself after ten minutes and prints where it was.
        let Some(line) = client.next_line(Instant::now() + PATIENCE * 11) else {
            panic!("{} ends early, after:\n{}", server.display(), lines.join("\n"));
        };
        let end = match line.as_str() {
            "@restart" => End::Graceful,
            "@kill" => End::Killed,
            END => return lines,
            _ => {
                assert!(!line.starts_with("FATAL"), "{}: {line}", server.display());
                lines.push(line.replace(&endpoint, "ENDPOINT"));
                continue;
            }
        };
        if during_restarts == DuringRestarts::IsPaused {
            client.pause().expect("the program waits for the restart");
        }
        member.restart(end).expect("the server restarts");
        client.resume().expect("the program waits for the restart");
        client.send_line("done");
    }
}

fn program(binaries: &Binaries) -> PathBuf {
    let program = binaries.folder.join("clientcheck");
    assert!(program.exists(), "{} is missing; compat/build makes it", program.display());
    program
}

#[test]
fn keys_and_transactions() {
    compare(&["kv", "txn", "stream", "compaction", "errors"]);
}

#[test]
fn watches_and_leases() {
    compare(&["watch", "fragments", "lease"]);
}

#[test]
fn recipes_and_layers() {
    compare(&["recipes", "layers", "naming"]);
}

#[test]
fn requests_that_no_client_library_sends() {
    compare(&["requests", "watches", "leases", "maintenance"]);
}

#[test]
fn sizes_at_the_limits_and_invalid_messages() {
    compare(&["sizes", "wire"]);
}

#[test]
fn clients_continue_after_a_restart() {
    compare(&["restart"]);
}

#[test]
fn dropped_streams_and_watchers_that_do_not_read() {
    compare(&["streams", "pressure"]);
}

#[test]
fn the_first_difference_is_reported_with_the_line_before_it() {
    let lines = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
    assert_eq!(difference(&lines("a\nb"), &lines("a\nb")), None);
    let text = difference(&lines("a\nb\nc"), &lines("a\nx\nc")).expect("they differ");
    assert_eq!(text, "line 2 after: a\nexpected: b\n  actual: x");
    let text = difference(&lines("a"), &lines("")).expect("they differ");
    assert_eq!(text, "line 1 after: the beginning\nexpected: a\n  actual: (nothing)");
}
