//! A client with TLS, for URLs with `https` and `unixs`.

use std::io;
use std::path::Path;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use testkit::http1;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;
use tonic::transport::{Channel, Endpoint};

#[derive(Clone)]
pub(crate) struct Dialer(pub(crate) Arc<ClientConfig>);

impl Dialer {
    /// Trusts the certificates in the file `trusted`, and shows that of `own`. The files are in `folder`.
    #[expect(deprecated, reason = "the provider with post-quantum algorithms needs a C library")]
    pub(crate) fn new(folder: &Path, trusted: &str, own: Option<&str>) -> Dialer {
        let certificates = |file: &str| -> Vec<CertificateDer<'static>> {
            let all = CertificateDer::pem_file_iter(folder.join(file)).expect("a file");
            all.map(|certificate| certificate.expect("PEM")).collect()
        };
        let mut roots = RootCertStore::empty();
        for certificate in certificates(trusted) {
            roots.add(certificate).expect("a certificate");
        }
        let provider = rustls::crypto::ring::default_provider().into();
        let config = ClientConfig::builder_with_provider(provider);
        let config = config.with_safe_default_protocol_versions().expect("it has them");
        let config = config.with_root_certificates(roots);
        let Some(own) = own else { return Dialer(config.with_no_client_auth().into()) };
        let key = PrivateKeyDer::from_pem_file(folder.join(format!("{own}.key"))).expect("a key");
        let config = config.with_client_auth_cert(certificates(&format!("{own}.pem")), key);
        Dialer(config.expect("the key fits").into())
    }

    pub(crate) async fn kv(&self, url: &str) -> KvClient<Channel> {
        KvClient::new(self.channel(url).await)
    }

    pub(crate) async fn channel(&self, url: &str) -> Channel {
        let (dialer, url) = (self.clone(), url.to_owned());
        let connector = tower::service_fn(move |_| {
            let (dialer, url) = (dialer.clone(), url.clone());
            async move { dialer.dial(&url).await.map(TokioIo::new) }
        });
        let endpoint = Endpoint::from_static("http://localhost");
        endpoint.connect_with_connector(connector).await.expect("the certificates are accepted")
    }

    /// The status of `GET /version`.
    pub(crate) async fn version(&self, url: &str) -> io::Result<u16> {
        self.status(url, "GET /version", "").await
    }

    /// The status of a request without a body, over HTTP/1.1.
    pub(crate) async fn status(&self, url: &str, line: &str, headers: &str) -> io::Result<u16> {
        let mut socket = self.dial(url).await?;
        socket.write_all(http1::request(line, headers, "").as_bytes()).await?;
        let mut received = Vec::new();
        socket.read_to_end(&mut received).await?;
        Ok(http1::Response::parse(&received)?.status)
    }

    pub(crate) async fn dial(
        &self,
        url: &str,
    ) -> io::Result<TlsStream<Either<TcpStream, UnixStream>>> {
        let (host, socket) = match url.split_once("://").expect("a URL") {
            ("unixs", path) => ("localhost", Either::Right(UnixStream::connect(path).await?)),
            (_, address) => {
                let socket = TcpStream::connect(address).await?;
                socket.set_nodelay(true)?;
                ("127.0.0.1", Either::Left(socket))
            }
        };
        let name = ServerName::try_from(host).expect("a name");
        TlsConnector::from(Arc::clone(&self.0)).connect(name, socket).await
    }
}
