//! Kills `metastore migrate --cutover` and the new member at every message that the command sends, and starts both again.
//!
//! ```text
//! metastore migrate ─▶ relays ─▶ etcd, MetaStore
//!         ▲              │ message 1, 2, … n arrives, its answer does not
//!         └── killed ◀───┘
//! ```
//!
//! The last run ends by itself. Then both must have the same data, whatever the runs before have left.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use compat::process::{End, Server};
use e2e::binaries;
use rustix::process::{Pid, Signal, kill_process};
use testkit::{Follow, Running};

use crate::migration::Tools;

/// More messages than a migration of few changes needs.
const MESSAGES_MAX: usize = 500;

/// The run that the relays watch.
#[derive(Default)]
struct Run {
    /// Messages that still reach a server.
    messages_left: usize,
    /// The command, then the new member.
    processes: Vec<Pid>,
}

type SharedRun = Arc<Mutex<Run>>;

#[test]
fn a_migration_that_is_killed_at_any_message_continues() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let etcd = Server::start(&binaries.etcd, &[]).expect("it starts");
    tools.etcdctl(&etcd, "snapshot save etcd.db");
    let mut subject = tools.follower("etcd.db");
    let run = SharedRun::default();
    let (from, to) = (relay(etcd.address, &run), relay(subject.address, &run));

    let mut killed_count = 0;
    let output = loop {
        // The run before may have stopped the writes of the source.
        tools.etcdctl(&etcd, "alarm disarm");
        let granted = tools.etcdctl(&etcd, "lease grant 3600");
        let lease = granted.split(' ').nth(1).expect("lease 1234 granted");
        let put = tools.etcdctl(&etcd, &format!("put leased {killed_count} --lease={lease}"));
        assert_eq!(put, "OK\n");
        let mut command = tools.migrate(from, to);
        let mut running = {
            let mut run = lock(&run);
            let running =
                Running::start(command.args(["--cutover", "--keep-leases=false"]), Follow::Stdout);
            let running = running.expect("it can be run");
            let processes = [running.id(), subject.pid()].into_iter();
            let processes = processes.filter_map(|id| Pid::from_raw(id.cast_signed())).collect();
            *run = Run { messages_left: killed_count + 1, processes };
            running
        };
        let mut output = String::new();
        while let Some(line) = running.next_line(std::time::Instant::now() + testkit::PATIENCE) {
            output += &line;
        }
        let code = running.wait().and_then(|status| status.code());
        lock(&run).processes.clear();
        subject.restart(End::Killed).expect("it starts again");
        match code {
            Some(0) => break output,
            Some(code) => panic!("it ended with {code} after {killed_count} messages: {output}"),
            None => killed_count += 1,
        }
        assert!(killed_count < MESSAGES_MAX, "it never ends by itself");
    };
    assert!(killed_count > 20, "it was killed only {killed_count} times");
    assert!(output.contains("both have the hash"), "{output}");
    assert_eq!(tools.etcdctl(&subject, "put after 1"), "OK\n");
    let leases = |server| {
        let listed = tools.etcdctl(server, "lease list");
        let mut leases: Vec<String> = listed.lines().map(str::to_owned).collect();
        leases.sort();
        leases
    };
    assert_eq!(leases(&subject), leases(&etcd));
    assert_eq!(tools.etcdctl(&subject, "get leased"), tools.etcdctl(&etcd, "get leased"));
}

fn lock(run: &SharedRun) -> std::sync::MutexGuard<'_, Run> {
    run.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Passes connections on to a server, as long as the test runs.
fn relay(to: SocketAddr, run: &SharedRun) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let run = Arc::clone(run);
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let Ok(server) = TcpStream::connect(to) else { continue };
            let pair = |stream: &TcpStream| stream.try_clone().expect("a second handle");
            let (requests, answers) = ((pair(&client), pair(&server)), (server, client));
            let runs = (Arc::clone(&run), Arc::clone(&run));
            thread::spawn(move || pass(requests, &runs.0, true));
            thread::spawn(move || pass(answers, &runs.1, false));
        }
    });
    address
}

fn pass((mut from, mut to): (TcpStream, TcpStream), run: &SharedRun, is_request: bool) {
    let mut bytes = vec![0; 64 << 10];
    while let Ok(count @ 1..) = from.read(&mut bytes) {
        let mut run = lock(run);
        if run.messages_left == 0 {
            break;
        }
        run.messages_left -= usize::from(is_request);
        // The last message keeps the lock until the kill: otherwise its answer could close the connection of a command that still runs.
        let ending_run = (run.messages_left == 0).then_some(run);
        if to.write_all(&bytes[..count]).is_err() {
            break;
        }
        if let Some(mut run) = ending_run {
            for process in run.processes.drain(..) {
                // An error means that it has just ended.
                let _ = kill_process(process, Signal::KILL);
            }
        }
    }
    // Errors mean that the connection has ended already.
    let _ = to.shutdown(Shutdown::Write);
}
