//! Which certificates of an S3 store are trusted.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use testkit::certificate::Certificate;
use testkit::finished::run;
use testkit::programs::{bare, metastore};

const REACHED: &str = "403 Forbidden";

/// Rejects all requests until the end of the process. Returns its port.
fn start_store(own: &Certificate) -> u16 {
    let chain = vec![CertificateDer::from_pem_slice(&own.pem()).expect("a certificate")];
    let key = PrivateKeyDer::from_pem_slice(&own.key_pem()).expect("a key");
    #[expect(deprecated, reason = "the other provider needs another C library")]
    let provider = rustls::crypto::ring::default_provider();
    let config = ServerConfig::builder_with_provider(provider.into());
    let config = config.with_safe_default_protocol_versions().expect("ring has all versions");
    let config =
        Arc::new(config.with_no_client_auth().with_single_cert(chain, key).expect("they fit"));
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("it is bound").port();
    std::thread::spawn(move || {
        for socket in listener.incoming() {
            let connection = ServerConnection::new(Arc::clone(&config)).expect("a connection");
            let mut stream = StreamOwned::new(connection, socket.expect("accepted"));
            if BufReader::new(&mut stream).lines().map_while(Result::ok).any(|line| line.is_empty())
            {
                write!(stream, "HTTP/1.1 {REACHED}\r\ncontent-length: 0\r\n\r\n").expect("sent");
            }
        }
    });
    port
}

#[test]
fn a_store_is_verified_with_the_bundle_of_aws_or_the_cas_of_the_system() {
    let folder = tempfile::tempdir().expect("make a folder");
    let store = Certificate::root("store", "basicConstraints=CA:TRUE subjectAltName=IP:127.0.0.1");
    store.write(folder.path(), "store");
    Certificate::root("other", "basicConstraints=CA:TRUE").write(folder.path(), "other");
    let port = start_store(&store);
    for (host, system, bundle, expected) in [
        ("127.0.0.1", "store.pem", "", REACHED),
        ("127.0.0.1", "other.pem", "store.pem", REACHED),
        ("127.0.0.1", "other.pem", "", "set AWS_CA_BUNDLE"),
        ("127.0.0.1", "store.pem", "other.pem", "UnknownIssuer"),
        ("127.0.0.1", "store.pem", "absent", "AWS_CA_BUNDLE: read the certificates in absent"),
        ("127.0.0.1", "store.pem", "store.key", "store.key contains no certificate"),
        ("localhost", "other.pem", "store.pem", "not valid for name"),
    ] {
        let mut list = bare(metastore(), folder.path());
        list.args(["snapshot", "list", "s3://bucket/backups"]).envs([
            ("AWS_ENDPOINT", format!("https://{host}:{port}").as_str()),
            ("AWS_REGION", "here"),
            ("AWS_ACCESS_KEY_ID", "tester"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_CA_BUNDLE", bundle),
            ("SSL_CERT_FILE", system),
        ]);
        let listed = run(&mut list, b"").expect("it runs");
        let error = String::from_utf8_lossy(&listed.stderr);
        assert!(error.contains(expected), "{system} {bundle}: {error}");
    }
}
