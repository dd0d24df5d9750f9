//! A member whose listeners speak TLS.

mod open_connections;

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;

use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::{MemberAddRequest, RangeRequest};
use testkit::authority::write_self_signed;
use testkit::client::put;
use testkit::finished::run;
use testkit::programs::{bare, metastore};
use testkit::{Authority, Member, PATIENCE, Setup};

use crate::process::dialer::Dialer;

/// A member with `https://` URLs and these flags. Paths are relative to `folder`.
fn start(folder: &Path, flags: &[&str]) -> Member {
    Setup::new().folder(folder).client_tls().peer_tls().flags(flags).start()
}

#[tokio::test]
async fn clients_show_their_certificates() {
    let folder = tempfile::tempdir().expect("make a folder");
    for file in ["server.pem", "client.pem", "stranger.pem"] {
        write_self_signed(folder.path(), &[file]);
    }
    let mut member = start(
        folder.path(),
        &[
            "--cert-file=server.pem",
            "--key-file=server.key",
            "--client-cert-auth",
            "--trusted-ca-file=client.pem",
            "--peer-auto-tls",
        ],
    );
    // A handshake that does not end holds up nobody.
    let mut stuck = TcpStream::connect(member.client).expect("the member listens");
    stuck.write_all(&[0x16]).expect("sent");

    let client = Dialer::new(folder.path(), "server.pem", Some("client"));
    let mut kv_client = client.kv(&member.client_url()).await;
    kv_client.put(put("a", &"large ".repeat(100_000))).await.expect("put");
    let range = RangeRequest { key: "a".into(), ..RangeRequest::default() };
    let read = kv_client.range(range).await.expect("range").into_inner();
    assert_eq!(read.kvs.len(), 1);
    assert_eq!(client.version(&member.client_url()).await.expect("served"), 200);
    let in_json = client.status(&member.client_url(), "POST /v3/maintenance/status", "").await;
    assert_eq!(in_json.expect("served"), 200);

    for own in [None, Some("stranger")] {
        let refused = Dialer::new(folder.path(), "server.pem", own);
        refused.version(&member.client_url()).await.expect_err("the certificate is not trusted");
    }
    let deceived = Dialer::new(folder.path(), "stranger.pem", Some("client"));
    deceived.version(&member.client_url()).await.expect_err("the server is not trusted");
    member.stop();
}

/// Handshakes that stop half way.
const STALLED_COUNT: usize = 100;

/// Sends the first message of a handshake, and waits for the answer.
fn begin_handshake(dialer: &Dialer, member: &Member) -> TcpStream {
    let config = dialer.0.clone();
    let name = "localhost".try_into().expect("a name");
    let mut client = rustls::ClientConnection::new(config, name).expect("a client");
    let mut socket = TcpStream::connect(member.client).expect("the member listens");
    client.write_tls(&mut socket).expect("sent");
    socket.set_read_timeout(Some(PATIENCE)).expect("set");
    socket.peek(&mut [0]).expect("the member answers");
    socket
}

#[tokio::test]
async fn ghsa_6vch_q96h_7gc3_a_handshake_that_stops_half_way_ends_in_time_and_holds_up_nobody() {
    let folder = tempfile::tempdir().expect("make a folder");
    Authority::new(folder.path(), "ca").sign("server");
    let flags = ["--cert-file=server.pem", "--key-file=server.key", "--peer-auto-tls"];
    let member = start(folder.path(), &flags);
    let client = Dialer::new(folder.path(), "ca.pem", None);
    let stalled: Vec<TcpStream> =
        (0..STALLED_COUNT).map(|_| begin_handshake(&client, &member)).collect();
    let url = member.client_url();
    let served = client.version(&url);
    let served = tokio::time::timeout(PATIENCE, served).await.expect("others are served");
    assert_eq!(served.expect("served"), 200);
    for mut socket in stalled {
        // The answer of the member, and then the end.
        let mut answer = Vec::new();
        socket.read_to_end(&mut answer).expect("the member closes it");
        assert!(!answer.is_empty(), "it has not begun the handshake");
    }
    member.process().lines_until("rejected connection on client endpoint");
}

#[tokio::test]
async fn a_member_starts_on_a_system_without_cas_and_trusts_nobody() {
    let folder = tempfile::tempdir().expect("make a folder");
    write_self_signed(folder.path(), &["own.pem"]);
    let flags = ["--peer-cert-file=own.pem", "--peer-key-file=own.key", "--peer-client-cert-auth"];
    let setup = Setup::new().folder(folder.path()).peer_tls().flags(flags);
    let member = setup.envs([("SSL_CERT_FILE", "/dev/null"), ("SSL_CERT_DIR", "missing")]).start();
    assert!(member.log().contains("the system trusts none"), "{}", member.log());
    let other = Dialer::new(folder.path(), "own.pem", Some("own"));
    other.version(&member.peer_url()).await.expect_err("its certificate is rejected");
}

