//! Serial numbers, and the certificates and revocation lists that contain them.
//!
//! No signature is verified: the operator has chosen these files.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use x509_parser::parse_x509_crl;
use x509_parser::pem::{Pem, parse_x509_pem};
use x509_parser::x509::X509Name;

use crate::files;

/// A positive number, in big-endian order and without leading zeros.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Serial(Vec<u8>);

pub(crate) struct Certificate {
    /// The common name of its CA.
    pub(crate) issuer: String,
    pub(crate) serial: Serial,
    /// Its common name, or else its organization.
    pub(crate) name: String,
    /// Only members have one.
    pub(crate) has_host: bool,
}

pub(crate) struct RevocationList {
    /// The common name of its CA.
    pub(crate) issuer: String,
    pub(crate) serials: BTreeSet<Serial>,
    /// In PEM format.
    pub(crate) text: String,
}

impl Serial {
    /// Copies of a cluster directory sign without knowing of each other, so they cannot count.
    pub(crate) fn random() -> Result<Serial> {
        Serial::try_from(files::random_hex::<16>()?)
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Serial {
        Serial(bytes.iter().copied().skip_while(|byte| *byte == 0).collect())
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

impl TryFrom<String> for Serial {
    type Error = anyhow::Error;

    fn try_from(digits: String) -> Result<Serial> {
        let bytes = hex::decode(digits).ok();
        Ok(Serial::from_bytes(&bytes.context("a serial number has pairs of hexadecimal digits")?))
    }
}

impl From<Serial> for String {
    fn from(serial: Serial) -> String {
        hex::encode(serial.0)
    }
}

impl Certificate {
    /// The first one in a text in PEM format.
    pub(crate) fn parse(text: &str) -> Option<Certificate> {
        let block = block(blocks(text, "CERTIFICATE").next()?)?;
        let certificate = block.parse_x509().ok()?;

        let subject = certificate.subject();
        let name = subject.iter_common_name().chain(subject.iter_organization()).next()?;
        Some(Certificate {
            issuer: common_name(certificate.issuer()),
            serial: Serial::from_bytes(certificate.raw_serial()),
            name: name.as_str().ok()?.to_owned(),
            has_host: certificate.subject_alternative_name().ok()?.is_some(),
        })
    }
}

impl RevocationList {
    /// All of a text in PEM format.
    pub(crate) fn parse_all(text: &str) -> Result<Vec<RevocationList>> {
        let lists: Vec<_> = blocks(text, "X509 CRL").filter_map(RevocationList::parse).collect();

        let begun = text.matches("-----BEGIN X509 CRL").count();
        ensure!(lists.len() == begun, "a revocation list is damaged");
        Ok(lists)
    }

    fn parse(text: &str) -> Option<RevocationList> {
        let block = block(text)?;
        let (_, list) = parse_x509_crl(&block.contents).ok()?;

        let entries = list.iter_revoked_certificates();
        Some(RevocationList {
            issuer: common_name(list.issuer()),
            serials: entries.map(|it| Serial::from_bytes(it.raw_serial())).collect(),
            text: format!("{text}\n"),
        })
    }
}

/// The blocks with this label, each from its first dash to its last.
fn blocks<'a>(text: &'a str, label: &str) -> impl Iterator<Item = &'a str> {
    let begin = format!("-----BEGIN {label}-----");
    let end = format!("-----END {label}-----");

    let mut rest = text;
    std::iter::from_fn(move || {
        let begun = &rest[rest.find(&begin)?..];
        let (block, after) = begun.split_at(begun.find(&end)? + end.len());
        rest = after;
        Some(block)
    })
}

fn block(text: &str) -> Option<Pem> {
    parse_x509_pem(text.as_bytes()).ok().map(|(_, block)| block)
}

fn common_name(name: &X509Name<'_>) -> String {
    let first = name.iter_common_name().next();
    first.and_then(|it| it.as_str().ok()).unwrap_or_default().to_owned()
}
