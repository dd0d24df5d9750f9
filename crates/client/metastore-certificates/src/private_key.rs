//! Private keys. OpenSSL reads them and signs, because ring has neither P-521 nor RSA above 4096 bits.

use std::fmt;

use openssl::ec::{EcGroup, EcKey};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::pkey::{Id, PKey, Private};
use openssl::rsa::Padding;
use openssl::sign::RsaPssSaltlen;
use rustls::sign::{Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};

use crate::{Invalid, KeyKind, PublicKey, pem};

/// What precedes an Ed25519 key in version 2 of PKCS #8, after the header of the sequence.
const ED25519_VERSION_2: &[u8] = b"\x02\x01\x01\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
const ED25519_BYTES: usize = 32;

/// A key that is strong enough.
#[derive(Clone)]
pub struct PrivateKey {
    key: PKey<Private>,
    public: PublicKey,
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
        let key = parse(der).map_err(|_| Invalid::NoPrivateKey)?;
        let public = key.public_key_to_der().ok().and_then(|der| PublicKey::from_der(&der));
        Ok(PrivateKey { key, public: public.ok_or(Invalid::NoPrivateKey)?? })
    }

    pub fn public(&self) -> &PublicKey {
        &self.public
    }

    /// The key in the form of PKCS #8 that every library reads.
    ///
    /// # Errors
    /// OpenSSL cannot write it.
    pub fn to_pkcs8(&self) -> Result<Vec<u8>, Invalid> {
        self.key.private_key_to_pkcs8().map_err(|_| Invalid::NoPrivateKey)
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

fn parse(der: &[u8]) -> Result<PKey<Private>, ErrorStack> {
    // OpenSSL 3.0 reads only version 1.
    let version_2 = der.get(2..).and_then(|fields| fields.strip_prefix(ED25519_VERSION_2));
    if let Some(seed) = version_2.and_then(|rest| rest.get(..ED25519_BYTES)) {
        return PKey::private_key_from_raw_bytes(seed, Id::ED25519);
    }
    let key = PKey::private_key_from_der(der)?;
    if key.id() != Id::EC {
        return Ok(key);
    }
    let read = key.ec_key()?;
    let Some(curve) = read.group().curve_name() else { return Ok(key) };
    // A file may omit or compress the public point. A new key is written with the whole point, as in certificates.
    let group = EcGroup::from_curve_name(curve)?;
    let whole = EcKey::from_private_components(&group, read.private_key(), read.public_key())?;
    whole.check_key()?;
    PKey::from_ec_key(whole)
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
        let signer = self.prepare();
        let signature = signer.and_then(|mut signer| signer.sign_oneshot_to_vec(message));
        signature.map_err(|error| rustls::Error::General(format!("sign: {error}")))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}

impl SchemeSigner {
    fn prepare(&self) -> Result<openssl::sign::Signer<'_>, ErrorStack> {
        use SignatureScheme::*;
        let hash = match self.scheme {
            ED25519 => return openssl::sign::Signer::new_without_digest(&self.key.key),
            RSA_PSS_SHA256 | RSA_PKCS1_SHA256 | ECDSA_NISTP256_SHA256 => MessageDigest::sha256(),
            RSA_PSS_SHA384 | RSA_PKCS1_SHA384 | ECDSA_NISTP384_SHA384 => MessageDigest::sha384(),
            _ => MessageDigest::sha512(),
        };
        let mut signer = openssl::sign::Signer::new(hash, &self.key.key)?;
        if matches!(self.scheme, RSA_PSS_SHA256 | RSA_PSS_SHA384 | RSA_PSS_SHA512) {
            signer.set_rsa_padding(Padding::PKCS1_PSS)?;
            signer.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        Ok(signer)
    }
}
