//! The messages that systemd gets from a service with `Type=notify`.

use std::os::unix::net::UnixDatagram;

use testkit::PATIENCE;
use testkit::http1;
use testkit::ports::free_ports;

use crate::process::member::{await_ready, command};

#[test]
fn systemd_learns_that_the_member_serves_runs_and_stops() {
    let folder = tempfile::tempdir().expect("make a folder");
    let path = folder.path().join("notify");
    let socket = UnixDatagram::bind(&path).expect("make a socket");
    socket.set_read_timeout(Some(PATIENCE)).expect("a time that is not zero");
    let receive = || {
        let mut buffer = [0; 100];
        let length = socket.recv(&mut buffer).expect("a message");
        String::from_utf8_lossy(&buffer[..length]).trim_end().to_owned()
    };
    let [client, peer] = free_ports();
    let mut command = command(folder.path(), client, peer);
    command.env("NOTIFY_SOCKET", &path).env("WATCHDOG_USEC", "30000");
    let (mut running, _) = await_ready(&mut command).expect("it starts");
    let first = std::iter::repeat_with(receive).find(|message| !message.starts_with("EXTEND"));
    assert_eq!(first.as_deref(), Some("READY=1"));
    assert_eq!(http1::get(client, "/health").0, 200);
    assert_eq!([(), (), ()].map(|()| receive()), ["WATCHDOG=1"; 3]);
    running.request_stop().expect("it runs");
    let other = std::iter::repeat_with(receive).find(|message| message != "WATCHDOG=1");
    assert_eq!(other.as_deref(), Some("STOPPING=1"));
    assert_eq!(running.wait().expect("it ends in time").code(), Some(0));
}
