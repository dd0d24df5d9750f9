//! Handshakes between a server and a client, over a pipe.

mod reloads;

use std::net::IpAddr;

use config::Config;
use rustls::pki_types::ServerName;
use testkit::Authority;
use testkit::certificate::Certificate;

use super::*;

/// Members of a cluster whose files are in one folder.
struct Folder(tempfile::TempDir);

impl Folder {
    fn new() -> Folder {
        Folder(tempfile::tempdir().expect("a folder"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn tls(&self, flags: &str) -> TlsConfig {
        self.config(flags).peer_tls
    }

    /// A member with these flags, in which `@` stands for the folder.
    fn config(&self, flags: &str) -> Config {
        let flags = flags.replace('@', &format!("{}/", self.0.path().display()));
        let words: Vec<&str> = flags.split_whitespace().collect();
        Config::from_flags(&words).expect("good flags").config
    }

    /// TLS of a member that shows the certificate `name`, and accepts those of the authority `ca`.
    fn member(&self, name: &str, flags: &str) -> TlsConfig {
        self.tls(&format!(
            "--peer-cert-file=@{name}.pem --peer-key-file=@{name}.key --peer-client-cert-auth \
             --peer-trusted-ca-file=@ca.pem {flags}"
        ))
    }
}

/// The name of the user that the server reads in the certificate of the client.
async fn handshake(server: &TlsConfig, client: &TlsConfig) -> Result<Option<String>, String> {
    handshake_from(server, client, "127.0.0.1").await
}

async fn handshake_from(
    server: &TlsConfig,
    client: &TlsConfig,
    from: &str,
) -> Result<Option<String>, String> {
    let server = ServerTls::new(server).expect("valid").expect("it has a certificate");
    let client = ClientTls::new(client, &[]).expect("valid");
    meet(&server, &client, from).await
}

async fn meet(
    server: &ServerTls,
    client: &ClientTls,
    from: &str,
) -> Result<Option<String>, String> {
    let (near, far) = tokio::io::duplex(1 << 16);
    let name = ServerName::try_from("localhost").expect("a name");
    let from: IpAddr = from.parse().expect("an address");
    let (accepted, connected) =
        tokio::join!(server.accept(far, Some(from)), client.connect(name, near));
    match (accepted, connected) {
        (Ok(accepted), Ok(_)) => Ok(accepted.user),
        (Err(server), Ok(_)) => Err(format!("server: {server}")),
        (Ok(_), Err(client)) => Err(format!("client: {client}")),
        (Err(server), Err(client)) => Err(format!("server: {server}, client: {client}")),
    }
}

#[tokio::test]
async fn a_certificate_names_a_user_only_if_the_flag_says_so() {
    let folder = Folder::new();
    let authority = Authority::new(folder.0.path(), "ca");
    for name in ["server", "alice", "bob"] {
        authority.sign(name);
    }
    let (server, client) = (folder.member("server", ""), folder.member("alice", ""));
    assert_eq!(handshake(&server, &client).await, Ok(Some("alice".to_owned())));
    // A certificate for connections of its own has precedence.
    let own = "--peer-client-cert-file=@bob.pem --peer-client-key-file=@bob.key";
    let client = folder.member("alice", own);
    assert_eq!(handshake(&server, &client).await, Ok(Some("bob".to_owned())));
    // To name the authorities is to require certificates, but not to read names in them.
    let server = folder.tls(
        "--peer-cert-file=@server.pem --peer-key-file=@server.key --peer-trusted-ca-file=@ca.pem",
    );
    assert_eq!(handshake(&server, &client).await, Ok(None));
    let anonymous = folder.tls("--peer-trusted-ca-file=@ca.pem");
    let error = handshake(&server, &anonymous).await.expect_err("it shows no certificate");
    assert!(error.contains("no certificates"), "{error}");
}

#[tokio::test]
#[expect(clippy::too_many_lines, reason = "it is a table of cases")]
async fn certificates_are_refused_with_the_reason() {
    let folder = Folder::new();
    let authority = Authority::new(folder.0.path(), "ca");
    let stranger = Authority::new(folder.0.path(), "other");
    for name in ["server", "alice"] {
        authority.sign(name);
    }
    authority.sign_expired("expired");
    authority.sign_with_serial("revoked", 300);
    authority.sign_for("elsewhere", &["example.com", "10.0.0.1"], |_| {});
    authority.revoke("list", &[7, 300]);
    stranger.sign("stranger");
    let skip = "--peer-skip-client-san-verification";
    for (server, client, expected) in [
        // The server refuses the client.
        (
            folder.member("server", ""),
            folder.member("stranger", ""),
            "server: invalid peer certificate",
        ),
        (
            folder.member("server", ""),
            folder.member("expired", ""),
            "server: invalid peer certificate: certificate expired",
        ),
        (
            folder.member("server", "--peer-crl-file=@list.crl"),
            folder.member("revoked", ""),
            "server: the certificate with the serial number 01:2c was revoked",
        ),
        (
            folder.member("server", "--peer-crl-file=@list.crl.pem"),
            folder.member("revoked", ""),
            "01:2c was revoked",
        ),
        (
            folder.member("server", ""),
            folder.member("elsewhere", ""),
            "server: the certificate of the member is not for its address 127.0.0.1",
        ),
        (
            folder.member("server", "--peer-cert-allowed-cn=bob,carol"),
            folder.member("alice", ""),
            "server: the certificate contains none of the allowed names",
        ),
        (
            folder.member(
                "server",
                &format!("--peer-cert-allowed-hostname=10.0.0.2,a.example.com {skip}"),
            ),
            folder.member("elsewhere", ""),
            "none of the allowed names",
        ),
        // The client refuses the server.
        (
            folder.member("elsewhere", ""),
            folder.member("alice", ""),
            "client: invalid peer certificate: certificate not valid for name",
        ),
        (
            folder.member("expired", ""),
            folder.member("alice", ""),
            "client: invalid peer certificate: certificate expired",
        ),
        (
            folder.member("revoked", ""),
            folder.member("alice", "--peer-crl-file=@list.crl"),
            "client: the certificate with the serial number 01:2c was revoked",
        ),
        (
            folder.member("server", ""),
            folder.member("alice", "--peer-cert-allowed-cn=bob"),
            "bad certificate), client: the certificate contains none of the allowed names",
        ),
        // They have nothing in common.
        (
            folder.member("server", "--tls-min-version=TLS1.3"),
            folder.member("alice", "--tls-max-version=TLS1.2"),
            "server: peer is incompatible",
        ),
        (
            folder.member("server", "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"),
            folder.member(
                "alice",
                "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384 --tls-max-version=TLS1.2",
            ),
            "server: peer is incompatible",
        ),
    ] {
        let error = handshake(&server, &client).await.expect_err(expected);
        assert!(error.contains(expected), "{error}\nexpected: {expected}");
    }
    for (server, client) in [
        (folder.member("server", "--peer-crl-file=@list.crl"), folder.member("alice", "")),
        (folder.member("server", skip), folder.member("elsewhere", "")),
        (folder.member("server", "--peer-cert-allowed-cn=bob,alice"), folder.member("alice", "")),
        (
            folder.member("server", "--peer-cert-allowed-hostname=a,localhost"),
            folder.member("alice", ""),
        ),
        (folder.member("server", "--tls-max-version=TLS1.2"), folder.member("alice", "")),
        (
            folder.member("server", "--cipher-suites=TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"),
            folder.member("alice", "--tls-max-version=TLS1.2"),
        ),
    ] {
        handshake(&server, &client).await.expect("both accept the other one");
    }
}

#[tokio::test]
async fn names_and_revocation_apply_to_the_certificates_of_private_authorities() {
    let folder = Folder::new();
    let write = |name, certificate: &Certificate| certificate.write(folder.0.path(), name);
    let ca = Certificate::root("ca", "key=P-521 basicConstraints=CA:TRUE");
    write("ca", &ca);
    let options = "key=P-521 basicConstraints=CA:TRUE subjectAltName=DNS:localhost,DNS:*.etcd";
    write("server", &ca.sign("server", options));
    let old = ca.sign("old", "version=1");
    write("old", &old);
    let list_folder = Folder::new();
    Authority::new(list_folder.0.path(), "ca").revoke("list", &[old.serial]);
    for name in ["list.crl", "list.crl.pem"] {
        std::fs::copy(list_folder.path(name), folder.path(name)).expect("copied");
    }
    let list = std::fs::read_to_string(folder.path("list.crl.pem")).expect("read");
    let utf16: Vec<u8> = list.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(folder.path("utf16.crl"), utf16).expect("written");
    for (flags, client, expected) in [
        ("", "ca", Ok("ca")),
        ("--peer-cert-allowed-cn=old", "old", Ok("old")),
        ("--peer-cert-allowed-cn=old", "ca", Err("none of the allowed names")),
        ("--peer-cert-allowed-hostname=m1.etcd", "server", Ok("server")),
        ("--peer-cert-allowed-hostname=old", "old", Err("none of the allowed names")),
        ("--peer-crl-file=@list.crl", "old", Err("was revoked")),
        ("--peer-crl-file=@utf16.crl", "old", Err("was revoked")),
    ] {
        let result = handshake(&folder.member("server", flags), &folder.member(client, "")).await;
        match expected {
            Ok(user) => assert_eq!(result, Ok(Some(user.to_owned())), "{flags}"),
            Err(reason) => assert!(result.expect_err(flags).contains(reason), "{flags}"),
        }
    }
}

#[tokio::test]
async fn a_member_connects_from_an_address_in_its_certificate() {
    let folder = Folder::new();
    let authority = Authority::new(folder.0.path(), "ca");
    authority.sign("server");
    authority.sign_for("address", &["10.0.0.1"], |_| {});
    // The system knows the address of this name without DNS.
    authority.sign_for("name", &["localhost"], |_| {});
    authority.sign_for("nameless", &[], |_| {});
    let server = folder.member("server", "");
    for (client, from, is_accepted) in [
        ("address", "10.0.0.1", true),
        ("address", "::ffff:10.0.0.1", true),
        ("address", "10.0.0.2", false),
        ("name", "127.0.0.1", true),
        ("nameless", "10.0.0.1", true),
    ] {
        let accepted = handshake_from(&server, &folder.member(client, ""), from).await;
        assert_eq!(accepted.is_ok(), is_accepted, "{client} {from}: {accepted:?}");
    }
}

#[tokio::test]
async fn a_broken_file_keeps_its_former_contents_and_holds_back_no_other() {
    let own = "--peer-client-cert-file=@own.pem --peer-client-key-file=@own.key";
    for broken in ["ca.pem", "server.pem", "server.key", "own.key", "list.crl"] {
        let folder = Folder::new();
        let authority = Authority::new(folder.0.path(), "ca");
        authority.sign_with_serial("server", 1);
        authority.sign_with_serial("own", 2);
        authority.revoke("list", &[3]);
        let config = folder.member("server", &format!("{own} --peer-crl-file=@list.crl"));
        let server = ServerTls::new(&config).expect("valid").expect("it has a certificate");
        let client = ClientTls::new(&config, &[]).expect("valid");
        let connect_after_reload = async || {
            for part in credentials::Part::all(&config) {
                let read = server.read_again(&part).and(client.read_again(&part));
                assert_eq!(read.is_err(), part.paths().contains(&folder.path(broken)), "{broken}");
            }
            meet(&server, &client, "127.0.0.1").await
        };
        std::fs::write(folder.path(broken), "").expect("written");
        connect_after_reload().await.expect(broken);

        if broken == "list.crl" {
            authority.sign_with_serial("server", 3);
            authority.sign_with_serial("own", 3);
        } else {
            authority.revoke("list", &[1, 2]);
        }
        let error = connect_after_reload().await.expect_err(broken);
        assert!(error.contains("client: the certificate with the serial"), "{broken}: {error}");
    }
}

#[tokio::test]
async fn members_with_generated_certificates_connect() {
    let folder = Folder::new();
    let tls = folder.tls("--data-dir=@data --peer-auto-tls --listen-peer-urls=https://127.0.0.1:1");
    assert_eq!(handshake(&tls, &tls).await, Ok(None));
    let certificate = folder.path("data/fixtures/peer/cert.pem");
    let first = std::fs::read(&certificate).expect("generated");
    assert_eq!(handshake(&tls, &tls).await, Ok(None));
    assert_eq!(std::fs::read(&certificate).expect("kept"), first, "it is generated once");

    Authority::new(folder.0.path(), "ca").sign_expired("expired");
    std::fs::copy(folder.path("expired.pem"), &certificate).expect("replaced");
    let ended = expiry::first_end(&certificate).expect("a certificate");
    assert_eq!(handshake(&tls, &tls).await, Ok(None));
    assert!(expiry::first_end(&certificate) > Some(ended), "an expired one is replaced");
}

#[test]
fn an_error_names_the_file() {
    let folder = Folder::new();
    let authority = Authority::new(folder.0.path(), "ca");
    authority.sign("one");
    authority.sign("other");
    authority.revoke("list", &[7]);
    let list = std::fs::read_to_string(folder.path("list.crl.pem")).expect("written");
    std::fs::write(folder.path("cut"), format!("{list}{}", &list[..50])).expect("written");
    Certificate::root("weak", "key=1024").write(folder.0.path(), "weak");
    for (flags, expected) in [
        ("--peer-cert-file=@one.pem --peer-key-file=@other.key", "one.pem"),
        ("--peer-cert-file=@weak.pem --peer-key-file=@weak.key", "weak.key"),
        (
            "--peer-cert-file=@one.pem --peer-key-file=@one.key --peer-crl-file=@cut",
            "cut contains no",
        ),
        ("--peer-cert-file=@absent --peer-key-file=@one.key", "absent"),
        ("--peer-cert-file=@one.pem --peer-key-file=@absent", "absent"),
        ("--peer-cert-file=@one.key --peer-key-file=@one.key", "one.key contains no certificate"),
        ("--peer-cert-file=@one.pem --peer-key-file=@one.key --peer-crl-file=@absent", "absent"),
        (
            "--peer-cert-file=@one.pem --peer-key-file=@one.key --peer-crl-file=@one.pem",
            "one.pem contains no list of revoked certificates",
        ),
    ] {
        let error = ServerTls::new(&folder.tls(flags)).err().expect(flags).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_configuration_knows_the_cipher_suites_of_the_library() {
    let suites = all_algorithms().cipher_suites;
    let suites = suites.iter().filter(|suite| suite.tls13().is_none());
    let mut names: Vec<_> = suites.map(|suite| suite.suite().as_str().expect("a name")).collect();
    names.sort_unstable();
    assert_eq!(names, config::TLS12_SUITES);
}

#[tokio::test]
async fn the_post_quantum_key_exchange_takes_one_round_trip_and_older_ones_still_work() {
    use aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
    use rustls::HandshakeKind;

    let folder = Folder::new();
    Authority::new(folder.0.path(), "ca").sign("server");
    let server = folder.tls("--peer-cert-file=@server.pem --peer-key-file=@server.key");
    let server = ServerTls::new(&server).expect("valid").expect("it has a certificate");
    let go_offers = vec![X25519MLKEM768, X25519, SECP256R1, SECP384R1];
    for kx_groups in [go_offers, vec![X25519], vec![SECP256R1], vec![SECP384R1]] {
        let preferred = kx_groups[0].name();
        let provider = CryptoProvider { kx_groups, ..all_algorithms() };
        let client = rustls::ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .expect("it has suites")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(metastore_certificates::AnyCertificate))
            .with_no_client_auth();
        let client = tokio_rustls::TlsConnector::from(Arc::new(client));
        let (near, far) = tokio::io::duplex(1 << 16);
        let name = ServerName::try_from("localhost").expect("a name");
        let (accepted, _client) =
            tokio::join!(server.accept(far, None), client.connect(name, near));
        let (_, connection) = accepted.expect("a handshake").stream.into_inner();
        let group = connection.negotiated_key_exchange_group().map(|group| group.name());
        assert_eq!(group, Some(preferred));
        assert_eq!(connection.handshake_kind(), Some(HandshakeKind::Full), "{preferred:?}");
    }
}

#[test]
fn the_expiry_of_a_skipped_ca_is_not_reported() {
    let folder = Folder::new();
    let expired = Certificate::root("old", "ends=-1").pem_with_trust_settings();
    let bundle = [expired, Certificate::root("new", "").pem()].concat();
    std::fs::write(folder.path("ca.pem"), bundle).expect("written");
    // The same file serves as the member's own certificate, which is not skipped.
    for part in credentials::Part::all(&folder.member("ca", "")) {
        let end = expiry::Expiry::of(&part).expect("a certificate").end;
        let has_expired = end < time::OffsetDateTime::now_utc();
        assert_eq!(has_expired, matches!(part, credentials::Part::Identity(_)));
    }
}
