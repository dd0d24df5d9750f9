//! Opens TLS connections.

use std::io;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use config::{Certificate, TlsConfig};
use metastore_certificates::AnyCertificate;
use rustls::ClientConfig;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio_rustls::TlsConnector;

use super::accepted::explain;
use super::credentials::{Credentials, Part, Role};
use super::open_connections::OpenConnections;
use super::{ClientStream, TlsError, provider, versions};

/// Opens TLS connections with the certificates in the files of a configuration. Clones share them.
#[derive(Clone)]
pub struct ClientTls(Arc<Shared>);

struct Shared {
    config: TlsConfig,
    /// The protocols that the client offers, for servers that insist on it.
    protocols: &'static [&'static str],
    /// Read for the first connection, if no flag configures it: then the certificates that the system trusts have to be
    /// read, and most members without these flags never need them.
    current: ArcSwapOption<Current>,
    open: OpenConnections,
    certificate_changes: watch::Sender<u64>,
}

/// Made from the files.
struct Current {
    connector: TlsConnector,
    credentials: Credentials,
}

impl ClientTls {
    /// # Errors
    /// A file cannot be read, or a certificate cannot be used.
    pub fn new(
        config: &TlsConfig,
        protocols: &'static [&'static str],
    ) -> Result<ClientTls, TlsError> {
        let shared = Shared {
            config: config.clone(),
            protocols,
            current: ArcSwapOption::empty(),
            open: OpenConnections::default(),
            certificate_changes: watch::Sender::default(),
        };
        if is_configured(config) {
            shared.current.store(Some(Arc::new(Current::read(config, protocols)?)));
        }
        Ok(ClientTls(Arc::new(shared)))
    }

    /// Reads some of the files again, and ends the connections that they reject. After an error,
    /// nothing has changed.
    pub(super) fn read_again(&self, part: &Part) -> Result<(), TlsError> {
        let credentials = self.current()?.credentials.read_again(&self.0.config, part)?;
        let current = Current::new(&self.0.config, self.0.protocols, credentials)?;
        self.0.open.verify_again(&current.credentials, part);
        self.0.current.store(Some(Arc::new(current)));

        if matches!(part, Part::Identity(_)) {
            self.0.certificate_changes.send_modify(|count| *count += 1);
        }
        Ok(())
    }

    /// Counts the reloads of the certificates in the configuration, also of the one for servers.
    pub fn certificate_changes(&self) -> watch::Receiver<u64> {
        self.0.certificate_changes.subscribe()
    }

    /// `None` if no file has been read yet.
    pub(super) fn credentials(&self) -> Option<Credentials> {
        self.0.current.load_full().map(|current| current.credentials.clone())
    }

    /// Waits for the end of the handshake, and verifies the certificate of the server.
    ///
    /// # Errors
    /// The handshake fails, or the certificate is not accepted.
    pub async fn connect<S>(
        &self,
        name: ServerName<'static>,
        socket: S,
    ) -> io::Result<ClientStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let current = self.current().map_err(io::Error::other)?;
        let stream = current.connector.connect(name.clone(), socket).await.map_err(explain)?;
        let shown = stream.get_ref().1.peer_certificates().unwrap_or_default();
        current.credentials.accepted.check(shown)?;

        let rejection = self.0.open.add(shown, Role::Server(Some(name)), &current.credentials)?;
        Ok(ClientStream { stream, rejection })
    }

    fn current(&self) -> Result<Arc<Current>, TlsError> {
        if let Some(current) = self.0.current.load_full() {
            return Ok(current);
        }
        let read = Arc::new(Current::read(&self.0.config, self.0.protocols)?);
        self.0.current.store(Some(Arc::clone(&read)));
        Ok(read)
    }
}

fn is_configured(config: &TlsConfig) -> bool {
    config.certificate.is_some()
        || config.client_certificate.is_some()
        || config.trusted_ca.is_some()
        || !config.verify_server
}

impl Current {
    fn read(config: &TlsConfig, protocols: &[&str]) -> Result<Current, TlsError> {
        let files = match (&config.client_certificate, &config.certificate) {
            (Some(files), _) | (None, Some(Certificate::Files(files))) => Some(files),
            // Nobody would accept a generated certificate.
            (None, Some(Certificate::Generated(_)) | None) => None,
        };
        Current::new(config, protocols, Credentials::read(config, files, config.verify_server)?)
    }

    fn new(
        config: &TlsConfig,
        protocols: &[&str],
        credentials: Credentials,
    ) -> Result<Current, TlsError> {
        let verifier: Arc<dyn ServerCertVerifier> = match credentials.authorities.clone() {
            Some(authorities) => authorities,
            None => Arc::new(AnyCertificate),
        };
        let builder = ClientConfig::builder_with_provider(provider(config))
            .with_protocol_versions(&versions(config.versions))?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut client = match credentials.identity.clone() {
            None => builder.with_no_client_auth(),
            Some(identity) => builder.with_client_cert_resolver(identity),
        };
        client.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        Ok(Current { connector: TlsConnector::from(Arc::new(client)), credentials })
    }
}
