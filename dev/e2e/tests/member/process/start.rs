//! Starts of the process: output, configuration, environment.

use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use e2e::shell;
use testkit::Member;
use testkit::finished::run;
use testkit::http1;
use testkit::ports::free_ports;
use testkit::programs::bare;
use testkit::programs::metastore;
use testkit::{Follow, PATIENCE, READY, Running};

use crate::process::member::{as_etcd, await_ready, command};

#[test]
fn help_and_version_exit_with_code_0() {
    let folder = tempfile::tempdir().expect("make a folder");
    let etcd = as_etcd(folder.path());
    for (program, argument, first) in [
        (metastore(), "--version", "metastore Version: "),
        (&etcd, "--version", "etcd Version: 3.7.5"),
        (metastore(), "--help", "Member:"),
        (&etcd, "-h", "Member:"),
    ] {
        let finished = run(bare(program, folder.path()).arg(argument), b"").expect("it runs");
        let text = String::from_utf8(finished.stdout).expect("text");
        let start: String = text.trim_start().chars().take(60).collect();
        assert!(start.starts_with(first), "{argument}: {start}");
        assert_eq!(finished.code, Some(0), "{argument}");
    }
}

#[test]
fn started_as_etcd_the_version_has_the_lines_of_etcd() {
    let folder = tempfile::tempdir().expect("make a folder");
    let etcd = as_etcd(folder.path());
    let finished = run(bare(&etcd, folder.path()).arg("--version"), b"").expect("it runs");
    let text = String::from_utf8(finished.stdout).expect("text");
    let labels: Vec<&str> =
        text.lines().map(|line| line.split(": ").next().expect("a label")).collect();
    assert_eq!(labels, ["etcd Version", "Git SHA", "Go Version", "Go OS/Arch"]);
    assert!(finished.stderr.is_empty());

    let commit = text.lines().find_map(|line| line.strip_prefix("Git SHA: ")).expect("a commit");
    let checkout = testkit::programs::checkout();
    match option_env!("METASTORE_GIT_SHA").filter(|given| !given.is_empty()) {
        Some(given) => assert_eq!(commit, given),
        // `HEAD` may have moved since the build.
        None if checkout.join(".git").exists() => {
            shell(checkout, &format!("git cat-file -e '{commit}^{{commit}}'"));
        }
        None => assert_eq!(commit, "not recorded"),
    }
}

/// The C++ library does so with glibc 2.44.
#[test]
fn the_program_starts_if_a_library_calls_free_before_the_first_allocation() {
    let folder = tempfile::tempdir().expect("create a directory");
    let source = "void free(void *); __attribute__((constructor)) void early(void) { free(0); }";
    std::fs::write(folder.path().join("early.c"), source).expect("write a file");
    shell(folder.path(), "cc -shared -fPIC -fno-builtin -Wl,-z,initfirst -o early.so early.c");

    let mut program = bare(metastore(), folder.path());
    program.arg("--version").env("LD_PRELOAD", folder.path().join("early.so"));
    let finished = run(&mut program, b"").expect("it runs");

    assert_eq!(finished.code, Some(0));
    assert_eq!(String::from_utf8_lossy(&finished.stderr), "", "the library is loaded");
}

#[test]
fn started_as_etcd_the_log_is_json_with_the_keys_of_etcd() {
    let folder = tempfile::tempdir().expect("make a folder");
    let etcd = as_etcd(folder.path());
    let [client, peer] = free_ports();
    let plain = command(folder.path(), client, peer);
    let mut command = bare(&etcd, folder.path());
    let (mut running, log) = await_ready(command.args(plain.get_args())).expect("it starts");
    for line in &log {
        let line: serde_json::Value = serde_json::from_str(line).expect("JSON");
        for key in ["level", "ts", "caller", "msg"] {
            assert!(line[key].is_string(), "{key} in {line}");
        }
    }
    let ready: serde_json::Value =
        serde_json::from_str(log.last().expect("the line it waits for")).expect("JSON");
    assert_eq!(ready["msg"], "ready to serve client requests");
    assert_eq!(ready["level"], "info");
    assert_eq!(running.terminate().expect("it ends").code(), Some(0));
}

#[test]
fn variables_configure_it_and_unknown_ones_are_logged() {
    let folder = tempfile::tempdir().expect("make a folder");
    let [client, peer] = free_ports();
    let client_url = format!("http://127.0.0.1:{client}");
    let peer_url = format!("http://127.0.0.1:{peer}");
    let mut command = bare(metastore(), folder.path());
    command
        .env("ETCD_NAME", "from-the-environment")
        .env("ETCD_LISTEN_CLIENT_URLS", &client_url)
        .env("ETCD_ADVERTISE_CLIENT_URLS", &client_url)
        .env("ETCD_LISTEN_PEER_URLS", &peer_url)
        .env("ETCD_INITIAL_ADVERTISE_PEER_URLS", &peer_url)
        .env("ETCD_INITIAL_CLUSTER", format!("from-the-environment={peer_url}"))
        .env("ETCD_UNSUPPORTED_ARCH", "arm64")
        .env("ETCD_ROOT_PASSWORD", "secret");
    let (mut running, log) = await_ready(&mut command).expect("it starts");
    assert!(log.iter().any(|line| line.contains("ETCD_ROOT_PASSWORD")), "{log:?}");
    assert!(!log.iter().any(|line| line.contains("secret")), "{log:?}");
    assert!(folder.path().join("from-the-environment.etcd").is_dir(), "the data directory");
    assert_eq!(http1::get(client, "/health").0, 200);
    assert_eq!(running.terminate().expect("it ends").code(), Some(0));
}

