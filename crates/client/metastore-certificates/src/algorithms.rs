//! The algorithms that verify the signatures of a handshake.
//!
//! AWS-LC has all curves. RSA is that of ring, which accepts a modulus of 2047 bits: some programs generate one when asked for 2048.

use rustls::SignatureScheme;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use webpki::{aws_lc_rs as aws_lc, ring};

/// The cipher suites and key exchanges of ring, with all signatures that Go verifies except SHA-1.
#[expect(
    deprecated,
    reason = "with the features of two providers, rustls has no default for the rest of a program"
)]
pub fn provider() -> CryptoProvider {
    CryptoProvider {
        signature_verification_algorithms: ALGORITHMS,
        ..rustls::crypto::ring::default_provider()
    }
}

pub(crate) static ALGORITHMS: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
    all: &[
        aws_lc::ECDSA_P256_SHA256,
        aws_lc::ECDSA_P256_SHA384,
        aws_lc::ECDSA_P256_SHA512,
        aws_lc::ECDSA_P384_SHA256,
        aws_lc::ECDSA_P384_SHA384,
        aws_lc::ECDSA_P384_SHA512,
        aws_lc::ECDSA_P521_SHA256,
        aws_lc::ECDSA_P521_SHA384,
        aws_lc::ECDSA_P521_SHA512,
        aws_lc::ED25519,
        ring::RSA_PSS_2048_8192_SHA256_LEGACY_KEY,
        ring::RSA_PSS_2048_8192_SHA384_LEGACY_KEY,
        ring::RSA_PSS_2048_8192_SHA512_LEGACY_KEY,
        ring::RSA_PKCS1_2048_8192_SHA256,
        ring::RSA_PKCS1_2048_8192_SHA384,
        ring::RSA_PKCS1_2048_8192_SHA512,
        ring::RSA_PKCS1_2048_8192_SHA256_ABSENT_PARAMS,
        ring::RSA_PKCS1_2048_8192_SHA384_ABSENT_PARAMS,
        ring::RSA_PKCS1_2048_8192_SHA512_ABSENT_PARAMS,
    ],
    // TLS 1.3 uses only the first algorithm of a scheme. In TLS 1.2, a scheme does not fix the curve.
    mapping: &[
        (
            SignatureScheme::ECDSA_NISTP384_SHA384,
            &[aws_lc::ECDSA_P384_SHA384, aws_lc::ECDSA_P256_SHA384, aws_lc::ECDSA_P521_SHA384],
        ),
        (
            SignatureScheme::ECDSA_NISTP256_SHA256,
            &[aws_lc::ECDSA_P256_SHA256, aws_lc::ECDSA_P384_SHA256, aws_lc::ECDSA_P521_SHA256],
        ),
        (
            SignatureScheme::ECDSA_NISTP521_SHA512,
            &[aws_lc::ECDSA_P521_SHA512, aws_lc::ECDSA_P384_SHA512, aws_lc::ECDSA_P256_SHA512],
        ),
        (SignatureScheme::ED25519, &[aws_lc::ED25519]),
        (SignatureScheme::RSA_PSS_SHA512, &[ring::RSA_PSS_2048_8192_SHA512_LEGACY_KEY]),
        (SignatureScheme::RSA_PSS_SHA384, &[ring::RSA_PSS_2048_8192_SHA384_LEGACY_KEY]),
        (SignatureScheme::RSA_PSS_SHA256, &[ring::RSA_PSS_2048_8192_SHA256_LEGACY_KEY]),
        (SignatureScheme::RSA_PKCS1_SHA512, &[ring::RSA_PKCS1_2048_8192_SHA512]),
        (SignatureScheme::RSA_PKCS1_SHA384, &[ring::RSA_PKCS1_2048_8192_SHA384]),
        (SignatureScheme::RSA_PKCS1_SHA256, &[ring::RSA_PKCS1_2048_8192_SHA256]),
    ],
};
