//! Signatures of tokens with ring. RSA keys sign as in TLS, because ring signs with at most 4096 bits.

use jsonwebtoken::crypto::{CryptoProvider, JwtSigner, JwtVerifier, KeyUtils};
use jsonwebtoken::signature::{Error, Signer, Verifier};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, EncodingKey, errors};
use metastore_certificates::PrivateKey;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, UnparsedPublicKey,
    VerificationAlgorithm,
};
use rustls::SignatureScheme;
use rustls::sign::SigningKey as _;

/// Makes `jsonwebtoken` use this module.
pub(super) fn install() {
    static PROVIDER: CryptoProvider = CryptoProvider {
        signer_factory: |algorithm, key| Ok(Key::new(*algorithm, key.family(), key)?),
        verifier_factory: |algorithm, key| Ok(Key::new(*algorithm, key.family(), key)?),
        key_utils: KeyUtils::new_unimplemented(),
    };
    // It fails if it was installed before.
    let _ = PROVIDER.install_default();
}

/// A key with the algorithm that it is used for.
struct Key<K> {
    algorithm: Algorithm,
    key: K,
}

impl<K: Clone> Key<K> {
    fn new(algorithm: Algorithm, family: AlgorithmFamily, key: &K) -> errors::Result<Box<Key<K>>> {
        if algorithm.family() != family {
            return Err(errors::ErrorKind::InvalidKeyFormat.into());
        }
        Ok(Box::new(Key { algorithm, key: key.clone() }))
    }
}

fn ecdsa(algorithm: Algorithm) -> &'static EcdsaSigningAlgorithm {
    match algorithm {
        Algorithm::ES384 => &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
        _ => &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
    }
}

fn hash(algorithm: Algorithm) -> hmac::Algorithm {
    match algorithm {
        Algorithm::HS384 => hmac::HMAC_SHA384,
        Algorithm::HS512 => hmac::HMAC_SHA512,
        _ => hmac::HMAC_SHA256,
    }
}

impl Signer<Vec<u8>> for Key<EncodingKey> {
    fn try_sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let (bytes, random) = (self.key.as_bytes(), SystemRandom::new());
        let rsa = |scheme| {
            let key = PrivateKey::from_der(bytes).map_err(Error::from_source)?;
            key.choose_scheme(&[scheme])
                .ok_or_else(Error::new)?
                .sign(message)
                .map_err(Error::from_source)
        };
        match self.algorithm {
            Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512 => {
                let key = hmac::Key::new(hash(self.algorithm), bytes);
                Ok(hmac::sign(&key, message).as_ref().to_vec())
            }
            Algorithm::ES256 | Algorithm::ES384 => {
                let pair = EcdsaKeyPair::from_pkcs8(ecdsa(self.algorithm), bytes, &random);
                let signed = pair.map_err(|_| Error::new())?.sign(&random, message);
                Ok(signed.map_err(|_| Error::new())?.as_ref().to_vec())
            }
            Algorithm::EdDSA => {
                let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(bytes);
                Ok(pair.map_err(|_| Error::new())?.sign(message).as_ref().to_vec())
            }
            Algorithm::RS256 => rsa(SignatureScheme::RSA_PKCS1_SHA256),
            Algorithm::RS384 => rsa(SignatureScheme::RSA_PKCS1_SHA384),
            Algorithm::RS512 => rsa(SignatureScheme::RSA_PKCS1_SHA512),
            Algorithm::PS256 => rsa(SignatureScheme::RSA_PSS_SHA256),
            Algorithm::PS384 => rsa(SignatureScheme::RSA_PSS_SHA384),
            Algorithm::PS512 => rsa(SignatureScheme::RSA_PSS_SHA512),
            // A newer version of the library may know more.
            _ => Err(Error::new()),
        }
    }
}

impl Verifier<Vec<u8>> for Key<DecodingKey> {
    fn verify(&self, message: &[u8], signed: &Vec<u8>) -> Result<(), Error> {
        let bytes = self.key.try_get_as_bytes().map_err(Error::from_source)?;
        let algorithm: &dyn VerificationAlgorithm = match self.algorithm {
            Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512 => {
                let key = hmac::Key::new(hash(self.algorithm), bytes);
                return hmac::verify(&key, message, signed).map_err(|_| Error::new());
            }
            Algorithm::ES256 => &signature::ECDSA_P256_SHA256_FIXED,
            Algorithm::ES384 => &signature::ECDSA_P384_SHA384_FIXED,
            Algorithm::EdDSA => &signature::ED25519,
            Algorithm::RS256 => &signature::RSA_PKCS1_2048_8192_SHA256,
            Algorithm::RS384 => &signature::RSA_PKCS1_2048_8192_SHA384,
            Algorithm::RS512 => &signature::RSA_PKCS1_2048_8192_SHA512,
            Algorithm::PS256 => &signature::RSA_PSS_2048_8192_SHA256,
            Algorithm::PS384 => &signature::RSA_PSS_2048_8192_SHA384,
            Algorithm::PS512 => &signature::RSA_PSS_2048_8192_SHA512,
            _ => return Err(Error::new()),
        };
        UnparsedPublicKey::new(algorithm, bytes).verify(message, signed).map_err(|_| Error::new())
    }
}

impl JwtSigner for Key<EncodingKey> {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

impl JwtVerifier for Key<DecodingKey> {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}
