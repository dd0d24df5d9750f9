//! Finds a path from a trusted CA to a certificate.
//!
//! ```text
//! trusted CA ─ has signed ─▶ intermediate ─ has signed ─▶ … ─▶ leaf     then Go's rules judge the whole path
//! ```
//!
//! webpki and OpenSSL can find paths too, but always apply their own name constraints, which reject certificates that Go accepts.
//!
//! The search begins at the CA. So it computes only with keys that the CA vouches for, and never with one that a stranger chose.

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

use crate::rejection::Rejection;
use crate::rules::Rules;
use crate::signature;

/// The signatures that are verified below one trusted CA. It is Go's limit: CAs that sign each other form very many paths.
const SIGNATURES_MAX: usize = 100;

/// Checks that one of the CAs leads to the leaf. The intermediates may have any order, and need not all be on the path.
pub(crate) fn verify<'a>(
    leaf: &'a X509Certificate<'a>,
    intermediates: &'a [X509Certificate<'a>],
    authorities: &'a [X509Certificate<'a>],
    rules: Rules,
) -> Result<(), Rejection> {
    let reason = Rejection::UnknownIssuer;
    let mut search = Search { leaf, intermediates, rules, signatures: 0, reason };
    for authority in authorities {
        search.signatures = 0;
        if search.reaches_leaf(&[authority]) {
            return Ok(());
        }
    }
    Err(search.reason)
}

struct Search<'a> {
    leaf: &'a X509Certificate<'a>,
    intermediates: &'a [X509Certificate<'a>],
    rules: Rules,
    signatures: usize,
    /// The most specific reason for which a path was rejected.
    reason: Rejection,
}

impl<'a> Search<'a> {
    /// Each of the issuers is signed by the next one, and the last one is trusted.
    fn reaches_leaf(&mut self, issuers: &[&'a X509Certificate<'a>]) -> bool {
        let (leaf, intermediates, rules) = (self.leaf, self.intermediates, self.rules);
        if self.has_issued(issuers[0], leaf) && self.passes(rules.check_path(leaf, issuers)) {
            return true;
        }
        intermediates.iter().any(|next| {
            !issuers.iter().any(|issuer| is_same_ca(issuer, next))
                && self.has_issued(issuers[0], next)
                && self.reaches_leaf(&[&[next][..], issuers].concat())
        })
    }

    fn has_issued(&mut self, issuer: &X509Certificate<'_>, signed: &X509Certificate<'_>) -> bool {
        if signed.issuer().as_raw() != issuer.subject().as_raw() {
            return false;
        }
        self.signatures += 1;
        if self.signatures > SIGNATURES_MAX {
            return self.passes(Err(Rejection::TooManyPaths));
        }
        let may_sign = self.rules.check_issuer(issuer, 0);
        self.passes(may_sign.and_then(|()| match signature::verify(signed, issuer) {
            Err(_) if names_another_key(signed, issuer) => Err(Rejection::UnknownIssuer),
            verified => verified,
        }))
    }

    fn passes(&mut self, checked: Result<(), Rejection>) -> bool {
        let Err(rejection) = checked else { return true };
        let is_vague = matches!(self.reason, Rejection::UnknownIssuer | Rejection::BadSignature);
        if is_vague && !matches!(rejection, Rejection::UnknownIssuer) {
            self.reason = rejection;
        }
        false
    }
}

fn is_same_ca(one: &X509Certificate<'_>, other: &X509Certificate<'_>) -> bool {
    one.subject().as_raw() == other.subject().as_raw()
        && one.public_key().raw == other.public_key().raw
}

/// Whether a certificate says that it is self-signed, or from another CA with this name. That only chooses the error.
fn names_another_key(signed: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> bool {
    let named = signed.extensions().iter().find_map(|each| match each.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(id) => id.key_identifier.as_ref(),
        _ => None,
    });
    let own = issuer.extensions().iter().find_map(|each| match each.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id),
        _ => None,
    });
    named.zip(own).is_some_and(|(named, own)| named.0 != own.0)
        || signed.subject().as_raw() == signed.issuer().as_raw()
}
