//! Finds out why AWS-LC has rejected a private key: its errors name neither the size nor the type.

use x509_parser::asn1_rs::Oid;
use x509_parser::oid_registry::OID_PKCS1_RSAENCRYPTION;

use crate::der::{self, Element, IDENTIFIER, INTEGER, OCTET_STRING, SEQUENCE};
use crate::{Invalid, KeyKind};

/// The field of SEC 1 that names the curve.
const CURVE: u8 = 0xa0;
/// The fields of PKCS #1 with two primes.
const RSA_FIELDS: usize = 9;
/// AWS-LC signs with no smaller key.
const RSA_BITS_MIN: usize = 2048;

/// `None` if the bytes are no key at all.
pub(super) fn reason(key: &[u8]) -> Option<Invalid> {
    let (names, inner) = match der::sequence(key)?[..] {
        // PKCS #8, and SEC 1.
        [_, Element { tag: SEQUENCE, content: names }, inner, ..]
        | [
            _,
            inner @ Element { tag: OCTET_STRING, .. },
            Element { tag: CURVE, content: names },
            ..,
        ] => (names, inner),
        _ => return of_rsa(key),
    };
    // A curve follows the name of its algorithm.
    let name = der::elements(names)?.into_iter().rfind(|element| element.tag == IDENTIFIER)?;
    match Oid::new(name.content.into()) {
        name if name == OID_PKCS1_RSAENCRYPTION => of_rsa(inner.content),
        name => KeyKind::named(&name.to_id_string()).err(),
    }
}

fn of_rsa(pkcs1: &[u8]) -> Option<Invalid> {
    let fields = der::sequence(pkcs1).filter(|fields| fields.len() >= RSA_FIELDS)?;
    let Element { tag: INTEGER, content: modulus } = fields[1] else { return None };
    match KeyKind::of_modulus(modulus) {
        Err(reason) => Some(reason),
        Ok(KeyKind::Rsa { bits: bits @ ..RSA_BITS_MIN }) => Some(Invalid::WeakRsa { bits }),
        Ok(_) => Some(Invalid::UnusualRsa),
    }
}
