//! SIGTERM and SIGINT for process 1 of a container, which gets only the signals that it has a handler for.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;

use rustix::fs::{CWD, Mode, mkfifoat};
use rustix::process::{Pid, Signal, kill_process};
use testkit::programs::{bare, metastore, metastorectl, skipped};
use testkit::{Follow, PATIENCE, Running, Setup, http1};

const SIGNALS: [(Signal, i32); 2] = [(Signal::TERM, 143), (Signal::INT, 130)];

#[test]
fn signals_end_a_startup_that_hangs() {
    let Some(()) = require_namespaces() else { return };
    for flag in ["--config-file=pipe", "--encryption-key-command=cat pipe"] {
        for (signal, code) in SIGNALS {
            let directory = tempfile::tempdir().expect("make a directory");
            let pipe = directory.path().join("pipe");
            mkfifoat(CWD, &pipe, Mode::RWXU).expect("make a pipe");
            let mut command = as_process_1(metastore(), directory.path());
            let member = Running::start(command.arg(flag), Follow::Stderr).expect("it starts");
            let (sender, opened) = mpsc::channel();
            std::thread::spawn(move || sender.send(File::create(pipe).expect("open the pipe")));
            let _writer = opened.recv_timeout(PATIENCE).expect("the member reads the pipe");
            assert_eq!(stop(member, signal), Some(code), "{flag}");
        }
    }
}

#[test]
fn signals_end_commands_and_those_that_catch_them_still_clean_up() {
    let Some(()) = require_namespaces() else { return };
    let member = Setup::new().start();
    let put = http1::send(member.client_port, "POST /v3/kv/put", "", r#"{"key":"a2V5"}"#);
    assert_eq!(put.0, 200);
    for (signal, code) in SIGNALS {
        for (program, line, code) in [
            (metastorectl(), "watch --rev=1 key", code),
            (metastore(), "ctl watch --rev=1 key", code),
            // The second round gets the lock only if the first has released it.
            (metastorectl(), "lock --ttl=3600 key", 0),
        ] {
            let mut command = as_process_1(program, member.folder());
            command.args(line.split(' ')).env("ETCDCTL_ENDPOINTS", member.client_url());
            let running = Running::start(&mut command, Follow::Stdout).expect("it starts");
            running.wait_for_line("key");
            assert_eq!(stop(running, signal), Some(code), "{line}");
        }
    }
}

fn require_namespaces() -> Option<()> {
    match as_process_1(Path::new("true"), Path::new("/")).output() {
        Ok(output) if output.status.success() => Some(()),
        output => skipped(&format!("unshare cannot make a PID namespace: {output:?}")),
    }
}

fn as_process_1(program: &Path, directory: &Path) -> Command {
    let mut unshare = bare(Path::new("unshare"), directory);
    unshare.args(["--pid", "--fork", "--kill-child"]).arg(program);
    unshare
}

/// Signals the child of `unshare`, and returns its exit code.
fn stop(mut unshare: Running, signal: Signal) -> Option<i32> {
    let child = Command::new("pgrep").arg(format!("-P{}", unshare.id())).output().expect("pgrep");
    let child = String::from_utf8_lossy(&child.stdout).trim().parse().ok().and_then(Pid::from_raw);
    kill_process(child.expect("one child"), signal).expect("it runs");
    unshare.wait()?.code()
}
