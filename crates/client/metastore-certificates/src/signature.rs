//! Has a library verify the signature of one certificate. A signature with a weak hash is never valid.

use aws_lc_rs::rsa::RsaPssSaltLength;
use aws_lc_rs::signature::{
    RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512,
    VerificationAlgorithm as _,
};
use rustls::pki_types::SignatureVerificationAlgorithm;
use webpki::{aws_lc_rs as aws_lc, ring};
use x509_parser::certificate::X509Certificate;
use x509_parser::signature_algorithm::{RsaSsaPssParams, SignatureAlgorithm};

use crate::der::{self, BIT_STRING, Element, SEQUENCE};
use crate::identifiers::name_of;
use crate::rejection::Rejection;
use crate::{KeyKind, PublicKey};

/// # Errors
/// The algorithm is too weak, or the signature is not that of the issuer.
pub(crate) fn verify(
    signed: &X509Certificate<'_>,
    issuer: &X509Certificate<'_>,
) -> Result<(), Rejection> {
    let parts = der::sequence(signed.as_raw()).unwrap_or_default();
    let [
        body,
        Element { tag: SEQUENCE, content: outer },
        Element { tag: BIT_STRING, content: [0, signature @ ..] },
    ] = parts[..]
    else {
        return Err(Rejection::BadSignature);
    };
    // The signature covers only the algorithm in the body, which is its first sequence.
    let inner = der::elements(body.content).into_iter().flatten().find(|it| it.tag == SEQUENCE);
    if inner.is_none_or(|inner| inner.content != outer) {
        return Err(Rejection::BadSignature);
    }
    let (key, message) = (PublicKey::of(issuer.public_key())?, signed.tbs_certificate.as_ref());
    let is_valid = match SignatureAlgorithm::try_from(&signed.signature_algorithm) {
        Ok(SignatureAlgorithm::RSASSA_PSS(pss)) => is_valid_pss(&pss, &key, message, signature),
        _ => algorithm(signed.signature_algorithm.algorithm.to_id_string(), key.kind()).map(
            |found| {
                found.is_some_and(|it| it.verify_signature(key.bytes(), message, signature).is_ok())
            },
        ),
    };
    match is_valid {
        Ok(true) => Ok(()),
        Ok(false) => Err(Rejection::BadSignature),
        Err(Weak(id)) => {
            let subject = signed.subject().to_string();
            Err(Rejection::WeakSignature { subject, algorithm: name_of(&id) })
        }
    }
}

/// The identifier of an algorithm that is not accepted.
struct Weak(String);

/// `None` if the algorithm is for another kind of key. As in Go, its parameters do not count: some CAs write a null, and some nothing.
fn algorithm(
    id: String,
    key: KeyKind,
) -> Result<Option<&'static dyn SignatureVerificationAlgorithm>, Weak> {
    let rsa = |algorithm| matches!(key, KeyKind::Rsa { .. }).then_some(algorithm);
    let ecdsa = |p256, p384, p521| match key {
        KeyKind::P256 => Some(p256),
        KeyKind::P384 => Some(p384),
        KeyKind::P521 => Some(p521),
        KeyKind::Rsa { .. } | KeyKind::Ed25519 => None,
    };
    Ok(match id.as_str() {
        "1.2.840.113549.1.1.11" => rsa(ring::RSA_PKCS1_2048_8192_SHA256),
        "1.2.840.113549.1.1.12" => rsa(ring::RSA_PKCS1_2048_8192_SHA384),
        "1.2.840.113549.1.1.13" => rsa(ring::RSA_PKCS1_2048_8192_SHA512),
        "1.2.840.10045.4.3.2" => {
            ecdsa(aws_lc::ECDSA_P256_SHA256, aws_lc::ECDSA_P384_SHA256, aws_lc::ECDSA_P521_SHA256)
        }
        "1.2.840.10045.4.3.3" => {
            ecdsa(aws_lc::ECDSA_P256_SHA384, aws_lc::ECDSA_P384_SHA384, aws_lc::ECDSA_P521_SHA384)
        }
        "1.2.840.10045.4.3.4" => {
            ecdsa(aws_lc::ECDSA_P256_SHA512, aws_lc::ECDSA_P384_SHA512, aws_lc::ECDSA_P521_SHA512)
        }
        "1.3.101.112" => (key == KeyKind::Ed25519).then_some(aws_lc::ED25519),
        _ => return Err(Weak(id)),
    })
}

/// The salt may have any length: `openssl` chooses the longest one that fits.
fn is_valid_pss(
    pss: &RsaSsaPssParams<'_>,
    key: &PublicKey,
    message: &[u8],
    signature: &[u8],
) -> Result<bool, Weak> {
    let hash = pss.hash_algorithm_oid().to_id_string();
    let (algorithm, of_ring) = match hash.as_str() {
        "2.16.840.1.101.3.4.2.1" => {
            (&RSA_PSS_2048_8192_SHA256, ring::RSA_PSS_2048_8192_SHA256_LEGACY_KEY)
        }
        "2.16.840.1.101.3.4.2.2" => {
            (&RSA_PSS_2048_8192_SHA384, ring::RSA_PSS_2048_8192_SHA384_LEGACY_KEY)
        }
        "2.16.840.1.101.3.4.2.3" => {
            (&RSA_PSS_2048_8192_SHA512, ring::RSA_PSS_2048_8192_SHA512_LEGACY_KEY)
        }
        _ => return Err(Weak(hash)),
    };
    let (KeyKind::Rsa { .. }, Ok(salt_bytes)) = (key.kind(), u16::try_from(pss.salt_length()))
    else {
        return Ok(false);
    };
    // Go accepts only this length, but also with a modulus of 2047 bits, which AWS-LC rejects.
    if usize::from(salt_bytes) == algorithm.digest_algorithm().output_len() {
        return Ok(of_ring.verify_signature(key.bytes(), message, signature).is_ok());
    }
    let algorithm = algorithm.copy_with_pss_salt_length(RsaPssSaltLength::Custom(salt_bytes));
    Ok(algorithm.verify_sig(key.bytes(), message, signature).is_ok())
}
