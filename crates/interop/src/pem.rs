//! Reads certificates and keys from files in PEM format.

use std::path::{Path, PathBuf};

use rustls::RootCertStore;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

#[derive(Debug, thiserror::Error)]
pub enum PemError {
    #[error("read {what} in {}", path.display())]
    Read { what: &'static str, path: PathBuf, source: pem::Error },
    #[error("{} contains no certificate", .0.display())]
    Empty(PathBuf),
    #[error("use the certificate in {}", path.display())]
    Certificate { path: PathBuf, source: rustls::Error },
}

/// The certificates in a file, which must contain at least one.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let failed = |source| PemError::Read { what: "the certificates", path: path.into(), source };
    let read = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    let certificates: Vec<_> = read.map_err(failed)?;
    if certificates.is_empty() { Err(PemError::Empty(path.into())) } else { Ok(certificates) }
}

/// The certificates in a file, as trusted CAs.
pub fn authorities(path: &Path) -> Result<RootCertStore, PemError> {
    let mut authorities = RootCertStore::empty();
    for certificate in certificates(path)? {
        let added = authorities.add(certificate);
        added.map_err(|source| PemError::Certificate { path: path.into(), source })?;
    }
    Ok(authorities)
}

pub fn key(path: &Path) -> Result<PrivateKeyDer<'static>, PemError> {
    let failed = |source| PemError::Read { what: "the key", path: path.into(), source };
    PrivateKeyDer::from_pem_file(path).map_err(failed)
}
