//! Splits DER into its elements, where x509-parser hides the bytes or skips what it cannot read.

use x509_parser::asn1_rs::{Any, FromDer as _};

pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const IDENTIFIER: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;

#[derive(Clone, Copy)]
pub(crate) struct Element<'a> {
    /// The first byte, which includes the class.
    pub(crate) tag: u8,
    pub(crate) content: &'a [u8],
}

/// `None` unless all bytes belong to an element.
pub(crate) fn elements(mut der: &[u8]) -> Option<Vec<Element<'_>>> {
    let mut all = Vec::new();
    while let Some(&tag) = der.first() {
        let (rest, any) = Any::from_der(der).ok()?;
        all.push(Element { tag, content: any.data });
        der = rest;
    }
    Some(all)
}

/// Ignores the bytes after it.
pub(crate) fn first(der: &[u8]) -> Option<Element<'_>> {
    Some(Element { tag: *der.first()?, content: Any::from_der(der).ok()?.1.data })
}

/// The elements in a sequence. `None` unless the bytes are exactly one sequence.
pub(crate) fn sequence(der: &[u8]) -> Option<Vec<Element<'_>>> {
    let [Element { tag: SEQUENCE, content }] = elements(der)?[..] else { return None };
    elements(content)
}
