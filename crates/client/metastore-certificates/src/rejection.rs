//! Why the certificate of the other side is rejected, in words and as an error of rustls, which chooses the alert.

use std::fmt;
use std::sync::Arc;

use rustls::pki_types::UnixTime;
use rustls::{CertificateError, OtherError};
use x509_parser::certificate::X509Certificate;
use x509_parser::error::X509Error;

use crate::Invalid;

/// Names from certificates are printed with escapes, because anybody can send them.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("it cannot be read")]
    Unreadable,
    #[error("no trusted CA has signed it")]
    UnknownIssuer,
    #[error("its signature is wrong")]
    BadSignature,
    #[error("it has expired: renew it")]
    Expired { now: UnixTime, end: UnixTime },
    #[error("it is not valid yet: compare the clocks")]
    NotYetValid { now: UnixTime, start: UnixTime },
    #[error("its critical extension {0} is unknown")]
    Extension(String),
    #[error("its extended key usage lacks {0}")]
    Usage(&'static str),
    #[error(transparent)]
    Key(#[from] Invalid),
    #[error("{subject:?} is signed with {algorithm}, which is too weak: sign it with SHA-256")]
    WeakSignature { subject: String, algorithm: String },
    #[error("it may not sign certificates: it needs CA:TRUE and keyCertSign")]
    MayNotSign,
    #[error("its path length constraint allows fewer CAs below it")]
    PathLength,
    #[error("its name constraints exclude {0:?}")]
    Excluded(String),
    #[error("its name constraints do not permit {0:?}")]
    NotPermitted(String),
    #[error("its name constraints cannot be applied to {0:?}, which contains no valid domain")]
    Incomparable(String),
    #[error("its name constraints are malformed")]
    MalformedConstraints,
    #[error("its critical name constraints may only have the kinds DNS, IP, URI and email")]
    UnknownConstraint,
    #[error("its name constraints would have to be compared with too many names")]
    TooManyNames,
    #[error("a CA requires a policy that not all certificates below it have")]
    Policy,
    #[error(
        "its intermediate certificates form too many paths: remove those that it does not need"
    )]
    TooManyPaths,
    #[error("the CA {subject:?}: {rejection}")]
    OfCa { subject: String, rejection: Box<Rejection> },
}

impl Rejection {
    pub(crate) fn of_ca(self, ca: &X509Certificate<'_>) -> Rejection {
        Rejection::OfCa { subject: ca.subject().to_string(), rejection: Box::new(self) }
    }
}

impl From<X509Error> for Rejection {
    fn from(_: X509Error) -> Rejection {
        Rejection::Unreadable
    }
}

impl From<Rejection> for rustls::Error {
    fn from(rejection: Rejection) -> rustls::Error {
        rustls::Error::InvalidCertificate(match rejection {
            Rejection::Unreadable => CertificateError::BadEncoding,
            Rejection::UnknownIssuer => CertificateError::UnknownIssuer,
            Rejection::BadSignature => CertificateError::BadSignature,
            Rejection::Expired { now, end } => {
                CertificateError::ExpiredContext { time: now, not_after: end }
            }
            Rejection::NotYetValid { now, start } => {
                CertificateError::NotValidYetContext { time: now, not_before: start }
            }
            other => CertificateError::Other(OtherError(Arc::new(InWords(other)))),
        })
    }
}

/// rustls shows the errors of others with `Debug`.
#[derive(thiserror::Error)]
#[error(transparent)]
struct InWords(Rejection);

impl fmt::Debug for InWords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}
