//! The line of progress on a pseudo-terminal. A slow connection makes every command a long one.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::thread;
use std::time::Duration;

use compat::process::End;
use testkit::finished::run;
use testkit::programs::{metastore, metastorectl};

use crate::ctl::member::Member;

/// Longer than the time between two drawings.
const DELAY: Duration = Duration::from_millis(400);
/// On a loaded machine, a command may end before its thread has drawn.
const ATTEMPTS_MAX: usize = 5;

const ERASE_LINE: &str = "\r\x1b[2K";

#[test]
fn long_commands_show_a_line_that_leaves_no_trace() {
    let member = Member::each().next().expect("a member of MetaStore");
    let folder = member.server.folder().display();
    for line in ["put a/1 x", &format!("snapshot save {folder}/saved"), "del a/1", "put b y"] {
        member.run(line);
    }
    std::fs::write(format!("{folder}/lines"), member.run("export")).expect("write a file");

    let slow = slow_relay(member.server.address);
    let check = |line: &str, step: &str| {
        let ctl = metastorectl().display();
        compare(
            &member,
            &format!("{ctl} --endpoints={slow} {line}"),
            step,
            &format!("{ctl} {line}"),
        );
    };
    for (line, step) in [
        ("du", "read"),
        ("changes c", "read"),
        ("export", "read"),
        ("export > exported; cat exported", "read"),
        ("import --dry-run < lines", "compare"),
        // An error, and two questions.
        ("undo 99", "read"),
        ("undo 3", "read"),
        ("restore a/ --prefix --from saved", "read"),
    ] {
        check(line, step);
    }

    check("import < lines", "write");
    member.run("keyspace create shop");
    check("keyspace restore shop saved --yes --bump-revision 0", "write");
}

#[test]
fn pipes_and_dumb_terminals_get_no_line() {
    let member = Member::each().next().expect("a member of MetaStore");
    member.run("put fruit apple");

    let slow = slow_relay(member.server.address);
    let ctl = format!("{} --endpoints={slow}", metastorectl().display());
    for line in ["CTL du 2>&1 | cat", "CTL export | cat", "TERM=dumb CTL export"] {
        let text = on_terminal(&member, &line.replace("CTL", &ctl));
        assert!(text.contains("fruit") && !text.contains('\x1b'), "{line}: {text:?}");
    }
}

#[test]
fn the_line_of_an_offline_check_waits_for_the_command_that_prints_the_key() {
    let mut member = Member::each().next().expect("a member of MetaStore");
    member.server.stop(End::Killed).expect("it stops");
    let script = "printf Passphrase: > /dev/tty; sleep 1; echo > /dev/tty; exit 1";
    std::fs::write(member.server.folder().join("key"), script).expect("write a file");

    let program = metastore().display();
    let line = format!("{program} check --data-dir=data --encryption-key-command='sh key'");
    assert!(compare(&member, &line, "open", &line).starts_with("Passphrase:\r\nError: "));
}

/// `line` must show the `step`, and leave the screen that `plain` leaves without any progress.
fn compare(member: &Member, line: &str, step: &str, plain: &str) -> String {
    let mut attempts = (0..ATTEMPTS_MAX).map(|_| on_terminal(member, line));
    let shows_step = |text: &String| {
        let mut erased = text.rsplit(ERASE_LINE).skip(1);
        erased.any(|line| line.contains(&format!("{step}: ")))
    };
    let text = attempts.find(shows_step);
    let text = text.unwrap_or_else(|| panic!("{line} shows no step {step}"));

    let rows = text.split_inclusive('\n');
    let screen: String = rows.filter_map(|row| row.rsplit(ERASE_LINE).next()).collect();
    let expected = on_terminal(member, &format!("TERM=dumb {plain}"));
    let without_port = |text: &str| match text.split_once("127.0.0.1:") {
        Some((before, after)) => [before, after.trim_start_matches(char::is_numeric)].concat(),
        None => text.to_owned(),
    };
    assert_eq!(without_port(&screen), without_port(&expected), "{line}");
    screen
}

/// Runs a line of the shell. A question gets no answer, which means no.
fn on_terminal(member: &Member, line: &str) -> String {
    let mut command = Command::new("script");
    command.args(["--echo=never", "-qec", line, "/dev/null"]).current_dir(member.server.folder());
    command.env("TERM", "xterm").env("NO_COLOR", "1").env("SHELL", "/bin/sh");
    command.env("ETCDCTL_ENDPOINTS", member.server.address.to_string());
    command.env("ETCDCTL_DIAL_TIMEOUT", "30s").env("ETCDCTL_COMMAND_TIMEOUT", "30s");

    let finished = run(&mut command, b"").expect("script is installed");
    String::from_utf8_lossy(&finished.stdout).into_owned()
}

/// An address at which the member responds late.
fn slow_relay(member: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound");

    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(member) else { return };
            forward(&client, &server, Duration::ZERO);
            forward(&server, &client, DELAY);
        }
    });
    address
}

fn forward(from: &TcpStream, to: &TcpStream, delay: Duration) {
    let [mut from, mut to] = [from, to].map(|it| it.try_clone().expect("a descriptor"));
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            thread::sleep(delay);
            to.write_all(&buffer[..count])?;
        }
        to.shutdown(Shutdown::Write)
    });
}
