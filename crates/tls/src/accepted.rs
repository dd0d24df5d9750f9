//! Which certificates of trusted authorities are accepted: allowed names, and those that were not revoked.
//!
//! The list of revoked certificates is compared as in etcd: a serial number counts for all authorities, also for those of the
//! chain, and neither the signature of the list nor its dates are verified. Whoever can write the file decides.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use config::{AllowedNames, TlsConfig};
use interop::pem::PemError;
use rustls::client::verify_server_name;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName};
use rustls::server::ParsedCertificate;
use x509_parser::{parse_x509_certificate, parse_x509_crl};

use super::TlsError;

pub(super) struct AcceptedCertificates {
    allowed: AllowedNames,
    /// Serial numbers, without leading zeros.
    revoked: BTreeSet<Vec<u8>>,
}

/// Why a certificate of a trusted authority is refused.
#[derive(Debug, thiserror::Error)]
enum Refused {
    #[error("the certificate cannot be read")]
    Unreadable,
    #[error("the certificate with the serial number {0} was revoked")]
    Revoked(String),
    #[error("the certificate contains none of the allowed names")]
    Name,
}

impl AcceptedCertificates {
    pub(super) fn read(config: &TlsConfig) -> Result<AcceptedCertificates, TlsError> {
        let revoked = config.revoked.as_deref().map(read_revoked).transpose()?.unwrap_or_default();
        Ok(AcceptedCertificates { allowed: config.allowed.clone(), revoked })
    }

    /// Checks the certificates that the other side has shown, its own first.
    pub(super) fn check(&self, shown: &[CertificateDer<'_>]) -> io::Result<()> {
        let denied = |refused| io::Error::new(io::ErrorKind::PermissionDenied, refused);
        shown.iter().try_for_each(|certificate| self.check_serial(certificate)).map_err(denied)?;
        match shown.first() {
            Some(own) if !self.has_allowed_name(own) => Err(denied(Refused::Name)),
            _ => Ok(()),
        }
    }

    fn check_serial(&self, certificate: &CertificateDer<'_>) -> Result<(), Refused> {
        if self.revoked.is_empty() {
            return Ok(());
        }
        let (_, parsed) = parse_x509_certificate(certificate).map_err(|_| Refused::Unreadable)?;
        match self.revoked.contains(&parsed.serial.to_bytes_be()) {
            true => Err(Refused::Revoked(parsed.raw_serial_as_string())),
            false => Ok(()),
        }
    }

    fn has_allowed_name(&self, certificate: &CertificateDer<'_>) -> bool {
        match &self.allowed {
            AllowedNames::All => true,
            AllowedNames::Common(names) => {
                common_name(certificate).is_some_and(|name| names.contains(&name))
            }
            AllowedNames::Hosts(hosts) => hosts.iter().any(|host| is_for_host(certificate, host)),
        }
    }
}

/// The common name in a certificate: the user name of a client that shows it.
pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    // The last one counts, as in Go.
    let name = certificate.subject().iter_common_name().last()?.as_str().ok()?;
    Some(name.to_owned()).filter(|name| !name.is_empty() && !name.contains(char::is_control))
}

/// Whether a certificate is for a host name or an IP address. Common names do not count.
pub(super) fn is_for_host(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let (Ok(parsed), Ok(name)) =
        (ParsedCertificate::try_from(certificate), ServerName::try_from(host))
    else {
        return false;
    };
    verify_server_name(&parsed, &name).is_ok()
}

/// The serial numbers in the lists of a file, which is in DER or PEM format.
fn read_revoked(path: &Path) -> Result<BTreeSet<Vec<u8>>, TlsError> {
    let fails =
        |source| PemError::Read { what: "the revoked certificates", path: path.into(), source };
    let bytes = std::fs::read(path).map_err(|error| fails(pem::Error::Io(error)))?;
    let mut lists: Vec<CertificateRevocationListDer<'_>> =
        CertificateRevocationListDer::pem_slice_iter(&bytes)
            .collect::<Result<_, _>>()
            .map_err(fails)?;
    if lists.is_empty() {
        lists.push(bytes.as_slice().into());
    }
    let mut revoked = BTreeSet::new();
    for list in &lists {
        let (_, list) =
            parse_x509_crl(list).map_err(|_| TlsError::NoRevocationList(path.to_owned()))?;
        let serials = list.iter_revoked_certificates();
        revoked.extend(serials.map(|certificate| certificate.user_certificate.to_bytes_be()));
    }
    Ok(revoked)
}
