//! Has a library verify the signature of one certificate. [The rules](crate::rules) decide whether its algorithm is strong enough.

use openssl::error::ErrorStack;
use openssl::pkey::PKey;
use openssl::x509::X509;
use rustls::pki_types::SubjectPublicKeyInfoDer;
use webpki::RawPublicKeyEntity;
use x509_parser::certificate::X509Certificate;

use crate::algorithms::ALGORITHMS;
use crate::der::{self, BIT_STRING, Element, SEQUENCE};

/// ring is faster. OpenSSL also knows larger RSA keys, other parameters of RSA-PSS, and the weak hashes that errors should name.
pub(crate) fn is_valid(signed: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> bool {
    let key = issuer.public_key().raw;
    // Only the second mention of the algorithm is covered by the signature.
    signed.signature_algorithm == signed.tbs_certificate.signature
        && (ring_accepts(signed, key) || openssl_accepts(signed, key).unwrap_or(false))
}

fn ring_accepts(signed: &X509Certificate<'_>, key: &[u8]) -> bool {
    let parts = der::sequence(signed.as_raw()).unwrap_or_default();
    let [
        _,
        Element { tag: SEQUENCE, content: algorithm },
        Element { tag: BIT_STRING, content: [0, signature @ ..] },
    ] = parts[..]
    else {
        return false;
    };
    let key = SubjectPublicKeyInfoDer::from(key);
    let Ok(key) = RawPublicKeyEntity::try_from(&key) else { return false };
    ALGORITHMS.all.iter().any(|each| {
        each.signature_alg_id().as_ref() == algorithm
            && key.verify_signature(*each, signed.tbs_certificate.as_ref(), signature).is_ok()
    })
}

fn openssl_accepts(signed: &X509Certificate<'_>, key: &[u8]) -> Result<bool, ErrorStack> {
    let key = PKey::public_key_from_der(key)?;
    let is_valid = X509::from_der(signed.as_raw())?.verify(&key)?;
    // A failure leaves errors in a queue of this thread, which later calls would report.
    drop(ErrorStack::get());
    Ok(is_valid)
}
