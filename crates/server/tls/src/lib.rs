//! TLS for the listeners and for connections to other members.
//!
//! ```text
//! --cert-file, --key-file ─┬▶ ServerTls ─▶ listen: handshake, then HTTP as without TLS
//! --auto-tls ─▶ fixtures/ ─┘     ▲
//!                               reload: reads the files again when they change
//!                                ▼
//! --peer-… ─────────────────▶ ClientTls ─▶ peer-dial
//! ```
//!
//! A certificate of the other side is verified in two steps: during the handshake its signatures and dates, and after it
//! the names that are allowed, the list of revoked certificates, and the address of a member.
//!
//! [`metastore_certificates`] does the first step, and reads the keys.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests have threads of their own"))]

mod accepted;
mod address;
pub mod changed_files;
mod client;
mod client_stream;
mod client_verifier;
mod credentials;
mod expiry;
mod generated;
mod open_connections;
mod own_certificates;
mod reload;
mod revocations;
mod server;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use config::{Certificate, CertificateFiles, CipherSuites, TlsConfig, TlsVersion, TlsVersions};
use metastore_certificates::files::{self, FileError};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::sign::SingleCertAndKey;
use rustls::{SupportedProtocolVersion, version};

pub use client::ClientTls;
pub use client_stream::ClientStream;
pub use metastore_certificates::Authorities;
pub use metastore_certificates::files::authorities as read_authorities;
pub use open_connections::Rejection;
pub use reload::{Reloading, TlsFiles};
pub use server::{Accepted, MemberCertificate, ServerTls};

/// Why TLS cannot be used as configured.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{} contains no list of revoked certificates", .0.display())]
    NoRevocationList(PathBuf),
    #[error("generate a certificate in {}", folder.display())]
    Generate { folder: PathBuf, source: generated::GenerateError },
    #[error("set up TLS")]
    Setup(#[from] rustls::Error),
}

/// Reads the files of a configuration without using them. Certificates that a start would generate are left out.
///
/// # Errors
/// A file cannot be read, or a certificate cannot be used.
pub fn check_files(config: &TlsConfig) -> Result<(), TlsError> {
    if let Some(Certificate::Files(_)) = &config.certificate {
        ServerTls::new(config)?;
    }
    let Some(files) = &config.client_certificate else { return Ok(()) };
    read_identity(files).map(|_| ())
}

/// Everything that a member supports, including the key exchange `X25519MLKEM768`, which Go's clients prefer.
///
/// Without a post-quantum group, rustls asks for P-384, which costs a second round trip.
pub fn all_algorithms() -> CryptoProvider {
    let signature_verification_algorithms =
        metastore_certificates::provider().signature_verification_algorithms;
    CryptoProvider { signature_verification_algorithms, ..aws_lc_rs::default_provider() }
}

/// The algorithms that the configuration allows.
fn provider(config: &TlsConfig) -> Arc<CryptoProvider> {
    let mut provider = all_algorithms();
    if let CipherSuites::Only(names) = &config.cipher_suites {
        provider.cipher_suites.retain(|suite| {
            let name = suite.suite().as_str();
            suite.tls13().is_some() || name.is_some_and(|name| names.contains(&name))
        });
    }
    Arc::new(provider)
}

fn versions(accepted: TlsVersions) -> Vec<&'static SupportedProtocolVersion> {
    let all = [(TlsVersion::Tls12, &version::TLS12), (TlsVersion::Tls13, &version::TLS13)];
    let accepted =
        all.into_iter().filter(|(version, _)| (accepted.min..=accepted.max).contains(version));
    accepted.map(|(_, version)| version).collect()
}

fn authorities(config: &TlsConfig) -> Result<Arc<Authorities>, TlsError> {
    let trusted = trusted(config.trusted_ca.as_deref())?;
    Ok(Arc::new(trusted.with_filter(accepted::Allowed(config.allowed.clone()))))
}

/// The authorities in a file, or those that the system trusts.
fn trusted(file: Option<&Path>) -> Result<Authorities, TlsError> {
    let Some(path) = file else {
        return Ok(Authorities::of_the_system().unwrap_or_else(|| {
            // A single member never verifies another one.
            tracing::warn!(
                "no CA is configured and the system trusts none, so every certificate will be rejected: set --trusted-ca-file or \
                 --peer-trusted-ca-file"
            );
            Authorities::default()
        }));
    };
    let authorities = read_authorities(path)?;
    // The other CAs of the file still work.
    for reason in authorities.weak_keys() {
        tracing::warn!(path = %path.display(), reason, "the certificates of a CA will be rejected");
    }
    Ok(authorities)
}

fn read_identity(own: &CertificateFiles) -> Result<Arc<SingleCertAndKey>, TlsError> {
    Ok(files::identity(&own.certificate, &own.key)?.into_resolver())
}

#[cfg(test)]
mod tests;
