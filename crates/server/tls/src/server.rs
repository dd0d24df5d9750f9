//! Accepts TLS connections.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use config::{Certificate, TlsConfig, Url};
use metastore_certificates::names::Hosts;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use rustls::server::NoServerSessionStorage;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::accepted::{common_name, explain};
use super::client_verifier::ClientVerifier;
use super::credentials::{Credentials, Part, Role};
use super::open_connections::{OpenConnections, Rejection};
use super::{TlsError, address, generated, provider, versions};

/// Accepts TLS connections with the certificates in the files of a configuration. Clones share them.
#[derive(Clone)]
pub struct ServerTls(Arc<Shared>);

struct Shared {
    config: TlsConfig,
    current: ArcSwap<Current>,
    open: OpenConnections,
}

/// Made from the files.
struct Current {
    acceptor: TlsAcceptor,
    credentials: Credentials,
}

/// A connection after its handshake.
pub struct Accepted<S> {
    pub stream: TlsStream<S>,
    /// The common name in the certificate of the client, if certificates prove who the clients are.
    pub user: Option<String>,
    /// The common name of any verified certificate.
    pub common_name: Option<String>,
    /// The name that the client has asked for, in lowercase.
    pub server_name: Option<String>,
    /// `None` for clients, and if the names in the certificates of members are not verified.
    pub member: Option<MemberCertificate>,
    /// The caller closes the connection when this completes.
    pub rejection: Rejection,
}

/// The verified certificate with which another member has connected.
#[derive(Clone, Debug)]
pub struct MemberCertificate(CertificateDer<'static>);

impl MemberCertificate {
    pub fn is_for(&self, url: &Url) -> bool {
        url.host().is_some_and(|host| Hosts::of(&self.0).contain(host))
    }
}

impl ServerTls {
    /// `None` if there is no certificate to show.
    ///
    /// # Errors
    /// A file cannot be read, or a certificate cannot be used.
    pub fn new(config: &TlsConfig) -> Result<Option<ServerTls>, TlsError> {
        let Some(certificate) = &config.certificate else { return Ok(None) };
        let current = ArcSwap::from_pointee(Current::read(config, certificate)?);
        let open = OpenConnections::default();
        Ok(Some(ServerTls(Arc::new(Shared { config: config.clone(), current, open }))))
    }

    /// Reads some of the files again, and ends the connections that they reject. After an error,
    /// nothing has changed.
    pub(super) fn read_again(&self, part: &Part) -> Result<(), TlsError> {
        let credentials = self.0.current.load().credentials.read_again(&self.0.config, part)?;
        let current = Current::new(&self.0.config, credentials)?;
        self.0.open.verify_again(&current.credentials, part);
        self.0.current.store(Arc::new(current));
        Ok(())
    }

    pub(super) fn credentials(&self) -> Credentials {
        self.0.current.load().credentials.clone()
    }

    /// Waits for the end of the handshake, and verifies the certificate of the client. A unix socket has no address.
    ///
    /// # Errors
    /// The handshake fails, or the certificate is not accepted.
    pub async fn accept<S>(&self, socket: S, from: Option<IpAddr>) -> io::Result<Accepted<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let current = self.0.current.load_full();
        let stream = current.acceptor.accept(socket).await.map_err(explain)?;
        let shown = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let server_name = stream
            .get_ref()
            .1
            .server_name()
            .map(|name| name.trim_end_matches('.').to_ascii_lowercase());
        let Some(certificate) = shown.first() else {
            return Ok(Accepted {
                stream,
                user: None,
                common_name: None,
                server_name,
                member: None,
                rejection: Rejection::default(),
            });
        };
        current.credentials.accepted.check(&shown)?;
        if let (true, Some(from)) = (self.0.config.verify_client_address, from) {
            address::check(certificate, from).await?;
        }
        let common_name = common_name(certificate);
        let user = common_name.clone().filter(|_| self.0.config.client_cert_auth);
        let member =
            self.0.config.verify_client_address.then(|| MemberCertificate(certificate.clone()));

        let rejection = self.0.open.add(&shown, Role::Client, &current.credentials)?;
        Ok(Accepted { stream, user, common_name, server_name, member, rejection })
    }
}

impl Current {
    fn read(config: &TlsConfig, certificate: &Certificate) -> Result<Current, TlsError> {
        let files = match certificate {
            Certificate::Files(files) => files.clone(),
            Certificate::Generated(certificate) => {
                generated::files(certificate).map_err(|source| {
                    let folder = certificate.folder.clone();
                    TlsError::Generate { folder, source }
                })?
            }
        };
        let credentials = Credentials::read(config, Some(&files), config.requires_certificates())?;
        Current::new(config, credentials)
    }

    fn new(config: &TlsConfig, credentials: Credentials) -> Result<Current, TlsError> {
        let builder = ServerConfig::builder_with_provider(provider(config))
            .with_protocol_versions(&versions(config.versions))?;
        let builder = match credentials.authorities.clone() {
            Some(authorities) => {
                let accepted = Arc::clone(&credentials.accepted);
                builder
                    .with_client_cert_verifier(Arc::new(ClientVerifier { authorities, accepted }))
            }
            None => builder.with_no_client_auth(),
        };
        let identity =
            credentials.identity.clone().expect("a server is created with a certificate");
        let mut server = builder.with_cert_resolver(identity);
        server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        if config.requires_certificates() {
            // A resumed session shows the certificate of its first handshake, which may have expired.
            server.session_storage = Arc::new(NoServerSessionStorage {});
        }
        Ok(Current { acceptor: TlsAcceptor::from(Arc::new(server)), credentials })
    }
}
