//! The lists of revoked certificates.
//!
//! Two CAs that count may use the same serial number, so a short one is revoked only for the CA
//! that its list names as the issuer. A long one is random, and is revoked for all, as in etcd. As
//! there, neither the signature of a list nor its dates are verified: whoever can write the file
//! decides.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use metastore_certificates::{files, pem};
use x509_parser::certificate::X509Certificate;
use x509_parser::parse_x509_crl;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use super::TlsError;

/// No CA counts up to a serial number of this length.
const RANDOM_SERIAL_BYTES_MIN: usize = 8;

/// Serial numbers without leading zeros. The key `None` has the random ones.
#[derive(Debug, Default)]
pub(super) struct Revocations(BTreeMap<Option<Issuer>, BTreeSet<Vec<u8>>>);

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
            for serial in list.iter_revoked_certificates().map(|it| it.serial().to_bytes_be()) {
                revocations.0.entry(Issuer::of(&serial, list.issuer())).or_default().insert(serial);
            }
        }
        Ok(revocations)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, certificate: &X509Certificate<'_>) -> bool {
        let serial = certificate.serial.to_bytes_be();
        let serials = self.0.get(&Issuer::of(&serial, certificate.issuer()));
        serials.is_some_and(|it| it.contains(&serial))
    }
}

impl Issuer {
    /// `None` if the serial number identifies a certificate without its issuer.
    fn of(serial: &[u8], name: &X509Name<'_>) -> Option<Issuer> {
        let text = |attribute: &AttributeTypeAndValue<'_>| {
            let bytes = attribute.as_slice().iter().filter(|byte| byte.is_ascii_graphic());
            bytes.map(u8::to_ascii_lowercase).collect()
        };

        (serial.len() < RANDOM_SERIAL_BYTES_MIN)
            .then(|| Issuer(name.iter_attributes().map(text).collect()))
    }
}

#[test]
fn the_list_of_another_ca_revokes_only_a_random_serial_number() {
    let folder = tempfile::tempdir().expect("make a folder");
    let folder = folder.path();
    let [issuer, other] = ["issuer", "other"].map(|name| testkit::Authority::new(folder, name));

    for (revoking, serial, expected) in
        [(&issuer, 2, true), (&other, 2, false), (&other, 0x7a51_03c9_e2b4_186d, true)]
    {
        issuer.sign_with_serial("client", serial);
        revoking.revoke("list", &[serial]);

        let text = std::fs::read(folder.join("client.pem")).expect("written");
        let blocks = pem::blocks(&text);
        let (_, certificate) = x509_parser::parse_x509_certificate(&blocks[0].der).expect("valid");

        let revocations = Revocations::read(&folder.join("list.crl")).expect("valid");
        assert_eq!(revocations.contains(&certificate), expected, "{serial}");
    }
}
