//! The elements of DER as bytes, which may be put together in any way, also a malformed one.

use yasna::construct_der;

pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const GENERALIZED_TIME: u8 = 0x18;
pub(super) const TRUE: [u8; 3] = [0x01, 1, 0xff];
pub(super) const NULL: [u8; 2] = [0x05, 0];

pub(super) fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    with_tag(tag, construct_der(|writer| writer.write_bytes(content)))
}

pub(super) fn with_tag(tag: u8, mut element: Vec<u8>) -> Vec<u8> {
    element[0] = tag;
    element
}

pub(super) fn sequence(elements: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    element(0x30, &elements.into_iter().flatten().collect::<Vec<u8>>())
}

/// A numbered field that contains elements.
pub(super) fn explicit(number: u8, elements: &[u8]) -> Vec<u8> {
    element(0xa0 | number, elements)
}

pub(super) fn integer(number: u64) -> Vec<u8> {
    construct_der(|writer| writer.write_u64(number))
}

pub(super) fn bit_string(bytes: &[u8]) -> Vec<u8> {
    construct_der(|writer| writer.write_bitvec_bytes(bytes, bytes.len() * 8))
}

pub(super) fn identifier(numbers: &str) -> Vec<u8> {
    construct_der(|writer| writer.write_oid(&numbers.parse().expect(numbers)))
}

pub(super) fn name(common_name: &str) -> Vec<u8> {
    const SET: u8 = 0x31;
    let text = construct_der(|writer| writer.write_utf8_string(common_name));
    sequence([element(SET, &sequence([identifier("2.5.4.3"), text]))])
}

pub(super) fn pem(label: &str, der: &[u8]) -> Vec<u8> {
    pem::encode(&pem::Pem::new(label, der)).replace('\r', "").into()
}
