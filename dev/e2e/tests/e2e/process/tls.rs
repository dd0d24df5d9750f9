//! A member whose listeners speak TLS.

use std::io::{self, Read as _, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Instant;

use config::{Config, Url};
use hyper_util::rt::TokioIo;
use member::peer::dial::Dialer;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::{MemberAddRequest, RangeRequest};
use testkit::finished::run;
use testkit::ports::on_free_ports;
use testkit::programs::metastore;
use testkit::{PATIENCE, Running, ServeError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::transport::{Channel, Endpoint};

use crate::process::member::{await_ready, bare, put};
use testkit::Authority;

struct SecureMember {
    running: Running,
    /// The log up to the line that says that the member is ready.
    log: Vec<String>,
    client: Url,
    peer: Url,
}

/// A member with `https://` URLs and these flags. Paths are relative to `folder`.
fn start(folder: &Path, flags: &[&str]) -> SecureMember {
    let started = on_free_ports(|[client_port, peer_port]| {
        let client = format!("https://127.0.0.1:{client_port}");
        let peer = format!("https://127.0.0.1:{peer_port}");
        let mut command = bare(metastore(), folder);
        command
            .args(["--data-dir", "data"])
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", &format!("default={peer}")])
            .args(flags);
        let (running, log) = await_ready(&mut command)?;
        let url = |text: &str| Url::parse(text).expect("a URL");
        Ok(SecureMember { running, log, client: url(&client), peer: url(&peer) })
    });
    started.unwrap_or_else(|error: ServeError| panic!("{error}"))
}

/// Writes a certificate that is its own authority, and its key.
pub(crate) fn write_certificate(folder: &Path, name: &str) {
    let hosts = vec!["127.0.0.1".to_owned()];
    let created = rcgen::generate_simple_self_signed(hosts).expect("a certificate");
    std::fs::write(folder.join(format!("{name}.pem")), created.cert.pem()).expect("written");
    let key = created.signing_key.serialize_pem();
    std::fs::write(folder.join(format!("{name}.key")), key).expect("written");
}

/// Connects as another member would that has these files.
pub(crate) fn dialer(folder: &Path, trusted: &str, own: Option<&str>) -> Dialer {
    let flag = |name: &str, file: &str| format!("--peer-{name}={}", folder.join(file).display());
    let mut flags = vec![flag("trusted-ca-file", trusted)];
    if let Some(own) = own {
        flags.push(flag("cert-file", &format!("{own}.pem")));
        flags.push(flag("key-file", &format!("{own}.key")));
    }
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    Dialer::new(&Config::from_flags(&flags).expect("good flags").config).expect("good files")
}

pub(crate) async fn kv(
    dialer: &Dialer,
    url: &Url,
) -> Result<KvClient<Channel>, tonic::transport::Error> {
    channel(dialer, url).await.map(KvClient::new)
}

async fn channel(dialer: &Dialer, url: &Url) -> Result<Channel, tonic::transport::Error> {
    let (dialer, url) = (dialer.clone(), url.clone());
    let connector = tower::service_fn(move |_| {
        let (dialer, url) = (dialer.clone(), url.clone());
        async move { Ok::<_, io::Error>(TokioIo::new(dialer.dial(&url).await?)) }
    });
    let endpoint = Endpoint::from_static("http://localhost");
    endpoint.connect_with_connector(connector).await
}

/// The first line of the answer to `GET /version` over HTTP/1.1.
pub(crate) async fn version(dialer: &Dialer, url: &Url) -> io::Result<String> {
    status_line(dialer, url, "/version", "").await
}

async fn status_line(dialer: &Dialer, url: &Url, path: &str, headers: &str) -> io::Result<String> {
    exchange(dialer, url, &format!("GET {path}"), headers).await
}

/// Sends a request without a body, and returns the status line.
async fn exchange(dialer: &Dialer, url: &Url, request: &str, headers: &str) -> io::Result<String> {
    let mut socket = dialer.dial(url).await?;
    let request = format!("{request} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}\r\n");
    socket.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await?;
    Ok(answer.lines().next().unwrap_or_default().to_owned())
}

#[tokio::test]
async fn clients_show_their_certificates() {
    let folder = tempfile::tempdir().expect("make a folder");
    for name in ["server", "client", "stranger"] {
        write_certificate(folder.path(), name);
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
    let mut stuck = TcpStream::connect(member.client.address()).expect("the member listens");
    stuck.write_all(&[0x16]).expect("sent");

    let client = dialer(folder.path(), "server.pem", Some("client"));
    let mut kv_client = kv(&client, &member.client).await.expect("connected");
    kv_client.put(put("a", &"large ".repeat(100_000))).await.expect("put");
    let range = RangeRequest { key: "a".into(), ..RangeRequest::default() };
    let read = kv_client.range(range).await.expect("range").into_inner();
    assert_eq!(read.kvs.len(), 1);
    assert_eq!(version(&client, &member.client).await.expect("served"), "HTTP/1.1 200 OK");
    let in_json = exchange(&client, &member.client, "POST /v3/maintenance/status", "").await;
    assert_eq!(in_json.expect("served"), "HTTP/1.1 200 OK");

    for own in [None, Some("stranger")] {
        let refused = dialer(folder.path(), "server.pem", own);
        version(&refused, &member.client).await.expect_err("the certificate is not trusted");
    }
    let deceived = dialer(folder.path(), "stranger.pem", Some("client"));
    version(&deceived, &member.client).await.expect_err("the server is not trusted");
    assert_eq!(member.running.terminate().expect("it ends").code(), Some(0));
}

/// Handshakes that stop half way.
const STALLED_COUNT: usize = 100;

/// Sends the first message of a handshake, and waits for the answer.
#[expect(deprecated, reason = "the provider with post-quantum algorithms needs a C library")]
fn begin_handshake(member: &SecureMember) -> TcpStream {
    let provider = rustls::crypto::ring::default_provider().into();
    let config = rustls::ClientConfig::builder_with_provider(provider);
    let config = config.with_safe_default_protocol_versions().expect("it has them");
    let config = config.with_root_certificates(rustls::RootCertStore::empty());
    let config = config.with_no_client_auth().into();
    let name = "localhost".try_into().expect("a name");
    let mut client = rustls::ClientConnection::new(config, name).expect("a client");
    let mut socket = TcpStream::connect(member.client.address()).expect("the member listens");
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
    let client = dialer(folder.path(), "ca.pem", None);
    let stalled: Vec<TcpStream> = (0..STALLED_COUNT).map(|_| begin_handshake(&member)).collect();
    let served = version(&client, &member.client);
    let served = tokio::time::timeout(PATIENCE, served).await.expect("others are served");
    assert_eq!(served.expect("served"), "HTTP/1.1 200 OK");
    for mut socket in stalled {
        // The answer of the member, and then the end.
        let mut answer = Vec::new();
        socket.read_to_end(&mut answer).expect("the member closes it");
        assert!(!answer.is_empty(), "it has not begun the handshake");
    }
    wait_for_line(&member, "rejected connection");
}

#[tokio::test]
async fn generated_certificates_are_kept_in_the_data_directory() {
    let folder = tempfile::tempdir().expect("make a folder");
    let mut member = start(folder.path(), &["--auto-tls", "--peer-auto-tls"]);
    let client = dialer(folder.path(), "data/fixtures/client/cert.pem", None);
    assert_eq!(version(&client, &member.client).await.expect("served"), "HTTP/1.1 200 OK");
    let other_member = Config::from_flags(&["--peer-auto-tls"]).expect("good flags").config;
    let other_member = Dialer::new(&other_member).expect("it needs no files");
    assert_eq!(version(&other_member, &member.peer).await.expect("served"), "HTTP/1.1 200 OK");
    assert_eq!(member.running.terminate().expect("it ends").code(), Some(0));
}

#[tokio::test]
async fn new_files_are_used_without_a_restart() {
    let folder = tempfile::tempdir().expect("make a folder");
    let folder = folder.path();
    let authority = Authority::new(folder, "ca");
    authority.sign_expired("server");
    let flags = ["--cert-file=server.pem", "--key-file=server.key", "--peer-auto-tls"];
    let member = start(folder, &flags);
    let expired = member.log.iter().filter(|line| line.contains("a certificate has expired"));
    assert_eq!(expired.count(), 1, "{:?}", member.log);
    let client = dialer(folder, "ca.pem", None);
    version(&client, &member.client).await.expect_err("the certificate has expired");

    authority.sign("server");
    wait_for_line(&member, "new connections use the changed TLS files");
    assert_eq!(version(&client, &member.client).await.expect("served"), "HTTP/1.1 200 OK");

    std::fs::write(folder.join("server.key"), "not a key").expect("written");
    wait_for_line(&member, "the changed TLS files cannot be used");
    assert_eq!(version(&client, &member.client).await.expect("served"), "HTTP/1.1 200 OK");
    authority.sign("server");
    let between = wait_for_line(&member, "new connections use the changed TLS files");
    assert!(between.is_empty(), "the broken file is reported once: {between:?}");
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
        let reported = member.log.iter().any(|line| line.contains("a certificate expires soon"));
        assert_eq!(reported, is_reported, "{days} days: {:?}", member.log);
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
    let endpoints = format!("--endpoints={}", member.client);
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

/// Waits until the member logs this, and returns the lines before it.
fn wait_for_line(member: &SecureMember, text: &str) -> Vec<String> {
    let deadline = Instant::now() + PATIENCE;
    let mut log = Vec::new();
    while let Some(line) = member.running.next_line(deadline) {
        if line.contains(text) {
            return log;
        }
        log.push(line);
    }
    panic!("no line with {text:?} in:\n{}", log.join("\n"));
}

#[tokio::test]
async fn unix_sockets_have_tls_as_well() {
    let folder = tempfile::tempdir().expect("make a folder");
    Authority::new(folder.path(), "ca").sign("server");
    let url = format!("unixs://{}/http.sock", folder.path().display());
    let listen = format!("--listen-client-http-urls={url}");
    let flags = ["--cert-file=server.pem", "--key-file=server.key", "--peer-auto-tls", &listen];
    let _member = start(folder.path(), &flags);
    let client = dialer(folder.path(), "ca.pem", None);
    let url = Url::parse(&url).expect("a URL");
    assert_eq!(version(&client, &url).await.expect("served"), "HTTP/1.1 200 OK");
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
    let dialer = |name| dialer(folder.path(), "ca.pem", Some(name));
    let channel = channel(&dialer("server"), &member.client).await.expect("connected");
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
    for (name, expected) in [("second", "HTTP/1.1 200 OK"), ("server", "HTTP/1.1 403 Forbidden")] {
        let answer =
            status_line(&dialer(name), &member.peer, "/metastore/peer/v1/hash/0/1", &headers).await;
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
    let [http, metrics] = ["http", "metrics"].map(|name| {
        Url::parse(&format!("unixs://{}/{name}.sock", folder.path().display())).expect("a URL")
    });
    let listen =
        [format!("--listen-client-http-urls={http}"), format!("--listen-metrics-urls={metrics}")];
    let flags = ["--client-crl-file=list.crl", "--peer-crl-file=list.crl", &listen[0], &listen[1]];
    let member = start(folder.path(), &[&MUTUAL[..], &flags].concat());
    for url in [&member.client, &member.peer, &http, &metrics] {
        for (name, is_served) in [("server", true), ("revoked", false)] {
            let answer = version(&dialer(folder.path(), "ca.pem", Some(name)), url).await;
            assert_eq!(
                answer.is_ok_and(|line| line.starts_with("HTTP")),
                is_served,
                "{name} at {url}"
            );
        }
    }
}
