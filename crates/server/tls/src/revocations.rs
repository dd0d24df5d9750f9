//! The lists of revoked certificates.
//!
//! A list counts only for the CA that it names as its issuer, because two CAs may use the same
//! serial number. As in etcd, neither its signature nor its dates are verified: whoever can write
//! the file decides.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use metastore_certificates::{files, pem};
use x509_parser::certificate::X509Certificate;
use x509_parser::parse_x509_crl;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use super::TlsError;

/// The serial numbers of each CA, without leading zeros.
#[derive(Debug, Default)]
pub(super) struct Revocations(BTreeMap<Issuer, BTreeSet<Vec<u8>>>);

/// The printable ASCII of each attribute of a name, in lowercase. Tools encode a name anew when
/// they write a list, and another order or type of string must not make a certificate valid.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Issuer(BTreeSet<Vec<u8>>);

impl Revocations {
    /// The file is in DER or PEM format.
    pub(super) fn read(path: &Path) -> Result<Revocations, TlsError> {
        let bytes = files::read("the revoked certificates", path)?;
        let blocks = pem::blocks(&bytes).into_iter().filter(|block| block.label == "X509 CRL");
        let mut lists: Vec<Vec<u8>> = blocks.map(|block| block.der).collect();

        // A damaged list is not skipped: its certificates would be accepted again.
        if lists.len() != pem::text(&bytes).matches("-----BEGIN X509 CRL").count() {
            return Err(TlsError::NoRevocationList(path.to_owned()));
        }
        if lists.is_empty() {
            lists.push(bytes);
        }

        let mut revocations = Revocations::default();
        for list in &lists {
            let (_, list) =
                parse_x509_crl(list).map_err(|_| TlsError::NoRevocationList(path.to_owned()))?;
            let serials = list.iter_revoked_certificates().map(|it| it.serial().to_bytes_be());
            revocations.0.entry(Issuer::new(list.issuer())).or_default().extend(serials);
        }
        Ok(revocations)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.values().all(BTreeSet::is_empty)
    }

    pub(super) fn contains(&self, certificate: &X509Certificate<'_>) -> bool {
        let serials = self.0.get(&Issuer::new(certificate.issuer()));
        serials.is_some_and(|it| it.contains(&certificate.serial.to_bytes_be()))
    }
}

impl Issuer {
    fn new(name: &X509Name<'_>) -> Issuer {
        let text = |attribute: &AttributeTypeAndValue<'_>| {
            let bytes = attribute.as_slice().iter().filter(|byte| byte.is_ascii_graphic());
            bytes.map(u8::to_ascii_lowercase).collect()
        };
        Issuer(name.iter_attributes().map(text).collect())
    }
}
