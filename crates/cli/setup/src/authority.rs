//! A CA, and the certificates and revocation lists that it signs.
//!
//! All are valid from 1970 to 9999, so no clock can make a member fail. They have the key usages
//! and key identifiers that strict verification demands.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SerialNumber,
};
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use time::macros::datetime;

use crate::serial::Serial;

const BEGIN: OffsetDateTime = OffsetDateTime::UNIX_EPOCH;
/// RFC 5280 gives this time to certificates without an end.
const END: OffsetDateTime = datetime!(9999-12-31 23:59:59 UTC);

/// A certificate and its key, in PEM format.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub(crate) struct Identity {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

/// Whom a certificate identifies.
#[derive(Clone, Copy)]
pub(crate) enum Subject<'a> {
    /// A member, to its clients.
    Server {
        name: &'a str,
        host: &'a str,
    },
    /// A member, to the others.
    Peer {
        name: &'a str,
        host: &'a str,
    },
    User(&'a str),
    /// A client that logs in with a password. The JSON gateway rejects a common name.
    Application(&'a str),
}

pub(crate) struct Authority {
    name: String,
    key: KeyPair,
}

impl Authority {
    pub(crate) fn generate(name: String) -> Result<Identity> {
        let authority = Authority { name, key: KeyPair::generate()? };
        let certificate = authority.parameters().self_signed(&authority.key)?.pem();
        Ok(Identity { certificate, key: authority.key.serialize_pem() })
    }

    /// `name` must be the one that it was generated with.
    pub(crate) fn open(name: String, own: &Identity) -> Result<Authority> {
        let key = KeyPair::from_pem(&own.key).context("read the key of a CA")?;
        Ok(Authority { name, key })
    }

    pub(crate) fn sign(&self, subject: Subject<'_>) -> Result<Identity> {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};

        let (kind, name, host, usages) = match subject {
            Subject::Server { name, host } => {
                (DnType::CommonName, name, Some(host), vec![ServerAuth])
            }
            Subject::Peer { name, host } => {
                (DnType::CommonName, name, Some(host), vec![ServerAuth, ClientAuth])
            }
            Subject::User(name) => (DnType::CommonName, name, None, vec![ClientAuth]),
            Subject::Application(name) => (DnType::OrganizationName, name, None, vec![ClientAuth]),
        };

        let mut parameters = named(kind, name);
        parameters.subject_alt_names =
            CertificateParams::new(Vec::from_iter(host.map(str::to_owned)))?.subject_alt_names;
        parameters.serial_number = Some(SerialNumber::from_slice(Serial::random()?.bytes()));
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = usages;
        parameters.use_authority_key_identifier_extension = true;

        let key = KeyPair::generate()?;
        let certificate = parameters.signed_by(&key, &self.issuer())?.pem();
        Ok(Identity { certificate, key: key.serialize_pem() })
    }

    /// The revocation list with this number, in PEM format.
    pub(crate) fn revoke(&self, number: u64, serials: &BTreeSet<Serial>) -> Result<String> {
        let entry = |serial: &Serial| RevokedCertParams {
            serial_number: SerialNumber::from_slice(serial.bytes()),
            revocation_time: BEGIN,
            reason_code: None,
            invalidity_date: None,
        };
        let parameters = CertificateRevocationListParams {
            this_update: BEGIN,
            next_update: END,
            crl_number: number.into(),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        Ok(parameters.signed_by(&self.issuer())?.pem()?)
    }

    fn issuer(&self) -> Issuer<'_, &KeyPair> {
        Issuer::new(self.parameters(), &self.key)
    }

    fn parameters(&self) -> CertificateParams {
        let mut parameters = named(DnType::CommonName, &self.name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        parameters
    }
}

fn named(kind: DnType, name: &str) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.not_before = BEGIN;
    parameters.not_after = END;

    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(kind, name);
    parameters
}
