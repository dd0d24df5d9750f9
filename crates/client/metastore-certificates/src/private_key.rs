//! Private keys. AWS-LC reads them and signs, because ring has neither P-521 nor RSA above 4096 bits.

mod unusable;

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::error::Unspecified;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RsaKeyPair};
use rustls::sign::{Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};

use crate::der::{self, Element, SEQUENCE};
use crate::{Invalid, KeyKind, PublicKey, pem};

/// What precedes an Ed25519 key in version 2 of PKCS #8, after the header of the sequence.
const ED25519_VERSION_2: &[u8] = b"\x02\x01\x01\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
const ED25519_BYTES: usize = 32;
const RSA_IDENTIFIER: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01";

/// A key that is strong enough.
#[derive(Clone)]
pub struct PrivateKey {
    pair: Arc<Pair>,
    public: PublicKey,
}

enum Pair {
    Rsa(RsaKeyPair),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

impl PrivateKey {
    /// Reads the first private key.
    ///
    /// # Errors
    /// There is none, or it is encrypted or too weak.
    pub fn from_pem(pem: &[u8]) -> Result<PrivateKey, Invalid> {
        match pem::blocks(pem).iter().find(|block| block.label.ends_with("PRIVATE KEY")) {
            None => Err(Invalid::NoPrivateKey),
            Some(block) if block.is_encrypted => Err(Invalid::Encrypted),
            Some(block) => PrivateKey::from_der(&block.der),
        }
    }

    /// Reads PKCS #1, PKCS #8 or SEC 1.
    ///
    /// # Errors
    /// The bytes are no key, or it is too weak.
    pub fn from_der(der: &[u8]) -> Result<PrivateKey, Invalid> {
        let key = read_rsa(der).or_else(|| read_ecdsa(der)).or_else(|| read_ed25519(der));
        key.ok_or_else(|| unusable::reason(der).unwrap_or(Invalid::NoPrivateKey))
    }

    pub fn public(&self) -> &PublicKey {
        &self.public
    }

    /// The key in the form of PKCS #8 that every library reads.
    ///
    /// # Errors
    /// AWS-LC cannot write it.
    pub fn to_pkcs8(&self) -> Result<Vec<u8>, Invalid> {
        let written = match &*self.pair {
            Pair::Rsa(pair) => pair.as_der().map(|der| der.as_ref().to_vec()),
            Pair::Ecdsa(pair) => pair.to_pkcs8v1().map(|der| der.as_ref().to_vec()),
            Pair::Ed25519(pair) => pair.to_pkcs8v1().map(|der| der.as_ref().to_vec()),
        };
        written.map_err(|_| Invalid::NoPrivateKey)
    }

    /// An RSA key in the form of PKCS #1. `None` for other keys.
    pub fn to_pkcs1(&self) -> Option<Vec<u8>> {
        let Pair::Rsa(pair) = &*self.pair else { return None };
        let pkcs8 = pair.as_der().ok()?;
        let [_version, _algorithm, key] = der::sequence(pkcs8.as_ref())?[..] else { return None };
        Some(key.content.to_vec())
    }

    /// The schemes that this key signs with, the preferred one first.
    fn schemes(&self) -> &'static [SignatureScheme] {
        match self.public.kind() {
            KeyKind::Rsa { .. } => &[
                SignatureScheme::RSA_PSS_SHA512,
                SignatureScheme::RSA_PSS_SHA384,
                SignatureScheme::RSA_PSS_SHA256,
                SignatureScheme::RSA_PKCS1_SHA512,
                SignatureScheme::RSA_PKCS1_SHA384,
                SignatureScheme::RSA_PKCS1_SHA256,
            ],
            KeyKind::P256 => &[SignatureScheme::ECDSA_NISTP256_SHA256],
            KeyKind::P384 => &[SignatureScheme::ECDSA_NISTP384_SHA384],
            KeyKind::P521 => &[SignatureScheme::ECDSA_NISTP521_SHA512],
            KeyKind::Ed25519 => &[SignatureScheme::ED25519],
        }
    }
}

