//! Connections that are open while the TLS files change.

use std::fs;
use std::path::Path;

use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use testkit::client::put;
use testkit::finished::run;
use testkit::ports::PortBlock;
use testkit::programs::{bare, metastore};
use testkit::{Authority, Member, PATIENCE, Setup, eventually, serve_all};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;
use tokio_stream::StreamExt as _;

use super::MUTUAL;
use crate::process::dialer::Dialer;

const REQUEST: &str = "HEAD /version HTTP/1.1\r\nHost: localhost\r\n\r\n";
const UPGRADE: &str = "GET /v3/watch HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\n\
    Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
    Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";

const RELOADED: &str = "new connections use the changed TLS files";
const CLOSED: &str = "closing a connection whose certificate is now rejected";

/// Returns the head of the response.
async fn send(socket: &mut (impl AsyncRead + AsyncWrite + Unpin), request: &str) -> String {
    socket.write_all(request.as_bytes()).await.expect("it is open");

    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(socket.read_u8().await.expect("it is open").into());
    }
    head
}

#[tokio::test]
async fn a_revoked_certificate_loses_its_connections_to_every_listener() {
    let folder = tempfile::tempdir().expect("make a folder");
    let folder = folder.path();
    let authority = Authority::new(folder, "ca");
    authority.sign("server");
    authority.sign_with_serial("leaked", 7);
    authority.revoke("list", &[]);

    let ports = PortBlock::of(4);
    let tenant = format!("https://{}", ports.address(2));
    let metrics = format!("https://{}", ports.address(3));
    let flags = ["--client-crl-file=list.crl", "--peer-crl-file=list.crl"];
    let setup = Setup::new().folder(folder).client_tls().peer_tls().flags(MUTUAL).flags(flags);
    let setup = setup.flags([format!("--listen-metrics-urls={metrics}")]);
    let member = setup.ports(ports.port(0), ports.port(1)).start();
    let url = member.client_url();

    let mut create = bare(metastore(), folder);
    create.args(["ctl", "--cacert=ca.pem", "--cert=server.pem", "--key=server.key"]);
    create.args(["--endpoints", &url, "--command-timeout=60s"]);
    let created = run(create.args(["keyspace", "create", "shop", "--port-offset=2"]), b"");
    assert_eq!(created.expect("it runs").code, Some(0));

    let [kept, leaked] = ["server", "leaked"].map(|own| Dialer::new(folder, "ca.pem", Some(own)));
    eventually("the tenant has its port", async || kept.version(&tenant).await.is_ok()).await;

    let mut of_kept = Vec::new();
    let mut of_leaked = Vec::new();
    for url in [&url, &member.peer_url(), &tenant, &metrics] {
        for (dialer, sockets) in [(&kept, &mut of_kept), (&leaked, &mut of_leaked)] {
            let mut socket = dialer.dial(url).await.expect("it is accepted");
            send(&mut socket, REQUEST).await;
            sockets.push(socket);
        }
    }

    let mut web_socket = leaked.dial(&url).await.expect("it is accepted");
    assert!(send(&mut web_socket, UPGRADE).await.contains(" 101 "));
    of_leaked.push(web_socket);

    let create = WatchCreateRequest { key: "a".into(), ..WatchCreateRequest::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::once(create).chain(tokio_stream::pending());
    let mut watches = WatchClient::new(leaked.channel(&url).await);
    let mut watch = watches.watch(requests).await.expect("it is accepted").into_inner();
    assert!(watch.message().await.expect("it is open").is_some_and(|it| it.created));

    authority.revoke("list", &[7]);

    let ended = timeout(PATIENCE, watch.message()).await.expect("the watch ends");
    ended.expect_err("it ends with its connection");
    for mut socket in of_leaked {
        // The end may come without TLS's last message, which is an error.
        let _ = timeout(PATIENCE, socket.read_to_end(&mut Vec::new())).await.expect("it ends");
    }
    for mut socket in of_kept {
        assert!(send(&mut socket, REQUEST).await.starts_with("HTTP/1.1 "));
    }
}

/// Three members with TLS between them. Member N has the certificate `mN`, with the number N + 1.
fn start_cluster(folder: &Path, authority: &Authority) -> Vec<Member> {
    authority.revoke("list", &[]);
    fs::copy(folder.join("ca.pem"), folder.join("trusted.pem")).expect("copy a file");

    let flags = ["--peer-trusted-ca-file=trusted.pem", "--peer-crl-file=list.crl"];
    let mut members = Setup::new().folder(folder).peer_tls().flags(flags).build_cluster(3);
    for (index, member) in (0..).zip(&mut members) {
        authority.sign_with_serial(&format!("m{index}"), index + 1);
        member.add_flag(format!("--peer-cert-file=m{index}.pem"));
        member.add_flag(format!("--peer-key-file=m{index}.key"));
    }

    serve_all(&mut members).expect("they start");
    members
}

async fn all_write(members: &[Member]) {
    for member in members {
        let mut kv = member.kv().await;
        eventually("a write", async || kv.put(put("a", "1")).await.is_ok()).await;
    }
}

#[tokio::test]
async fn members_replace_their_ca_without_a_restart_and_cut_off_a_revoked_member() {
    let folder = tempfile::tempdir().expect("make a folder");
    let folder = folder.path();
    let members = start_cluster(folder, &Authority::new(folder, "ca"));
    let next = Authority::new(folder, "next");

    let trust = |files: &[&str]| {
        let read = |file: &&str| fs::read(folder.join(file)).expect("read a file");
        let all: Vec<u8> = files.iter().flat_map(read).collect();
        fs::write(folder.join("trusted.pem"), all).expect("write a file");
    };
    let lines_until_reload = || -> Vec<String> {
        members.iter().flat_map(|it| it.process().lines_until(RELOADED)).collect()
    };
    let has_closed = |lines: Vec<String>| lines.iter().any(|line| line.contains(CLOSED));

    trust(&["ca.pem", "next.pem"]);
    assert!(!has_closed(lines_until_reload()));

    (0..3).for_each(|index| next.sign_with_serial(&format!("m{index}"), index + 1));
    assert!(!has_closed(lines_until_reload()));

    trust(&["next.pem"]);
    lines_until_reload();
    all_write(&members).await;

    next.revoke("list", &[3]);
    let has = |name| testkit::metrics::metric(members[2].client_port, name) > 0.0;
    let is_rejected = "metastore_tls_reload_failed{flag=\"peer-cert-file\"}";
    eventually("m2 reports its certificate", async || has(is_rejected)).await;
    eventually("m2 loses its leader", async || !has("etcd_server_has_leader")).await;
    all_write(&members[..2]).await;
}