#[tokio::test]
async fn generated_certificates_are_kept_in_the_data_directory() {
    let folder = tempfile::tempdir().expect("make a folder");
    let mut member = start(folder.path(), &["--auto-tls", "--peer-auto-tls"]);
    let client = Dialer::new(folder.path(), "data/fixtures/client/cert.pem", None);
    assert_eq!(client.version(&member.client_url()).await.expect("served"), 200);
    let other_member = Dialer::new(folder.path(), "data/fixtures/peer/cert.pem", None);
    assert_eq!(other_member.version(&member.peer_url()).await.expect("served"), 200);
    // Members with generated certificates accept each other.
    Setup::new().peer_tls().flags(["--peer-auto-tls"]).start_cluster(2);
    member.stop();
}

#[tokio::test]
async fn new_files_are_used_without_a_restart() {
    let folder = tempfile::tempdir().expect("make a folder");
    let folder = folder.path();
    let authority = Authority::new(folder, "ca");
    authority.sign_expired("server");
    let flags = ["--cert-file=server.pem", "--key-file=server.key", "--peer-auto-tls"];
    let member = start(folder, &flags);
    let log = member.process().startup_log();
    let expired = log.iter().filter(|line| line.contains("a certificate has expired"));
    assert_eq!(expired.count(), 1, "{log:?}");
    let client = Dialer::new(folder, "ca.pem", None);
    client.version(&member.client_url()).await.expect_err("the certificate has expired");

    authority.sign("server");
    member.process().lines_until("new connections use the changed TLS files");
    assert_eq!(client.version(&member.client_url()).await.expect("served"), 200);

    std::fs::write(folder.join("server.key"), "not a key").expect("written");
    member.process().lines_until("the changed TLS files cannot be used");
    assert_eq!(client.version(&member.client_url()).await.expect("served"), 200);
    authority.sign("server");
    let between = member.process().lines_until("new connections use the changed TLS files");
    assert!(between.is_empty(), "the broken file is reported once: {between:?}");
}

#[tokio::test]
async fn a_revocation_applies_while_other_files_are_broken() {
    let folder = tempfile::tempdir().expect("make a folder");
    let folder = folder.path();
    let authority = Authority::new(folder, "ca");
    authority.sign("server");
    authority.sign_with_serial("revoked", 7);
    authority.revoke("list", &[8]);
    let flags = ["--client-crl-file=list.crl", "--peer-crl-file=list.crl"];
    let member = start(folder, &[&MUTUAL[..], &flags].concat());
    let [kept, revoked] = ["server", "revoked"].map(|own| Dialer::new(folder, "ca.pem", Some(own)));

    std::fs::write(folder.join("ca.pem"), "").expect("written");
    std::fs::remove_file(folder.join("server.key")).expect("removed");
    authority.revoke("list", &[7]);
    for _side in ["clients", "members"] {
        member.process().lines_until("new connections use the changed TLS files");
    }
    for url in [member.client_url(), member.peer_url()] {
        assert_eq!(kept.version(&url).await.expect("served"), 200);
        revoked.version(&url).await.expect_err("it is revoked");
    }
}

#[test]
fn a_certificate_is_reported_two_weeks_before_its_end() {
    for (days, is_reported) in [(13, true), (15, false)] {
        let folder = tempfile::tempdir().expect("make a folder");
        let end = time::OffsetDateTime::now_utc() + time::Duration::days(days);
        let authority = Authority::new(folder.path(), "ca");
        authority.sign_for("server", &["127.0.0.1"], |parameters| parameters.not_after = end);
        let flags = ["--cert-file=server.pem", "--key-file=server.key", "--peer-auto-tls"];
        let member = start(folder.path(), &flags);
        let log = member.process().startup_log();
        let reported = log.iter().any(|line| line.contains("a certificate expires soon"));
        assert_eq!(reported, is_reported, "{days} days: {log:?}");
        let mut check = bare(metastore(), folder.path());
        let checked = run(check.args(["config", "check"]).args(flags), b"").expect("it runs");
        let warnings = String::from_utf8_lossy(&checked.stderr);
        assert_eq!(warnings.contains("a certificate expires soon"), is_reported, "{warnings}");
        assert_eq!(checked.code, Some(0), "{warnings}");
    }
}

