//! A second implementation of gRPC: Python's `grpcio`, which has the C core of the clients for C++,
//! Ruby and PHP. Each scene of `compat/clients/python/transport.py` runs against etcd and
//! MetaStore.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use e2e::binaries::{self, Binaries};
use testkit::{Authority, Follow, Member, PATIENCE, Running, Setup, programs};

use crate::clients::{END, difference};

const NOTHING_IS_LOST: [&str; 2] = ["applied without a response: {}", "applied twice: 0"];

struct Judge {
    binaries: &'static Binaries,
    /// Of the built client.
    folder: PathBuf,
}

impl Judge {
    fn find() -> Option<Judge> {
        let binaries = binaries::find()?;
        let story = programs::built("compat/clients/build", &["python"])?;
        Some(Judge { binaries, folder: story.parent()?.to_owned() })
    }

    /// Returns the lines, which are the same with both servers.
    fn compare(&self, lines_of: impl Fn(&Path) -> Vec<String> + Sync) -> Vec<String> {
        let (expected, actual) = std::thread::scope(|scope| {
            let expected = scope.spawn(|| lines_of(&self.binaries.etcd));
            let actual = lines_of(&self.binaries.subject);
            (expected.join().expect("the scene runs against etcd"), actual)
        });

        if let Some(difference) = difference(&expected, &actual) {
            panic!("{difference}");
        }
        actual
    }

    fn play(&self, mut member: Member, scene: &str, arguments: &[&Path]) -> Vec<String> {
        let mut command = Command::new(self.folder.join("venv/bin/python"));
        command.arg(self.folder.join("transport.py")).args([scene, &member.client.to_string()]);
        command.args(arguments).current_dir(member.folder());
        let mut client = Running::start(&mut command, Follow::StdoutShowingStderr).expect("Python");

        let deadline = Instant::now() + PATIENCE * 4;
        let mut lines = Vec::new();
        while let Some(line) = client.next_line(deadline) {
            match line.as_str() {
                END => return lines,
                "@restart" => {
                    member.process().request_stop().expect("it runs");
                    member.wait_for_end();
                    member.serve();
                    client.send_line("done");
                }
                _ => lines.push(line),
            }
        }
        panic!("{scene} ends early, after {lines:#?}");
    }
}

#[test]
fn every_kind_of_target_is_served() {
    let Some(judge) = Judge::find() else { return };

    for is_tls in [false, true] {
        let lines = judge.compare(|server| {
            let folder = tempfile::tempdir().expect("a folder");
            Authority::new(folder.path(), "ca").sign("server");
            let [socket, authority] = ["socket:1", "ca.pem"].map(|name| folder.path().join(name));

            let setup = Setup::of(server).folder(folder.path());
            let certificate = ["--cert-file=server.pem", "--key-file=server.key"];
            let (setup, scheme, arguments) = match is_tls {
                true => {
                    (setup.client_tls().flags(certificate), "unixs", &[&*socket, &authority][..])
                }
                false => (setup, "unix", &[&*socket][..]),
            };

            let mut member = setup.build();
            let url = member.client_url();
            member.add_flag(format!("--listen-client-urls={url},{scheme}://socket:1")).serve();
            judge.play(member, "targets", arguments)
        });

        // With TLS, the client itself rejects a list as the name of a host.
        let served = lines.iter().filter(|line| line.ends_with(": OK")).count();
        assert!(served >= if is_tls { 8 } else { 11 }, "{lines:#?}");
    }
}

#[test]
fn errors_have_the_bytes_of_etcd() {
    let Some(judge) = Judge::find() else { return };
    let lines = judge.compare(|server| judge.play(Setup::of(server).start(), "errors", &[]));

    let expired = "KV/Range: (b'16', b'etcdserver: invalid auth token')";
    assert_eq!(lines.last().map(String::as_str), Some(expired));
}

#[test]
fn pings_end_no_connection_whose_client_lives() {
    let Some(judge) = Judge::find() else { return };
    let flags = ["--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=3s"];
    let start = |server: &Path| Setup::of(server).flags(flags).start();

    let lines = judge.compare(|server| judge.play(start(server), "keep_alives", &[]));
    assert_eq!(lines, ["a quiet watch: OK", "a pinging watch: OK", "a slow snapshot: OK"]);
}

#[test]
fn a_slow_watcher_gets_all_events() {
    let Some(judge) = Judge::find() else { return };
    let lines = judge.compare(|server| judge.play(Setup::of(server).start(), "slow_reader", &[]));

    assert!(lines[0].ends_with("18 19"), "{lines:?}");
}

/// etcd keeps a copy of each response, and breaks none off.
#[test]
fn a_response_that_is_broken_off_has_an_error_that_clients_retry() {
    let Some(judge) = Judge::find() else { return };
    let flags = ["--engine=memory", "--max-memory-bytes=120MB", "--memory-reserve-bytes=40MB"];
    let member = Setup::of(&judge.binaries.subject).flags(flags).start();

    let lines = judge.play(member, "broken_off", &[&judge.binaries.etcdctl]);
    assert_eq!(lines, ["Python: UNAVAILABLE", "Go: exit code 0"]);
}

#[test]
fn a_stop_loses_no_response() {
    let Some(judge) = Judge::find() else { return };
    let lines = judge.compare(|server| judge.play(Setup::of(server).start(), "stops", &[]));

    assert_eq!(lines, NOTHING_IS_LOST);
}

/// etcd has no such flag.
#[test]
fn the_age_of_a_connection_loses_no_response() {
    let Some(judge) = Judge::find() else { return };
    let member = Setup::of(&judge.binaries.subject).flags(["--max-connection-age=100ms"]).start();

    assert_eq!(judge.play(member, "old_connections", &[]), NOTHING_IS_LOST);
}
