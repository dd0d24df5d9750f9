//! Extensions from the syntax of the command `openssl`, as far as the tests use it. Any value may be `DER:` and hexadecimal digits.

use std::net::IpAddr;

use aws_lc_rs::digest::{SHA256, digest};

use super::Certificate;
use super::der::{
    self, OCTET_STRING, TRUE, element, explicit, identifier, integer, sequence, with_tag,
};

/// The bits of `keyUsage`, from the first.
const KEY_USAGES: &[&str] = &[
    "digitalSignature",
    "nonRepudiation",
    "keyEncipherment",
    "dataEncipherment",
    "keyAgreement",
    "keyCertSign",
];

pub(super) fn encode(name: &str, value: &str, own: &Certificate, issuer: &Certificate) -> Vec<u8> {
    let critical = value.strip_prefix("critical,");
    let value = critical.unwrap_or(value);
    let items = value.split(',');
    let content = match name {
        _ if let Some(digits) = value.strip_prefix("DER:") => from_hex(digits),
        "basicConstraints" => sequence(items.map(|item| match item {
            "CA:TRUE" => TRUE.into(),
            "CA:FALSE" => Vec::new(),
            _ => number_after("pathlen:", item),
        })),
        "keyUsage" => flags(value, KEY_USAGES),
        "nsCertType" => flags(value, &["client", "server", "email", "objsign"]),
        "extendedKeyUsage" => sequence(items.map(named)),
        "subjectAltName" => sequence(items.map(general_name)),
        "nameConstraints" => {
            sequence([subtrees(0, "permitted;", value), subtrees(1, "excluded;", value)])
        }
        "crlDistributionPoints" => {
            sequence([sequence([explicit(0, &explicit(0, &general_name(value)))])])
        }
        "policyMappings" => sequence([sequence(value.split(':').map(identifier))]),
        "policyConstraints" => {
            sequence([with_tag(0x80, number_after("requireExplicitPolicy:", value))])
        }
        "inhibitAnyPolicy" => number_after("", value),
        "subjectKeyIdentifier" => key_id(own),
        // The issuer is a root, and so its own issuer.
        "authorityKeyIdentifier" => sequence([
            with_tag(0x80, key_id(issuer)),
            explicit(1, &explicit(4, &der::name(&issuer.name))),
            with_tag(0x82, integer(issuer.serial)),
        ]),
        other => panic!("write the value of {other} as DER"),
    };
    let critical = if critical.is_some() { TRUE.into() } else { Vec::new() };
    sequence([named(name), critical, element(OCTET_STRING, &content)])
}

fn named(name: &str) -> Vec<u8> {
    identifier(match name {
        "subjectKeyIdentifier" => "2.5.29.14",
        "keyUsage" => "2.5.29.15",
        "subjectAltName" => "2.5.29.17",
        "basicConstraints" => "2.5.29.19",
        "nameConstraints" => "2.5.29.30",
        "crlDistributionPoints" => "2.5.29.31",
        "certificatePolicies" => "2.5.29.32",
        "policyMappings" => "2.5.29.33",
        "authorityKeyIdentifier" => "2.5.29.35",
        "policyConstraints" => "2.5.29.36",
        "extendedKeyUsage" => "2.5.29.37",
        "anyExtendedKeyUsage" => "2.5.29.37.0",
        "inhibitAnyPolicy" => "2.5.29.54",
        "nsCertType" => "2.16.840.1.113730.1.1",
        "serverAuth" => "1.3.6.1.5.5.7.3.1",
        "clientAuth" => "1.3.6.1.5.5.7.3.2",
        "codeSigning" => "1.3.6.1.5.5.7.3.3",
        numbers => numbers,
    })
}

fn subtrees(field: u8, prefix: &str, value: &str) -> Vec<u8> {
    let names = value.split(',').filter_map(|item| item.strip_prefix(prefix));
    let subtrees: Vec<u8> = names.flat_map(|name| sequence([general_name(name)])).collect();
    if subtrees.is_empty() { subtrees } else { explicit(field, &subtrees) }
}

fn general_name(name: &str) -> Vec<u8> {
    let octets = |address: &str| match address.parse().expect(address) {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    match name.split_once(':') {
        Some(("email", text)) => element(0x81, text.as_bytes()),
        Some(("DNS", text)) => element(0x82, text.as_bytes()),
        Some(("URI", text)) => element(0x86, text.as_bytes()),
        Some(("IP", text)) => element(0x87, &text.split('/').flat_map(octets).collect::<Vec<u8>>()),
        Some(("RID", numbers)) => with_tag(0x88, identifier(numbers)),
        _ => panic!("{name} is no known kind of name"),
    }
}

fn flags(value: &str, names: &[&str]) -> Vec<u8> {
    let bit = |name| 0x80_u8 >> names.iter().position(|known| *known == name).expect(name);
    der::bit_string(&[value.split(',').map(bit).sum()])
}

fn key_id(certificate: &Certificate) -> Vec<u8> {
    element(OCTET_STRING, digest(&SHA256, &certificate.key.public_der()).as_ref())
}

fn number_after(prefix: &str, text: &str) -> Vec<u8> {
    integer(text.strip_prefix(prefix).and_then(|number| number.parse().ok()).expect(text))
}

fn from_hex(digits: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).expect(digits);
    (0..digits.len()).step_by(2).map(byte).collect()
}