#[test]
fn an_expired_certificate_is_explained() {
    let folder = tempfile::tempdir().expect("make a folder");
    Authority::new(folder.path(), "ca").sign_expired("server");
    let flags = ["--cert-file=server.pem", "--key-file=server.key", "--peer-auto-tls"];
    let member = start(folder.path(), &flags);
    let endpoints = format!("--endpoints={}", member.client_url());
    let mut explained = String::new();
    // The first attempt may take long on a busy machine. A refused one is repeated until the time is over.
    for seconds in [1, 5, 30, 90] {
        let times = ["command", "dial"].map(|name| format!("--{name}-timeout={seconds}s"));
        let mut explain = bare(metastore(), folder.path());
        explain.args(["ctl", "explain", "--cacert=ca.pem", &endpoints]).args(times);
        explained.extend(String::from_utf8(run(&mut explain, b"").expect("it runs").stdout));
        if explained.contains("The certificate of the member has expired") {
            return;
        }
    }
    panic!("{explained}");
}

#[tokio::test]
async fn unix_sockets_have_tls_as_well() {
    let folder = tempfile::tempdir().expect("make a folder");
    Authority::new(folder.path(), "ca").sign("server");
    let url = format!("unixs://{}/http.sock", folder.path().display());
    let listen = format!("--listen-client-http-urls={url}");
    let flags = ["--cert-file=server.pem", "--key-file=server.key", "--peer-auto-tls", &listen];
    let _member = start(folder.path(), &flags);
    let client = Dialer::new(folder.path(), "ca.pem", None);
    assert_eq!(client.version(&url).await.expect("served"), 200);
}

/// Both kinds of listeners require certificates of `ca`.
const MUTUAL: [&str; 6] = [
    "--cert-file=server.pem",
    "--key-file=server.key",
    "--trusted-ca-file=ca.pem",
    "--peer-cert-file=server.pem",
    "--peer-key-file=server.key",
    "--peer-trusted-ca-file=ca.pem",
];

#[tokio::test]
async fn the_certificate_of_one_member_does_not_speak_for_another() {
    let folder = tempfile::tempdir().expect("make a folder");
    let authority = Authority::new(folder.path(), "ca");
    authority.sign("server");
    authority.sign_for("second", &["127.0.0.1", "127.0.0.2"], |_| {});
    let member = start(folder.path(), &MUTUAL);
    let dialer = |name| Dialer::new(folder.path(), "ca.pem", Some(name));
    let channel = dialer("server").channel(&member.client_url()).await;
    let add = MemberAddRequest { peer_ur_ls: vec!["https://127.0.0.2:1".into()], is_learner: true };
    let added =
        ClusterClient::new(channel.clone()).member_add(add).await.expect("added").into_inner();
    // The connections learn of a new member after its client.
    KvClient::new(channel).put(put("a", "1")).await.expect("put");
    let (header, from) = (added.header.expect("a header"), added.member.expect("a member").id);
    let (cluster, to) = (header.cluster_id, header.member_id);
    let headers = format!(
        "x-etcd-cluster-id: {cluster:x}\r\nx-metastore-to: {to:x}\r\nx-metastore-from: {from:x}\r\n"
    );
    for (name, expected) in [("second", 200), ("server", 403)] {
        let answer = dialer(name)
            .status(&member.peer_url(), "GET /metastore/peer/v1/hash/0/1", &headers)
            .await;
        assert_eq!(answer.expect("an answer"), expected);
    }
}

#[tokio::test]
async fn ghsa_3wh4_j44w_pg92_every_listener_refuses_a_revoked_certificate() {
    let folder = tempfile::tempdir().expect("make a folder");
    let authority = Authority::new(folder.path(), "ca");
    authority.sign("server");
    authority.sign_with_serial("revoked", 7);
    authority.revoke("list", &[7]);
    let [http, metrics] =
        ["http", "metrics"].map(|name| format!("unixs://{}/{name}.sock", folder.path().display()));
    let listen =
        [format!("--listen-client-http-urls={http}"), format!("--listen-metrics-urls={metrics}")];
    let flags = ["--client-crl-file=list.crl", "--peer-crl-file=list.crl", &listen[0], &listen[1]];
    let member = start(folder.path(), &[&MUTUAL[..], &flags].concat());
    for url in [&member.client_url(), &member.peer_url(), &http, &metrics] {
        for (name, is_served) in [("server", true), ("revoked", false)] {
            let answer = Dialer::new(folder.path(), "ca.pem", Some(name)).version(url).await;
            assert_eq!(answer.is_ok(), is_served, "{name} at {url}");
        }
    }
}