#[test]
fn a_file_configures_it() {
    let folder = tempfile::tempdir().expect("make a folder");
    let [client, peer] = free_ports();
    let file = format!(
        "name: filed\ndata-dir: here\nlisten-client-urls: http://127.0.0.1:{client}\n\
         advertise-client-urls: http://127.0.0.1:{client}\n\
         listen-peer-urls: http://127.0.0.1:{peer}\n\
         initial-advertise-peer-urls: http://127.0.0.1:{peer}\n\
         initial-cluster: filed=http://127.0.0.1:{peer}\n"
    );
    std::fs::write(folder.path().join("config.yaml"), file).expect("write the file");
    let mut command = bare(metastore(), folder.path());
    let (mut running, log) =
        await_ready(command.args(["--config-file", "config.yaml"])).expect("it starts");
    assert!(log.last().expect("ready").contains("filed"));
    assert!(folder.path().join("here").is_dir());
    assert_eq!(http1::get(client, "/health").0, 200);
    assert_eq!(running.terminate().expect("it ends").code(), Some(0));
}

#[test]
fn the_last_of_several_equal_flags_counts() {
    let flags = ["--snapshot-count=5", "--unsafe-no-fsync", "--strict-reconfig-check=false"];
    let again = ["-snapshot-count", "7", "--quota-backend-bytes=1", "--quota-backend-bytes=0"];
    let mut member = Member::start(&[&flags[..], &again[..]].concat());
    assert_eq!(http1::get(member.client_port, "/health").0, 200);
    member.stop();
}

#[test]
fn other_users_cannot_read_the_data_directory() {
    let mut member = Member::start(&[]);
    let mode = std::fs::metadata(member.data_dir()).expect("it is there").permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
    member.stop();
}

#[test]
fn it_runs_on_a_terminal() {
    use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
    use std::io::{BufRead, BufReader};
    use std::process::Stdio;

    let folder = tempfile::tempdir().expect("make a folder");
    let terminal = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).expect("a terminal");
    grantpt(&terminal).expect("ours");
    unlockpt(&terminal).expect("ours");
    let name = ptsname(&terminal, Vec::new()).expect("it has a name");
    let side = || {
        let name = name.to_str().expect("a path");
        let file = std::fs::OpenOptions::new().read(true).write(true).open(name);
        Stdio::from(file.expect("open our side"))
    };
    let [client, peer] = free_ports();
    let mut command = command(folder.path(), client, peer);
    command.stdin(side()).stdout(side()).stderr(side());
    let mut child = command.spawn().expect("it starts");
    drop(command);
    // If the member fails to start, the process ends and the lines with it.
    let lines = BufReader::new(std::fs::File::from(terminal)).lines();
    let ready = lines.map_while(Result::ok).find(|line| line.contains(READY));
    assert!(ready.is_some(), "it serves");
    assert_eq!(http1::get(client, "/health").0, 200);
    child.kill().expect("it runs");
    child.wait().expect("it is ours");
}

#[test]
fn a_single_member_is_ready_before_its_first_election_timeout() {
    const ELECTION_TIMEOUT: Duration = Duration::from_secs(50);
    let folder = tempfile::tempdir().expect("make a folder");
    let [client, peer] = free_ports();
    let mut command = command(folder.path(), client, peer);
    command.arg(format!("--election-timeout={}", ELECTION_TIMEOUT.as_millis()));
    Running::serve(&mut command, ELECTION_TIMEOUT * 4 / 5).expect("it elects itself at once");
}

#[test]
fn it_keeps_running_when_its_log_is_not_read() {
    let folder = tempfile::tempdir().expect("make a folder");
    let [client, peer] = free_ports();
    let mut command = command(folder.path(), client, peer);
    // Stderr is closed after one line: writing the log fails with a broken pipe.
    let (running, log) = await_ready(&mut command).expect("it starts");
    assert!(!log.is_empty());
    drop(running);
    let mut shell = bare(std::path::Path::new("bash"), folder.path());
    let words: Vec<String> = std::iter::once(metastore().display().to_string())
        .chain(command.get_args().map(|word| word.to_string_lossy().into_owned()))
        .collect();
    let script = format!("exec {} --log-level debug 2> >(head -n 1 >&2)", words.join(" "));
    let mut running = Running::start(shell.args(["-c", &script]), Follow::Stderr).expect("bash");
    let deadline = Instant::now() + PATIENCE;
    running.next_line(deadline).expect("the one line that is read");
    while std::net::TcpStream::connect(("127.0.0.1", client)).is_err() {
        assert!(Instant::now() < deadline, "it does not listen");
        std::thread::yield_now();
    }
    assert_eq!(http1::get(client, "/health").0, 200);
    running.kill();
}
