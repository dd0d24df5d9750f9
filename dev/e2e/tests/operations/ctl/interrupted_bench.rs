//! A benchmark that is interrupted at a certain request of its preparation.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Sender, channel};

use rustix::process::{Pid, Signal, kill_process};
use testkit::{Follow, PATIENCE, Running};

use crate::ctl::member::Member;

const PREFIX: &str = "interrupted/";

/// The watchers that each connection of the workload `kubernetes` opens, one after the other.
const WATCHERS: usize = 40;

/// Four other requests with the prefix come before the first watcher.
const INTERRUPTED_REQUEST: usize = 10;

/// Passes requests on. One with the prefix waits until the test drops the sender that it gets.
fn relay(mut client: TcpStream, member: SocketAddr, requests: &Sender<Sender<()>>) {
    let mut server = TcpStream::connect(member).expect("the member listens");
    let mut responses = server.try_clone().expect("a socket");
    let mut to_client = client.try_clone().expect("a socket");
    std::thread::spawn(move || std::io::copy(&mut responses, &mut to_client));

    let mut buffer = vec![0; 1 << 16];
    while let Ok(length @ 1..) = client.read(&mut buffer) {
        let bytes = &buffer[..length];
        if bytes.windows(PREFIX.len()).any(|it| it == PREFIX.as_bytes()) {
            let (hold, released) = channel();
            let _ = requests.send(hold);
            let _ = released.recv();
        }

        if server.write_all(bytes).is_err() {
            return;
        }
    }
}

#[test]
fn it_opens_no_further_watchers_and_revokes_its_lease() {
    let member = Member::each().next().expect("MetaStore");
    let address = member.server.address;
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");

    let line = format!("bench kubernetes --clients=1 --time=1h --prefix={PREFIX}");
    let mut command = member.command(&line);
    command.env("ETCDCTL_ENDPOINTS", listener.local_addr().expect("an address").to_string());
    let mut bench = Running::start(&mut command, Follow::Stdout).expect("it starts");

    let (sender, requests) = channel();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let sender = sender.clone();
            std::thread::spawn(move || relay(client, address, &sender));
        }
    });

    let next_request = || requests.recv_timeout(PATIENCE).expect("a request");
    (1..INTERRUPTED_REQUEST).for_each(|_| drop(next_request()));
    let held = next_request();
    assert!(member.run("lease list").starts_with("found 1 leases"));

    let process = Pid::from_raw(bench.id().cast_signed()).expect("it is not 0");
    kill_process(process, Signal::INT).expect("it runs");
    drop(held);

    let (counter, later_requests) = channel();
    std::thread::spawn(move || requests.iter().try_for_each(|_| counter.send(())));
    assert_eq!(bench.wait().and_then(|status| status.code()), Some(5));

    let count = INTERRUPTED_REQUEST + later_requests.try_iter().count();
    assert!(count < WATCHERS, "{count} requests");
    assert_eq!(member.run("lease list"), "found 0 leases\n");
}
