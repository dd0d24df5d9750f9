//! Lists of URLs to listen on, and certificates that none of them needs.

use testkit::authority::write_self_signed;
use testkit::client::put;
use testkit::{Member, Setup, http1};

use crate::process::dialer::Dialer;

#[tokio::test]
async fn one_port_serves_clients_with_and_without_tls() {
    let folder = tempfile::tempdir().expect("make a folder");
    write_self_signed(folder.path(), &["server.pem"]);
    let flags = ["--cert-file=server.pem", "--key-file=server.key", "--host-whitelist=nobody"];
    let mut member = Setup::new().folder(folder.path()).flags(flags).build();
    let secure = format!("https://{}", member.client);
    member.setup.flags.push(format!("--listen-client-urls={},{secure}", member.client_url()));
    member.serve();

    let dialer = Dialer::new(folder.path(), "server.pem", None);
    dialer.kv(&secure).await.put(put("a", "1")).await.expect("gRPC with TLS");
    member.kv().await.put(put("a", "2")).await.expect("gRPC without TLS");
    // The list of host names protects only the connections without TLS.
    assert_eq!(dialer.version(&secure).await.expect("HTTP with TLS"), 200);
    assert_eq!(http1::get(member.client_port, "/version").0, 421);
    member.kill();
}

#[test]
fn a_missing_certificate_stops_a_member_only_if_a_listener_needs_it() {
    let flags = ["--cert-file=missing.pem", "--key-file=missing.key"];
    let mut member = Member::start(&flags);
    member.wait_for_line("no URL needs them");
    member.kill();
    let refused = Setup::new().client_tls().flags(flags).build().try_serve();
    let log = refused.expect_err("it has no certificate").log;
    assert!(log.contains("TLS for clients"), "{log}");
}
