//! The keys of test certificates.

use aws_lc_rs::digest::{SHA256, SHA384, SHA512};
use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RsaKeyPair};

use super::der::{self, identifier, sequence};

pub enum Key {
    Rsa(RsaKeyPair),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
    /// A private and a public key in PEM format, which AWS-LC does not read.
    Weak(&'static str),
}

impl Key {
    pub(super) fn new(kind: &str) -> Key {
        let ecdsa = |curve| Key::Ecdsa(EcdsaKeyPair::generate(curve).expect("a key"));
        match kind {
            "P-224" => Key::Weak(include_str!("P-224.pem")),
            "P-256" => ecdsa(&signature::ECDSA_P256_SHA256_ASN1_SIGNING),
            "P-384" => ecdsa(&signature::ECDSA_P384_SHA384_ASN1_SIGNING),
            "P-521" => ecdsa(&signature::ECDSA_P521_SHA512_ASN1_SIGNING),
            "ed25519" => Key::Ed25519(Ed25519KeyPair::generate().expect("a key")),
            "1024" => Key::Weak(include_str!("1024.pem")),
            "2048" => Key::Rsa(RsaKeyPair::generate(KeySize::Rsa2048).expect("a key")),
            // Generating one takes ten seconds or more.
            "8192" => {
                let stored = pem::parse(include_str!("8192.pem")).expect("a block");
                Key::Rsa(RsaKeyPair::from_pkcs8(stored.contents()).expect("a key"))
            }
            other => panic!("there is no key of the kind {other}"),
        }
    }

    pub fn public_pem(&self) -> Vec<u8> {
        der::pem("PUBLIC KEY", &self.public_der())
    }

    pub(super) fn public_der(&self) -> Vec<u8> {
        let written = match self {
            Key::Rsa(pair) => pair.public_key().as_der(),
            Key::Ecdsa(pair) => pair.public_key().as_der(),
            Key::Ed25519(pair) => pair.public_key().as_der(),
            Key::Weak(both) => {
                return pem::parse_many(both).expect("blocks")[1].contents().to_vec();
            }
        };
        written.expect("written to memory").as_ref().to_vec()
    }

    pub(super) fn private_pem(&self) -> Vec<u8> {
        let written = match self {
            Key::Rsa(pair) => pair.as_der().map(|it| der::pem("PRIVATE KEY", it.as_ref())),
            Key::Ecdsa(pair) => {
                pair.private_key().as_der().map(|it| der::pem("EC PRIVATE KEY", it.as_ref()))
            }
            Key::Ed25519(pair) => pair.to_pkcs8v1().map(|it| der::pem("PRIVATE KEY", it.as_ref())),
            Key::Weak(both) => Ok(both.as_bytes().to_vec()),
        };
        written.expect("written to memory")
    }

    /// How a certificate names the signatures of this key.
    pub(super) fn algorithm(&self, hash: &str) -> Vec<u8> {
        let (rsa, ecdsa) = match hash {
            "md5" => ("4", "none"),
            "sha1" => ("5", "1"),
            "sha256" => ("11", "3.2"),
            "sha384" => ("12", "3.3"),
            "sha512" => ("13", "3.4"),
            other => panic!("there is no hash {other}"),
        };
        match self {
            Key::Rsa(_) | Key::Weak(_) => {
                sequence([identifier(&format!("1.2.840.113549.1.1.{rsa}")), der::NULL.into()])
            }
            Key::Ecdsa(_) => sequence([identifier(&format!("1.2.840.10045.4.{ecdsa}"))]),
            Key::Ed25519(_) => sequence([identifier("1.3.101.112")]),
        }
    }

    pub(super) fn sign(&self, hash: &str, message: &[u8]) -> Vec<u8> {
        let (hash, padding) = match hash {
            "sha256" => (&SHA256, &signature::RSA_PKCS1_SHA256),
            "sha384" => (&SHA384, &signature::RSA_PKCS1_SHA384),
            "sha512" => (&SHA512, &signature::RSA_PKCS1_SHA512),
            _ => return Vec::new(),
        };
        match self {
            Key::Rsa(pair) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(padding, &SystemRandom::new(), message, &mut signature).expect("signed");
                signature
            }
            Key::Ecdsa(pair) => {
                let format = signature::EcdsaSignatureFormat::ASN1;
                let algorithm =
                    signature::EcdsaSigningAlgorithm::get(pair.algorithm().curve(), hash, format);
                let pair = pair.with_algorithm(algorithm.expect("a hash")).expect("its own curve");
                pair.sign(&SystemRandom::new(), message).expect("signed").as_ref().to_vec()
            }
            Key::Ed25519(pair) => pair.sign(message).as_ref().to_vec(),
            Key::Weak(_) => Vec::new(),
        }
    }
}
