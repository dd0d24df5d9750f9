//! The contents of the TLS files of a server or a client, in parts that are replaced independently.

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use config::{Certificate, CertificateFiles, TlsConfig};
use metastore_certificates::Authorities;
use rustls::client::ResolvesClientCert as _;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, Error};

use super::accepted::{AcceptedCertificates, explain};
use super::{TlsError, authorities, read_identity};

#[derive(Clone)]
pub(super) struct Credentials {
    /// The files of `identity`.
    own: Option<CertificateFiles>,
    pub(super) identity: Option<Arc<SingleCertAndKey>>,
    /// `None` if the other side is not verified.
    pub(super) authorities: Option<Arc<Authorities>>,
    pub(super) accepted: Arc<AcceptedCertificates>,
}

/// Files that are only usable together.
#[derive(PartialEq)]
pub(super) enum Part {
    Identity(CertificateFiles),
    Authorities(PathBuf),
    Revoked(PathBuf),
}

/// Who shows a certificate.
pub(super) enum Role {
    Client,
    /// With the name that it must have, if any.
    Server(Option<ServerName<'static>>),
}

impl Credentials {
    pub(super) fn read(
        config: &TlsConfig,
        own: Option<&CertificateFiles>,
        verifies: bool,
    ) -> Result<Credentials, TlsError> {
        Ok(Credentials {
            own: own.cloned(),
            authorities: verifies.then(|| authorities(config)).transpose()?,
            identity: own.map(read_identity).transpose()?,
            accepted: Arc::new(AcceptedCertificates::read(config)?),
        })
    }

    /// Reads one part, if these credentials have it, and keeps the others whatever their files contain now.
    pub(super) fn read_again(
        &self,
        config: &TlsConfig,
        part: &Part,
    ) -> Result<Credentials, TlsError> {
        let mut new = self.clone();
        match part {
            Part::Identity(files) if self.own.as_ref() == Some(files) => {
                new.identity = Some(read_identity(files)?);
            }
            Part::Authorities(_) if self.authorities.is_some() => {
                new.authorities = Some(authorities(config)?);
            }
            Part::Revoked(_) => new.accepted = Arc::new(AcceptedCertificates::read(config)?),
            Part::Identity(_) | Part::Authorities(_) => {}
        }
        Ok(new)
    }

    /// Verifies the certificates of the other side, its own first, as a handshake at `time` would.
    pub(super) fn verify(
        &self,
        shown: &[CertificateDer<'_>],
        role: &Role,
        time: UnixTime,
    ) -> io::Result<()> {
        if let (Some(authorities), [own, rest @ ..]) = (&self.authorities, shown) {
            let as_server = |name: &ServerName<'_>| {
                authorities.verify_server_cert(own, rest, name, &[], time).map(drop)
            };
            let verified = match role {
                Role::Client => authorities.verify_client_cert(own, rest, time).map(drop),
                Role::Server(Some(name)) => as_server(name),
                // The name is verified last.
                Role::Server(None) => match as_server(&Ipv4Addr::UNSPECIFIED.into()) {
                    Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext {
                        ..
                    })) => Ok(()),
                    verified => verified,
                },
            };
            verified.map_err(|error| explain(io::Error::other(error)))?;
        }

        self.accepted.check(shown)
    }

    /// Whether both have their CAs and revocations from the same reading of the files.
    pub(super) fn accepts_like(&self, other: &Credentials) -> bool {
        let authorities = |it: &Credentials| it.authorities.as_ref().map(Arc::as_ptr);
        authorities(self) == authorities(other) && Arc::ptr_eq(&self.accepted, &other.accepted)
    }

    /// The certificates that this side shows, after their files.
    pub(super) fn own_certificates(&self) -> Option<(Part, Arc<CertifiedKey>)> {
        Some((Part::Identity(self.own.clone()?), self.identity.as_ref()?.resolve(&[], &[])?))
    }
}

impl Part {
    /// The parts that an operator may replace.
    pub(super) fn all(config: &TlsConfig) -> Vec<Part> {
        let mut parts = Vec::new();
        // Only this member writes a generated certificate.
        if let Some(Certificate::Files(files)) = &config.certificate {
            parts.push(Part::Identity(files.clone()));
        }
        parts.extend(config.client_certificate.clone().map(Part::Identity));
        parts.dedup();
        parts.extend(config.trusted_ca.clone().map(Part::Authorities));
        parts.extend(config.revoked.clone().map(Part::Revoked));
        parts
    }

    pub(super) fn paths(&self) -> Vec<PathBuf> {
        match self {
            Part::Identity(files) => vec![files.certificate.clone(), files.key.clone()],
            Part::Authorities(path) | Part::Revoked(path) => vec![path.clone()],
        }
    }

    /// The flag that names this part, without the prefix `peer-`.
    pub(super) fn flag(&self, config: &TlsConfig) -> &'static str {
        match (self, &config.certificate) {
            (Part::Identity(files), Some(Certificate::Files(shown))) if files == shown => {
                "cert-file"
            }
            (Part::Identity(_), _) => "client-cert-file",
            (Part::Authorities(_), _) => "trusted-ca-file",
            (Part::Revoked(_), _) => "crl-file",
        }
    }

    /// The file that contains certificates.
    pub(super) fn certificates(&self) -> Option<PathBuf> {
        match self {
            Part::Identity(files) => Some(files.certificate.clone()),
            Part::Authorities(path) => Some(path.clone()),
            Part::Revoked(_) => None,
        }
    }
}
