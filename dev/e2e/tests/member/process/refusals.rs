//! Starts that fail: exit code and message.

use std::net::TcpListener;
use std::path::{Path, PathBuf};

use testkit::Member;
use testkit::finished::{Finished, run};
use testkit::ports::free_ports;
use testkit::programs::bare;
use testkit::programs::metastore;

use crate::process::member::command;

fn refused(arguments: &[&str]) -> (Option<i32>, String) {
    let folder = tempfile::tempdir().expect("make a folder");
    let finished = run(bare(metastore(), folder.path()).args(arguments), b"").expect("it runs");
    let left: Vec<_> = std::fs::read_dir(folder.path()).expect("ours").collect();
    assert!(left.is_empty(), "{arguments:?} leaves {left:?}");
    (finished.code, said(&finished))
}

fn said(finished: &Finished) -> String {
    String::from_utf8_lossy(&finished.stderr).into_owned()
}

#[test]
fn an_invalid_command_line_exits_with_code_2_and_the_usage() {
    for arguments in [
        &["--nonsense"][..],
        &["--heartbeat-interval", "soon"],
        &["--snapshot-count"],
        &["--listen-client-urls", "ftp://127.0.0.1:1"],
    ] {
        let (code, text) = refused(arguments);
        assert_eq!(code, Some(2), "{arguments:?}: {text}");
        assert!(text.contains("Usage:"), "{arguments:?}: {text}");
    }
}

#[test]
fn invalid_settings_exit_with_code_1_and_the_reason() {
    for (arguments, reason) in [
        (
            &["--listen-client-urls", "http://example.com:2379"][..],
            "expected IP in URL for binding",
        ),
        (
            &[
                "--initial-cluster=other=http://127.0.0.1:2380",
                // This error is found after the ports have been bound.
                "--listen-client-urls=http://127.0.0.1:0",
                "--advertise-client-urls=http://127.0.0.1:0",
                "--listen-peer-urls=http://127.0.0.1:0",
            ],
            "in the initial cluster",
        ),
        (
            &[
                "--cert-file=x",
                "--listen-client-urls=https://127.0.0.1:0",
                "--advertise-client-urls=https://127.0.0.1:0",
            ],
            "KeyFile and CertFile must both be present",
        ),
        (&["--auth-token", "jwt"], "--auth-token"),
        (&["--auth-token", "jwt,sign-method=RS256,priv-key=absent.pem"], "absent.pem"),
        (&["--config-file", "absent.yaml"], "absent.yaml"),
        (&["word"], "is not a valid flag"),
    ] {
        let (code, text) = refused(arguments);
        assert_eq!(code, Some(1), "{arguments:?}: {text}");
        assert!(text.contains(reason), "{arguments:?}: {text}");
    }
}

#[test]
fn the_error_names_the_address_in_use() {
    let folder = tempfile::tempdir().expect("make a folder");
    let taken = TcpListener::bind("127.0.0.1:0").expect("bind");
    let port = taken.local_addr().expect("bound").port();
    let [free, _] = free_ports();
    for (client, peer) in [(port, free), (free, port)] {
        let finished = run(&mut command(folder.path(), client, peer), b"").expect("it runs");
        let text = said(&finished);
        assert_eq!(finished.code, Some(1), "{text}");
        assert!(text.contains(&format!("127.0.0.1:{port}")), "{text}");
        assert!(text.to_lowercase().contains("address already in use"), "{text}");
        assert!(!folder.path().join("data").exists(), "no data directory is created");
    }
}

#[test]
fn a_second_process_with_the_same_data_directory_is_refused() {
    let mut member = Member::start(&[]);
    let [client, peer] = free_ports();
    let finished = run(&mut command(member.folder(), client, peer), b"").expect("it runs");
    let text = said(&finished);
    assert_eq!(finished.code, Some(1), "{text}");
    assert!(text.contains("data"), "the directory is named: {text}");
    assert!(text.contains("another process") || text.contains("in use"), "{text}");
    assert_eq!(testkit::http1::get(member.client_port, "/health").0, 200);
    member.stop();
}

#[test]
fn a_second_process_leaves_the_unix_socket_of_the_first_alone() {
    let member = Member::start(&["--listen-client-urls", "unix://client.sock:0"]);
    let socket = member.folder().join("client.sock:0");
    std::os::unix::net::UnixStream::connect(&socket).expect("the first listens");
    let [client, peer] = free_ports();
    let mut second = command(member.folder(), client, peer);
    second.args(["--listen-client-urls", "unix://client.sock:0"]);
    let finished = run(&mut second, b"").expect("it runs");
    assert_eq!(finished.code, Some(1), "{}", said(&finished));
    std::os::unix::net::UnixStream::connect(&socket).expect("the first still listens");
}

#[test]
fn the_error_names_a_data_directory_that_cannot_be_created() {
    let folder = tempfile::tempdir().expect("make a folder");
    std::fs::write(folder.path().join("data"), "a file").expect("write");
    let [client, peer] = free_ports();
    let finished = run(&mut command(folder.path(), client, peer), b"").expect("it runs");
    let text = said(&finished);
    assert_eq!(finished.code, Some(1), "{text}");
    assert!(text.contains("data"), "{text}");
    assert!(!text.contains("panicked"), "{text}");
}

#[test]
fn a_directory_of_another_program_is_not_changed() {
    let folder = tempfile::tempdir().expect("make a folder");
    let data = folder.path().join("data");
    std::fs::create_dir_all(data.join("member/snap")).expect("make folders");
    std::fs::write(data.join("member/snap/db"), "not ours").expect("write");
    let [client, peer] = free_ports();
    let finished = run(&mut command(folder.path(), client, peer), b"").expect("it runs");
    let text = said(&finished);
    assert_eq!(finished.code, Some(1), "{text}");
    assert!(text.contains("data"), "{text}");
    assert_eq!(std::fs::read(data.join("member/snap/db")).expect("there"), b"not ours");
}

#[test]
fn the_error_names_file_and_offset_of_a_damaged_log_record() {
    let mut member = Member::start(&[]);
    member.stop();
    let log = Path::new("data").join(testkit::files::LOG);
    let files = std::fs::read_dir(member.folder().join(&log))
        .expect("the log")
        .map(|file| file.expect("a file").path());
    let segment = |path: &PathBuf| path.extension().is_some_and(|kind| kind == "wal");
    let first = &files.filter(segment).min().expect("a segment");
    // In the first batch after the header. The clean stop has recorded that all of it was synced.
    flip(first, 64 + 30);
    let mut again = command(member.folder(), member.client_port, member.peer_port);
    let finished = run(&mut again, b"").expect("it runs");
    let text = said(&finished);
    assert_eq!(finished.code, Some(1), "{text}");
    assert!(text.contains(&log.display().to_string()), "the folder: {text}");
    assert!(text.contains("segment 2 at byte 64"), "the offset: {text}");
    assert!(!text.contains("panicked"), "{text}");
}

fn flip(file: &Path, offset: usize) {
    let mut bytes = std::fs::read(file).expect("read");
    bytes[offset] ^= 1;
    std::fs::write(file, bytes).expect("write");
}
