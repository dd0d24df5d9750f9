//! What Go demands of the certificates on a path. The rules only reject: a path that reaches them has valid signatures.
//!
//! They apply to the trusted CA too. The key usage of a leaf does not count, as in Go; its extended key usage does.

use std::time::Duration;

use rustls::pki_types::UnixTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

use crate::PublicKey;
use crate::constraints::NameConstraints;
use crate::identifiers::name_of;
use crate::rejection::Rejection;

/// The extensions that may be critical.
const KNOWN_EXTENSIONS: [&str; 10] = [
    "2.5.29.15", // key usage
    "2.5.29.17", // subject alternative name
    "2.5.29.19", // basic constraints
    "2.5.29.30", // name constraints
    "2.5.29.31", // CRL distribution points
    "2.5.29.32", // certificate policies
    "2.5.29.33", // policy mappings
    "2.5.29.36", // policy constraints
    "2.5.29.37", // extended key usage
    "2.5.29.54", // inhibit any policy
];

const ANY_POLICY: &str = "2.5.29.32.0";

#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    pub(crate) usage: Usage,
    pub(crate) now: UnixTime,
}

/// Who shows the certificate.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Usage {
    Server,
    Client,
}

impl Rules {
    /// [`Rules::check_any`] has accepted the leaf. The issuers begin with its own, and end with the trusted CA.
    pub(crate) fn check_path<'a>(
        self,
        leaf: &X509Certificate<'a>,
        issuers: &[&X509Certificate<'a>],
    ) -> Result<(), Rejection> {
        let Some((_, intermediates)) = issuers.split_last() else {
            return Err(Rejection::UnknownIssuer);
        };
        // Older versions cannot say whether they are a CA, so any client with one could issue certificates.
        if let Some(old) = intermediates.iter().find(|each| each.version() != X509Version::V3) {
            return Err(Rejection::MayNotSign.of_ca(old));
        }
        let signed = [&[leaf][..], intermediates].concat();
        for (below, issuer) in issuers.iter().enumerate() {
            self.check_issuer(issuer, below)?;
            check_names(issuer, &signed[..=below]).map_err(|rejection| rejection.of_ca(issuer))?;
        }
        check_policies(&signed)
    }

    /// `below` counts the CAs between this one and the leaf.
    pub(crate) fn check_issuer(
        self,
        issuer: &X509Certificate<'_>,
        below: usize,
    ) -> Result<(), Rejection> {
        let checked = self.check_any(issuer).and_then(|()| check_may_sign(issuer, below));
        checked.map_err(|rejection| rejection.of_ca(issuer))
    }

    /// The rules for every certificate. A leaf has no others.
    pub(crate) fn check_any(self, certificate: &X509Certificate<'_>) -> Result<(), Rejection> {
        let (now, validity) = (self.now, certificate.validity());
        let (start, end) = (unix_time(validity.not_before), unix_time(validity.not_after));
        if now < start {
            return Err(Rejection::NotYetValid { now, start });
        }
        if now > end {
            return Err(Rejection::Expired { now, end });
        }
        let critical = certificate.extensions().iter().filter(|extension| extension.critical);
        let mut critical = critical.map(|extension| extension.oid.to_id_string());
        if let Some(unknown) = critical.find(|id| !KNOWN_EXTENSIONS.contains(&id.as_str())) {
            return Err(Rejection::Extension(name_of(&unknown)));
        }
        // These fail if an extension is repeated or malformed.
        certificate.extensions_map()?;
        certificate.subject_alternative_name()?;
        NameConstraints::of(certificate)?;
        if let Some(usages) = certificate.extended_key_usage()?.map(|usages| usages.value) {
            match self.usage {
                _ if usages.any => {}
                Usage::Server if !usages.server_auth => return Err(Rejection::Usage("serverAuth")),
                Usage::Client if !usages.client_auth => return Err(Rejection::Usage("clientAuth")),
                Usage::Server | Usage::Client => {}
            }
        }
        PublicKey::of(certificate.public_key())?;
        Ok(())
    }
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Rejection> {
    let (_, parsed) =
        x509_parser::parse_x509_certificate(der).map_err(|_| Rejection::Unreadable)?;
    Ok(parsed)
}

fn unix_time(time: ASN1Time) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(time.timestamp().try_into().unwrap_or(0)))
}

fn check_may_sign(issuer: &X509Certificate<'_>, below: usize) -> Result<(), Rejection> {
    let constraints = issuer.basic_constraints()?.map(|constraints| constraints.value);
    // Version 1 has no extensions. `check_path` accepts it only as the trusted CA.
    let is_ca = constraints.map_or(issuer.version() != X509Version::V3, |it| it.ca);
    if !is_ca || issuer.key_usage()?.is_some_and(|usage| !usage.value.key_cert_sign()) {
        return Err(Rejection::MayNotSign);
    }
    match constraints.and_then(|constraints| constraints.path_len_constraint) {
        Some(limit) if below > limit as usize => Err(Rejection::PathLength),
        _ => Ok(()),
    }
}

fn check_names(
    issuer: &X509Certificate<'_>,
    below: &[&X509Certificate<'_>],
) -> Result<(), Rejection> {
    let Some(constraints) = NameConstraints::of(issuer)? else { return Ok(()) };
    below.iter().try_for_each(|certificate| constraints.check(certificate))
}

/// If a certificate requires a policy, all must share one. Unlike in Go, mappings between policies do not count.
fn check_policies(signed: &[&X509Certificate<'_>]) -> Result<(), Rejection> {
    let (mut is_required, mut allows_any) = (false, true);
    for (below, certificate) in signed.iter().enumerate() {
        let constraints = certificate.policy_constraints()?;
        let skipped = constraints.and_then(|it| it.value.require_explicit_policy);
        is_required |= skipped.is_some_and(|skipped| skipped as usize <= below);
        allows_any &= certificate.inhibit_anypolicy()?.is_none();
    }
    if !is_required {
        return Ok(());
    }
    let lists: Vec<Vec<String>> = signed.iter().copied().map(policies).collect();
    let has = |list: &Vec<String>, policy: &String| {
        list.iter().any(|own| if own == ANY_POLICY { allows_any } else { own == policy })
    };
    let is_shared = lists.iter().flatten().any(|policy| lists.iter().all(|list| has(list, policy)));
    if is_shared { Ok(()) } else { Err(Rejection::Policy) }
}

fn policies(certificate: &X509Certificate<'_>) -> Vec<String> {
    let lists = certificate.extensions().iter().filter_map(|each| match each.parsed_extension() {
        ParsedExtension::CertificatePolicies(policies) => Some(policies),
        _ => None,
    });
    lists.flatten().map(|policy| policy.policy_id.to_id_string()).collect()
}