fn read_rsa(der: &[u8]) -> Option<PrivateKey> {
    // As in Go, the parameters in PKCS #8 do not count.
    let pkcs1 = match der::elements(der::first(der)?.content)?[..] {
        [_, Element { tag: SEQUENCE, content }, key, ..] if content.starts_with(RSA_IDENTIFIER) => {
            key.content
        }
        _ => der,
    };
    let pair = RsaKeyPair::from_der(pkcs1).ok()?;
    let public = PublicKey::from_pkcs1(pair.public_key().as_ref())?.ok()?;
    Some(PrivateKey { pair: Arc::new(Pair::Rsa(pair)), public })
}

fn read_ecdsa(der: &[u8]) -> Option<PrivateKey> {
    let curves = [
        (KeyKind::P256, &signature::ECDSA_P256_SHA256_ASN1_SIGNING),
        (KeyKind::P384, &signature::ECDSA_P384_SHA384_ASN1_SIGNING),
        (KeyKind::P521, &signature::ECDSA_P521_SHA512_ASN1_SIGNING),
    ];
    curves.into_iter().find_map(|(kind, algorithm)| {
        let pair = EcdsaKeyPair::from_private_key_der(algorithm, der).ok()?;
        let public = PublicKey::new(kind, pair.public_key().as_ref());
        Some(PrivateKey { pair: Arc::new(Pair::Ecdsa(pair)), public })
    })
}

fn read_ed25519(der: &[u8]) -> Option<PrivateKey> {
    // Programs disagree on the tag of the public key in version 2. Go ignores that field.
    let version_2 = der.get(2..).and_then(|fields| fields.strip_prefix(ED25519_VERSION_2));
    let pair = match version_2.and_then(|rest| rest.get(..ED25519_BYTES)) {
        Some(seed) => Ed25519KeyPair::from_seed_unchecked(seed).ok()?,
        None => Ed25519KeyPair::from_pkcs8(der).ok()?,
    };
    let public = PublicKey::new(KeyKind::Ed25519, pair.public_key().as_ref());
    Some(PrivateKey { pair: Arc::new(Pair::Ed25519(pair)), public })
}

impl SigningKey for PrivateKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let scheme = *self.schemes().iter().find(|scheme| offered.contains(scheme))?;
        Some(Box::new(SchemeSigner { key: self.clone(), scheme }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.public.kind() {
            KeyKind::Rsa { .. } => SignatureAlgorithm::RSA,
            KeyKind::P256 | KeyKind::P384 | KeyKind::P521 => SignatureAlgorithm::ECDSA,
            KeyKind::Ed25519 => SignatureAlgorithm::ED25519,
        }
    }
}

/// The key is secret.
impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PrivateKey").field("kind", &self.public.kind()).finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct SchemeSigner {
    key: PrivateKey,
    /// One of the schemes of the key.
    scheme: SignatureScheme,
}

impl Signer for SchemeSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signature = match &*self.key.pair {
            Pair::Rsa(pair) => sign_with_rsa(pair, self.scheme, message),
            Pair::Ecdsa(pair) => {
                pair.sign(&SystemRandom::new(), message).map(|it| it.as_ref().to_vec())
            }
            Pair::Ed25519(pair) => pair.try_sign(message).map(|it| it.as_ref().to_vec()),
        };
        signature.map_err(|error| rustls::Error::General(format!("sign: {error}")))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}

fn sign_with_rsa(
    pair: &RsaKeyPair,
    scheme: SignatureScheme,
    message: &[u8],
) -> Result<Vec<u8>, Unspecified> {
    let encoding = match scheme {
        SignatureScheme::RSA_PSS_SHA256 => &signature::RSA_PSS_SHA256,
        SignatureScheme::RSA_PSS_SHA384 => &signature::RSA_PSS_SHA384,
        SignatureScheme::RSA_PSS_SHA512 => &signature::RSA_PSS_SHA512,
        SignatureScheme::RSA_PKCS1_SHA256 => &signature::RSA_PKCS1_SHA256,
        SignatureScheme::RSA_PKCS1_SHA384 => &signature::RSA_PKCS1_SHA384,
        SignatureScheme::RSA_PKCS1_SHA512 => &signature::RSA_PKCS1_SHA512,
        _ => return Err(Unspecified),
    };
    let mut signature = vec![0; pair.public_modulus_len()];
    pair.sign(encoding, &SystemRandom::new(), message, &mut signature)?;
    Ok(signature)
}
