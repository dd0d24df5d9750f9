//! The formats of keys and names.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use openssl::asn1::Asn1Type;
use openssl::symm::Cipher;
use openssl::x509::{X509, X509Name};

use super::*;
use crate::{PrivateKey, PublicKey, names};

fn block(label: &str, der: &[u8]) -> Vec<u8> {
    let base64 = BASE64_STANDARD.encode(der);
    format!("-----BEGIN {label}-----\n{base64}\n-----END {label}-----\n").into()
}

#[test]
fn keys_are_read_in_each_format_under_each_label() {
    for key in ["P-256", "P-521", "8192", "ed25519"] {
        let own = Certificate::root("own", &format!("key={key}"));
        let public = PublicKey::from_pem(&own.pem()).expect("a certificate");
        // The first one is PKCS #1 or SEC 1.
        for der in [own.key.private_key_to_der(), own.key.private_key_to_pkcs8()] {
            for label in ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY"] {
                let key = block(label, der.as_ref().expect("written"));
                let file = [block("EC PARAMETERS", b"curve"), key, own.pem()].concat();
                Identity::from_pem(&file, &file).expect(label);
            }
        }
        let pkcs1 = own.key.rsa().and_then(|rsa| rsa.public_key_to_pem_pkcs1());
        for pem in [own.key.public_key_to_pem(), pkcs1].into_iter().flatten() {
            assert_eq!(PublicKey::from_pem(&pem).expect(key), public);
        }
    }
}

#[test]
fn a_key_may_omit_or_add_its_public_part() {
    let read = |der: &[&[u8]]| PrivateKey::from_der(&der.concat()).expect("a key").public().clone();
    let own = Certificate::root("own", "");
    let secret = own.key.ec_key().and_then(|key| key.private_key().to_vec_padded(32));
    let curve = b"\xa0\x0a\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
    let sec1 = read(&[b"\x30\x31\x02\x01\x01\x04\x20", &secret.expect("a number"), curve]);
    assert_eq!(sec1, PublicKey::from_pem(&own.pem()).expect("a certificate"));

    let own = Certificate::root("own", "key=ed25519");
    let public = own.key.raw_public_key().expect("a point");
    let head = b"\x30\x51\x02\x01\x01\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
    let seed = own.key.raw_private_key().expect("a seed");
    assert_eq!(read(&[head, &seed, b"\x81\x21\x00", &public]).bytes(), public);
}

#[test]
fn an_unusable_key_is_rejected_with_the_reason() {
    let [own, other] = [(); 2].map(|()| Certificate::root("own", ""));
    let [small, curve] = ["key=1024", "key=P-224"].map(|key| Certificate::root("weak", key));
    let (cipher, ec) = (Cipher::aes_128_cbc(), own.key.ec_key().expect("on a curve"));
    let pkcs8 = own.key.private_key_to_pem_pkcs8_passphrase(cipher, b"secret").expect("written");
    let sec1 = ec.private_key_to_pem_passphrase(cipher, b"secret").expect("written");
    for (certificate, key, reason) in [
        (own.pem(), other.key_pem(), "does not belong"),
        (own.pem(), pkcs8, "is encrypted"),
        (own.pem(), sec1, "is encrypted"),
        (own.pem(), own.pem(), "no readable private key"),
        (own.pem(), block("PRIVATE KEY", b"nonsense"), "no readable private key"),
        (block("CERTIFICATE", b"nonsense"), own.key_pem(), "no readable certificate"),
        (small.pem(), small.key_pem(), "RSA key with 1024 bits is too weak"),
        (curve.pem(), curve.key_pem(), "secp224r1 is too weak"),
    ] {
        let error = Identity::from_pem(&certificate, &key).expect_err(reason).to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn a_common_name_is_read_in_each_encoding() {
    let own = Certificate::root("own", "");
    for (text, encoding) in [
        ("a_b", Asn1Type::UTF8STRING),
        ("a_b", Asn1Type::T61STRING),
        ("\0a\0_\0b", Asn1Type::BMPSTRING),
    ] {
        let mut name = X509Name::builder().expect("a name");
        name.append_entry_by_text("CN", "first").expect("added");
        name.append_entry_by_text_with_type("CN", text, encoding).expect("added");
        let (name, mut certificate) = (name.build(), X509::builder().expect("a certificate"));
        certificate.set_subject_name(&name).expect("set");
        certificate.set_not_before(own.x509.not_before()).expect("set");
        certificate.set_not_after(own.x509.not_after()).expect("set");
        certificate.set_pubkey(&own.key).expect("set");
        certificate.sign(&own.key, openssl::hash::MessageDigest::sha256()).expect("signed");
        let der = certificate.build().to_der().expect("written");
        assert_eq!(names::common_name(&der).as_deref(), Some("a_b"), "{text:?}");
    }
}
