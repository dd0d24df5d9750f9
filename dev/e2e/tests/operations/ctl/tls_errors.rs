//! An error of TLS ends a command at once, unless an endpoint may still work.
//!
//! The timeout of all commands is an hour.

use std::path::Path;
use std::process::Command;

use testkit::finished::run;
use testkit::programs::{bare, metastorectl};
use testkit::{Authority, Follow, Member, Running, Setup};

const RIGHT: &str = "--cacert=ca.pem --cert=client.pem --key=client.key";

fn write_certificates(folder: &Path) {
    let ca = Authority::new(folder, "ca");
    ca.sign("server");
    ca.sign("client");
    ca.sign_expired("expired");
    ca.sign_with_serial("revoked", 7);
    ca.revoke("list", &[7]);
    ca.sign_for("elsewhere", &["db.example"], |_| {});
    Authority::new(folder, "other-ca").sign("stranger");
}

/// A member with this certificate, which is not started yet.
fn member(folder: &Path, name: &str) -> Member {
    let flags = [
        format!("--cert-file={name}.pem"),
        format!("--key-file={name}.key"),
        "--trusted-ca-file=ca.pem".to_owned(),
        "--client-crl-file=list.crl".to_owned(),
        "--client-cert-auth".to_owned(),
    ];
    Setup::new().folder(folder).data_dir(name).client_tls().flags(flags).build()
}

fn command(folder: &Path, endpoints: &str, line: &str) -> Command {
    let mut command = bare(metastorectl(), folder);
    command.args(line.split_whitespace()).args(["--command-timeout=1h", "--endpoints", endpoints]);
    command
}

fn assert_fails(folder: &Path, endpoints: &str, line: &str, hint: &str) {
    let finished = run(&mut command(folder, endpoints, line), b"").expect("it starts");
    let error = String::from_utf8_lossy(&finished.stderr);
    assert!(
        finished.code == Some(1) && error.contains(hint),
        "{line}: {:?} {error}",
        finished.code
    );
}

#[test]
fn a_command_fails_at_once_if_no_endpoint_can_work() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    write_certificates(folder);
    let mut members = ["server", "elsewhere"].map(|name| member(folder, name));
    members.iter_mut().for_each(Member::serve);
    let [url, elsewhere] = members.each_ref().map(Member::client_url);

    for (options, hint) in [
        ("--cacert=other-ca.pem", "UnknownIssuer"),
        ("--cacert=ca.pem", "add `--cert` and `--key`"),
        ("--cacert=ca.pem --cert=stranger.pem --key=stranger.key", "Check `--cert` and `--key`"),
        ("--cacert=ca.pem --cert=revoked.pem --key=revoked.key", "Check `--cert` and `--key`"),
        ("--cacert=ca.pem --cert=expired.pem --key=expired.key", "`--cert` has expired"),
    ] {
        for line in [
            "put a 1",
            "get a --user=ada:secret",
            "get a --keyspace=shop",
            "watch a",
            "endpoint health",
            "endpoint status",
            "member ok-to-stop m0",
            "region switch west",
            "defrag",
            "top",
        ] {
            assert_fails(folder, &url, &format!("{line} {options}"), hint);
        }
    }

    assert_fails(folder, &elsewhere, &format!("get a {RIGHT}"), "not valid for name");
    assert_fails(folder, &format!("{url},{elsewhere}"), "get a --cacert=ca.pem", "TLS has failed");
    assert_fails(folder, &members[0].client.to_string(), "get a", "the member expects TLS");

    let plain = Member::start(&[]);
    assert_fails(folder, &format!("https://{}", plain.client), &format!("get a {RIGHT}"), "no TLS");
}

#[test]
fn a_command_waits_for_a_member_that_is_down_although_another_is_rejected() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    write_certificates(folder);
    let mut good = member(folder, "server");
    let mut bad = member(folder, "elsewhere");
    bad.serve();

    let endpoints = format!("{},{}", bad.client_url(), good.client_url());
    let mut put = command(folder, &endpoints, &format!("put a 1 {RIGHT}"));
    let put = Running::start(&mut put, Follow::Stdout).expect("it starts");
    bad.wait_for_line("rejected connection");

    good.serve();
    put.wait_for_line("OK");
}
