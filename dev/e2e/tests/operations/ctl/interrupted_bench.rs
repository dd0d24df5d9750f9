//! A benchmark that is interrupted at a certain request or response.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};

use rustix::process::{Pid, Signal, kill_process};
use testkit::{Follow, PATIENCE, Running};

use crate::ctl::member::Member;

const PREFIX: &str = "interrupted/";

/// The watchers that each connection of the workload `kubernetes` opens, one after the other.
const WATCHERS: usize = 40;

/// Four other requests with the prefix come before the first watcher.
const INTERRUPTED_REQUEST: usize = 10;

/// A stream stalls after so many frames, which suffice to confirm all watchers.
const FRAMES_BEFORE_STALL: usize = WATCHERS + 10;

/// A relay sends this, and waits until the test drops it.
type Stall = Sender<()>;

/// Copies one direction of a connection.
type Relay = fn(TcpStream, TcpStream, &Sender<Stall>);

fn stall(stalls: &Sender<Stall>) {
    let (stall, released) = channel();
    let _ = stalls.send(stall);
    let _ = released.recv();
}

fn pass_on(mut from: TcpStream, mut to: TcpStream, _: &Sender<Stall>) {
    let _ = std::io::copy(&mut from, &mut to);
}

fn stall_requests_with_prefix(
    mut client: TcpStream,
    mut server: TcpStream,
    stalls: &Sender<Stall>,
) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(length @ 1..) = client.read(&mut buffer) {
        let bytes = &buffer[..length];
        if bytes.windows(PREFIX.len()).any(|it| it == PREFIX.as_bytes()) {
            stall(stalls);
        }

        if server.write_all(bytes).is_err() {
            return;
        }
    }
}

/// Stalls and then discards the later DATA frames of each HTTP/2 stream. Short calls still work.
fn stall_streams(mut server: TcpStream, mut client: TcpStream, stalls: &Sender<Stall>) {
    let mut frames = BTreeMap::<Vec<u8>, usize>::new();
    let mut header = [0; 9];

    while server.read_exact(&mut header).is_ok() {
        let length = u32::from_be_bytes([0, header[0], header[1], header[2]]);
        let mut payload = vec![0; length as usize];
        if server.read_exact(&mut payload).is_err() {
            return;
        }

        let is_data = header[3] == 0;
        let count = frames.entry(header[5..].to_vec()).or_default();
        *count += usize::from(is_data);

        if is_data && *count > FRAMES_BEFORE_STALL {
            stall(stalls);
        } else if client.write_all(&[&header[..], &payload].concat()).is_err() {
            return;
        }
    }
}

/// Starts a benchmark with one client, whose connection goes through the relays.
fn start(
    member: &Member,
    arguments: &str,
    requests: Relay,
    responses: Relay,
) -> (Running, Receiver<Stall>) {
    let address = member.server.address;
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");

    let line = format!("bench {arguments} --clients=1 --time=1h --prefix={PREFIX}");
    let mut command = member.command(&line);
    command.env("ETCDCTL_ENDPOINTS", listener.local_addr().expect("an address").to_string());
    let bench = Running::start(&mut command, Follow::Stdout).expect("it starts");

    let (sender, stalls) = channel();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = TcpStream::connect(address).expect("the member listens");

            for (relay, from, to) in [(requests, &client, &server), (responses, &server, &client)] {
                let from = from.try_clone().expect("a socket");
                let to = to.try_clone().expect("a socket");
                to.set_nodelay(true).expect("a socket");

                let sender = sender.clone();
                std::thread::spawn(move || relay(from, to, &sender));
            }
        }
    });

    (bench, stalls)
}

fn interrupt(bench: &Running) {
    let process = Pid::from_raw(bench.id().cast_signed()).expect("it is not 0");
    kill_process(process, Signal::INT).expect("it runs");
}

#[test]
fn it_opens_no_further_watchers_and_revokes_its_lease() {
    let member = Member::each().next().expect("MetaStore");
    let (mut bench, requests) = start(&member, "kubernetes", stall_requests_with_prefix, pass_on);

    let next_request = || requests.recv_timeout(PATIENCE).expect("a request");
    (1..INTERRUPTED_REQUEST).for_each(|_| drop(next_request()));
    let stalled = next_request();
    assert!(member.run("lease list").starts_with("found 1 leases"));

    interrupt(&bench);
    drop(stalled);

    let (counter, later_requests) = channel();
    std::thread::spawn(move || requests.iter().try_for_each(|_| counter.send(())));
    assert_eq!(bench.wait().and_then(|status| status.code()), Some(5));

    let count = INTERRUPTED_REQUEST + later_requests.try_iter().count();
    assert!(count < WATCHERS, "{count} requests");
    assert_eq!(member.run("lease list"), "found 0 leases\n");
}

fn assert_revokes_despite_a_stalled_stream(workload: &str) {
    let member = Member::each().next().expect("MetaStore");
    let arguments = format!("{workload} --rate=100");
    let (mut bench, frames) = start(&member, &arguments, pass_on, stall_streams);

    let stalled = frames.recv_timeout(PATIENCE).expect("a stream stalls");
    assert!(member.run("lease list").starts_with("found 1 leases"));

    interrupt(&bench);
    drop((stalled, frames));

    assert_eq!(bench.wait().and_then(|status| status.code()), Some(5));
    assert_eq!(member.run("lease list"), "found 0 leases\n");
}

#[test]
fn it_revokes_its_lease_although_a_keep_alive_gets_no_response() {
    assert_revokes_despite_a_stalled_stream("keep-alive");
}

#[test]
fn it_revokes_its_lease_although_a_watcher_lacks_events() {
    assert_revokes_despite_a_stalled_stream("kubernetes");
}
