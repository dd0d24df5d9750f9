//! Connections with certificates on both sides.

use std::process::Command;
use std::time::Duration;

use metastore_client::{Client, Error, Tls};
use rustls::crypto::{self, CryptoProvider};
use testkit::certificate::Certificate;
use testkit::{Authority, Cluster};

#[tokio::test]
async fn both_sides_check_their_certificates() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new(folder.path(), "ca");
    for name in ["server", "client"] {
        authority.sign_for(name, &["127.0.0.1", "db.example"], |_| {});
    }
    let path = |name: &str| folder.path().join(name);
    let read = |name: &str| std::fs::read(path(name)).unwrap();
    let flags = [
        format!("--cert-file={}", path("server.pem").display()),
        format!("--key-file={}", path("server.key").display()),
        format!("--trusted-ca-file={}", path("ca.pem").display()),
        "--client-cert-auth".to_owned(),
    ];
    let cluster = Cluster(Cluster::setup().client_tls().flags(flags).start_cluster(1));

    let trusting = Tls::new().authority(read("ca.pem"));
    let known = trusting.clone().identity(read("client.pem"), read("client.key"));
    let config = cluster.config();
    let client = Client::connect(config.clone().tls(known.clone())).await.unwrap();
    client.put("a", "1").await.unwrap();
    let named = known.clone().server_name("db.example");
    Client::connect(config.clone().tls(named)).await.unwrap();

    // The client tries again until this time is over.
    let config = config.request_timeout(Duration::from_secs(2));
    let other_name = known.server_name("other.example");
    for refused in [Tls::new(), trusting, other_name] {
        let error = Client::connect(config.clone().tls(refused)).await.unwrap_err();
        assert!(error.is_temporary(), "{error:?}");
    }
    let nonsense = Tls::new().identity("no certificate", "no key");
    let error = Client::connect(config.tls(nonsense)).await.unwrap_err();
    assert!(matches!(error, Error::Configuration { .. }), "{error:?}");
}

#[tokio::test]
async fn a_self_signed_server_accepts_a_client_of_version_1() {
    let folder = tempfile::tempdir().unwrap();
    let options = "key=P-521 basicConstraints=CA:TRUE subjectAltName=IP:127.0.0.1";
    let server = Certificate::root("server", options);
    server.write(folder.path(), "server");
    let flags = ["--cert-file=server.pem", "--key-file=server.key", "--trusted-ca-file=server.pem"];
    let setup = Cluster::setup().folder(folder.path()).client_tls().flags(flags);
    let cluster = Cluster(setup.start_cluster(1));
    let connect = |own: Certificate| {
        let tls = Tls::new().authority(server.pem()).identity(own.pem(), own.key_pem());
        Client::connect(cluster.config().tls(tls))
    };

    let client = connect(server.sign("client", "version=1 key=P-521 hash=sha512")).await.unwrap();
    client.put("a", "1").await.unwrap();
    let error = connect(server.sign("weak", "key=1024")).await.unwrap_err();
    let Error::Configuration { source, .. } = error else { panic!("{error:?}") };
    assert!(source.to_string().contains("1024 bits is too weak"), "{source}");
}

/// A process can install one provider only, so the test runs itself as a program for each.
#[test]
fn a_program_may_install_either_provider_or_none() {
    const VARIABLE: &str = "INSTALLED_PROVIDER";
    let Ok(name) = std::env::var(VARIABLE) else {
        for name in ["none", "ring", "aws-lc-rs"] {
            let mut program = Command::new(std::env::current_exe().unwrap());
            program.args(["--exact", "tls::a_program_may_install_either_provider_or_none"]);
            let output = program.env(VARIABLE, name).output().unwrap();
            assert!(
                String::from_utf8_lossy(&output.stdout).contains(" 1 passed"),
                "{name}: {output:?}"
            );
        }
        return;
    };
    match name.as_str() {
        #[expect(deprecated, reason = "programs still choose it")]
        "ring" => crypto::ring::default_provider().install_default().unwrap(),
        "aws-lc-rs" => crypto::aws_lc_rs::default_provider().install_default().unwrap(),
        _ => {}
    }
    a_self_signed_server_accepts_a_client_of_version_1();
    assert_eq!(CryptoProvider::get_default().is_none(), name == "none");
}
