//! Public keys, and which kinds of them are accepted.

use std::fmt;

use x509_parser::parse_x509_certificate;
use x509_parser::prelude::FromDer as _;
use x509_parser::public_key::PublicKey as ParsedKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use crate::der::{self, Element, INTEGER};
use crate::identifiers::name_of;
use crate::{Invalid, pem};

/// The size of a modulus with 2048 bits. Go accepts 1024 bits, which a well-funded attacker can factor.
const RSA_BYTES_MIN: usize = 256;
/// Go's limit for the other side of a handshake. Larger keys cost too much CPU time.
const RSA_BITS_MAX: usize = 8192;

/// A key that is strong enough.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicKey {
    kind: KeyKind,
    bytes: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    Rsa { bits: usize },
    P256,
    P384,
    P521,
    Ed25519,
}

impl PublicKey {
    /// Reads the first public key or certificate.
    ///
    /// # Errors
    /// There is none, or it is too weak.
    pub fn from_pem(pem: &[u8]) -> Result<PublicKey, Invalid> {
        // As in Go, the label of a block does not decide its format.
        let read = |der: &[u8]| match parse_x509_certificate(der) {
            Ok((_, certificate)) => Some(PublicKey::of(certificate.public_key())),
            Err(_) => PublicKey::from_der(der).or_else(|| PublicKey::from_pkcs1(der)),
        };
        let first = pem::blocks(pem).iter().find_map(|block| read(&block.der));
        first.unwrap_or(Err(Invalid::NoPublicKey))
    }

    /// `None` if the bytes are no `SubjectPublicKeyInfo`.
    fn from_der(der: &[u8]) -> Option<Result<PublicKey, Invalid>> {
        SubjectPublicKeyInfo::from_der(der).ok().map(|(_, info)| PublicKey::of(&info))
    }

    /// `None` if the bytes are no RSA key.
    pub(crate) fn from_pkcs1(der: &[u8]) -> Option<Result<PublicKey, Invalid>> {
        let [Element { tag: INTEGER, content: modulus }, Element { tag: INTEGER, .. }] =
            der::sequence(der)?[..]
        else {
            return None;
        };
        Some(KeyKind::of_modulus(modulus).map(|kind| PublicKey::new(kind, der)))
    }

    pub(crate) fn new(kind: KeyKind, bytes: &[u8]) -> PublicKey {
        PublicKey { kind, bytes: bytes.to_vec() }
    }

    pub(crate) fn of(info: &SubjectPublicKeyInfo<'_>) -> Result<PublicKey, Invalid> {
        let kind = match info.parsed() {
            Ok(ParsedKey::RSA(key)) => KeyKind::of_modulus(key.modulus)?,
            _ => {
                let curve = info.algorithm.parameters.as_ref().and_then(|any| any.as_oid().ok());
                KeyKind::named(&curve.as_ref().unwrap_or(&info.algorithm.algorithm).to_id_string())?
            }
        };
        Ok(PublicKey::new(kind, &info.subject_public_key.data))
    }

    pub fn kind(&self) -> KeyKind {
        self.kind
    }

    /// The key as certificates contain it: PKCS #1 for RSA, and otherwise a point.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

impl KeyKind {
    /// From the identifier of a curve.
    pub(crate) fn named(id: &str) -> Result<KeyKind, Invalid> {
        match id {
            "1.2.840.10045.3.1.7" => Ok(KeyKind::P256),
            "1.3.132.0.34" => Ok(KeyKind::P384),
            "1.3.132.0.35" => Ok(KeyKind::P521),
            "1.3.101.112" => Ok(KeyKind::Ed25519),
            other => Err(Invalid::KeyType(name_of(other))),
        }
    }

    pub(crate) fn of_modulus(modulus: &[u8]) -> Result<KeyKind, Invalid> {
        let zeros = modulus.iter().take_while(|byte| **byte == 0).count();
        let bytes = modulus.len() - zeros;
        let bits = bytes * 8 - modulus.get(zeros).map_or(0, |first| first.leading_zeros() as usize);
        if bytes < RSA_BYTES_MIN {
            Err(Invalid::WeakRsa { bits })
        } else if bits > RSA_BITS_MAX {
            Err(Invalid::LargeRsa { bits })
        } else {
            Ok(KeyKind::Rsa { bits })
        }
    }
}

impl fmt::Display for KeyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            KeyKind::Rsa { bits } => return write!(f, "RSA with {bits} bits"),
            KeyKind::P256 => "P-256",
            KeyKind::P384 => "P-384",
            KeyKind::P521 => "P-521",
            KeyKind::Ed25519 => "Ed25519",
        })
    }
}
