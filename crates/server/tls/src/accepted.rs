//! Which certificates of trusted authorities are accepted: allowed names, and those that were not revoked.

use std::io;
use std::sync::Arc;

use config::{AllowedNames, TlsConfig};
use metastore_certificates::NameFilter;
use metastore_certificates::names::{self, Hosts};
use rustls::pki_types::CertificateDer;
use rustls::{AlertDescription, CertificateError, OtherError};
use x509_parser::parse_x509_certificate;

use super::TlsError;
use super::revocations::Revocations;

#[derive(Debug)]
pub(super) struct Allowed(pub(super) AllowedNames);

#[derive(Debug)]
pub(super) struct AcceptedCertificates {
    allowed: Allowed,
    revoked: Revocations,
}

/// Why a certificate of a trusted authority is refused.
#[derive(Clone, Debug, thiserror::Error)]
enum Refused {
    #[error("the certificate cannot be read")]
    Unreadable,
    #[error("the certificate with the serial number {0} was revoked")]
    Revoked(String),
    /// It ends with etcd's words.
    #[error(
        "the certificate contains none of the allowed names: client certificate authentication failed"
    )]
    Name,
}

impl AcceptedCertificates {
    pub(super) fn read(config: &TlsConfig) -> Result<AcceptedCertificates, TlsError> {
        let revoked = config.revoked.as_deref().map(Revocations::read).transpose()?;
        let revoked = revoked.unwrap_or_default();
        Ok(AcceptedCertificates { allowed: Allowed(config.allowed.clone()), revoked })
    }

    /// Checks the certificates that the other side has shown, its own first.
    pub(super) fn check(&self, shown: &[CertificateDer<'_>]) -> io::Result<()> {
        shown.iter().try_for_each(|certificate| self.check_serial(certificate)).map_err(denied)?;
        match shown.first() {
            Some(own) if !self.allowed.allows(own) => Err(denied(Refused::Name)),
            _ => Ok(()),
        }
    }

    /// Checks that a certificate was not revoked. [`explain`] puts the error into words.
    pub(super) fn check_in_handshake(
        &self,
        certificate: &CertificateDer<'_>,
    ) -> Result<(), CertificateError> {
        self.check_serial(certificate)
            .map_err(|refused| CertificateError::Other(OtherError(Arc::new(refused))))
    }

    fn check_serial(&self, certificate: &CertificateDer<'_>) -> Result<(), Refused> {
        if self.revoked.is_empty() {
            return Ok(());
        }
        let (_, parsed) = parse_x509_certificate(certificate).map_err(|_| Refused::Unreadable)?;
        match self.revoked.contains(&parsed) {
            true => Err(Refused::Revoked(parsed.raw_serial_as_string())),
            false => Ok(()),
        }
    }
}

/// Puts a handshake into words that [`Allowed`] or the list of revoked certificates has ended.
pub(super) fn explain(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(CertificateError::NotValidForName)) => {
            denied(Refused::Name)
        }
        Some(rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(other))))
            if let Some(refused) = other.downcast_ref::<Refused>() =>
        {
            denied(refused.clone())
        }
        // Go's words, which scripts look for.
        Some(rustls::Error::AlertReceived(AlertDescription::BadCertificate)) => {
            io::Error::new(error.kind(), format!("{error} (remote error: tls: bad certificate)"))
        }
        _ => error,
    }
}

fn denied(refused: Refused) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, refused)
}

impl NameFilter for Allowed {
    fn allows(&self, certificate: &CertificateDer<'_>) -> bool {
        match &self.0 {
            AllowedNames::All => true,
            AllowedNames::Common(names) => {
                common_name(certificate).is_some_and(|name| names.contains(&name))
            }
            AllowedNames::Hosts(allowed) => {
                let hosts = Hosts::of(certificate);
                allowed.iter().any(|host| hosts.contain(host))
            }
        }
    }
}

/// The common name in a certificate: the user name of a client that shows it.
pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    names::common_name(certificate)
        .filter(|name| !name.is_empty() && !name.contains(char::is_control))
}
