//! The name constraints of a CA, as Go 1.26 applies them to the alternative names of all certificates below it.
//!
//! ```text
//! example.com      covers that domain and its subdomains: in DNS names and, unlike in RFC 5280, in URIs and email addresses
//! .example.com     covers only the subdomains
//! a@example.com    covers one mailbox
//! 10.0.0.0/8       covers addresses of the same IP version
//! ```
//!
//! A constraint concerns only names of its own kind, and never the subject. Other kinds, such as directory names, are ignored,
//! but make the certificate invalid if the extension is critical.

mod syntax;

use std::net::IpAddr;

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::OID_X509_EXT_NAME_CONSTRAINTS;

use self::syntax::{Mailbox, host_of_uri, is_domain};
use crate::der::{self, Element, SEQUENCE};
use crate::names::address;
use crate::rejection::Rejection;

/// The names of one certificate times the constraints of one CA. It is OpenSSL's limit for the CPU time of a handshake.
const COMPARISONS_MAX: usize = 1 << 20;

// The tags of RFC 5280.
const PERMITTED: u8 = 0xa0;
const EXCLUDED: u8 = 0xa1;
const EMAIL: u8 = 0x81;
const DNS: u8 = 0x82;
const URI: u8 = 0x86;
const IP: u8 = 0x87;

pub(crate) struct NameConstraints<'a> {
    permitted: Vec<Constraint<'a>>,
    excluded: Vec<Constraint<'a>>,
}

enum Constraint<'a> {
    Dns(&'a str),
    Uri(&'a str),
    EmailDomain(&'a str),
    Mailbox(Mailbox<'a>),
    Network { base: &'a [u8], mask: &'a [u8] },
    Unknown,
}

enum Name<'a> {
    Dns(&'a str),
    UriHost(&'a str),
    Mailbox(Mailbox<'a>),
    Address(&'a [u8]),
}

impl<'a> NameConstraints<'a> {
    pub(crate) fn of(ca: &X509Certificate<'a>) -> Result<Option<NameConstraints<'a>>, Rejection> {
        let Some(extension) = ca.get_extension_unique(&OID_X509_EXT_NAME_CONSTRAINTS)? else {
            return Ok(None);
        };
        let read = NameConstraints::read(extension.value).ok_or(Rejection::MalformedConstraints)?;
        let mut all = read.permitted.iter().chain(&read.excluded);
        if extension.critical && all.any(|each| matches!(each, Constraint::Unknown)) {
            return Err(Rejection::UnknownConstraint);
        }
        Ok(Some(read))
    }

    /// x509-parser takes a malformed list for an absent one, which would permit all names.
    fn read(extension: &'a [u8]) -> Option<NameConstraints<'a>> {
        let mut lists = der::sequence(extension)?.into_iter().peekable();
        let mut list = |tag: u8| -> Option<Vec<Constraint<'a>>> {
            let content = lists.next_if(|list| list.tag == tag).map(|list| list.content);
            der::elements(content.unwrap_or_default())?.into_iter().map(Constraint::read).collect()
        };
        let (permitted, excluded) = (list(PERMITTED)?, list(EXCLUDED)?);
        let is_empty = permitted.is_empty() && excluded.is_empty();
        (lists.next().is_none() && !is_empty).then_some(NameConstraints { permitted, excluded })
    }

    pub(crate) fn check(&self, below: &X509Certificate<'_>) -> Result<(), Rejection> {
        let Some(names) = below.subject_alternative_name()? else { return Ok(()) };
        let names = &names.value.general_names;
        let constraints = self.permitted.len() + self.excluded.len();
        if names.len().saturating_mul(constraints) > COMPARISONS_MAX {
            return Err(Rejection::TooManyNames);
        }
        names.iter().try_for_each(|name| self.check_name(name))
    }

    fn check_name(&self, name: &GeneralName<'_>) -> Result<(), Rejection> {
        let (parsed, text) = match *name {
            GeneralName::DNSName(text) => (is_domain(text).then_some(Name::Dns(text)), text.into()),
            GeneralName::URI(text) => (host_of_uri(text).map(Name::UriHost), text.into()),
            GeneralName::RFC822Name(text) => (Mailbox::parse(text).map(Name::Mailbox), text.into()),
            GeneralName::IPAddress(bytes) => match address(bytes) {
                Some(address) => (Some(Name::Address(bytes)), address.to_string()),
                None => (None, name.to_string()),
            },
            GeneralName::Invalid(..) => (None, name.to_string()),
            _ => return Ok(()),
        };
        // As in Go, this holds even if no constraint has the kind of the name.
        let Some(name) = parsed else { return Err(Rejection::Incomparable(text)) };
        let mut of_its_kind =
            self.permitted.iter().filter_map(|each| each.covers(&name, contains)).peekable();
        if of_its_kind.peek().is_some() && !of_its_kind.any(|covers| covers) {
            return Err(Rejection::NotPermitted(text));
        }
        if self.excluded.iter().any(|each| each.covers(&name, overlaps) == Some(true)) {
            return Err(Rejection::Excluded(text));
        }
        Ok(())
    }
}

impl<'a> Constraint<'a> {
    fn read(subtree: Element<'a>) -> Option<Constraint<'a>> {
        let Element { tag: SEQUENCE, content } = subtree else { return None };
        // A minimum and a maximum may follow, which Go ignores.
        let Element { tag, content } = *der::elements(content)?.first()?;
        let text = std::str::from_utf8(content).ok();
        let domain =
            text.filter(|text| *text != "." && is_domain(text.strip_prefix('.').unwrap_or(text)));
        match tag {
            DNS => domain.map(Constraint::Dns),
            URI => domain.filter(|domain| domain.parse::<IpAddr>().is_err()).map(Constraint::Uri),
            EMAIL if content.contains(&b'@') => Mailbox::parse(text?).map(Constraint::Mailbox),
            EMAIL => domain.map(Constraint::EmailDomain),
            IP => {
                let (base, mask) = content.split_at(content.len() / 2);
                let is_valid = matches!(content.len(), 8 | 32) && is_prefix_mask(mask);
                is_valid.then_some(Constraint::Network { base, mask })
            }
            _ => Some(Constraint::Unknown),
        }
    }

    /// `None` if the name is of another kind.
    fn covers(&self, name: &Name<'_>, covers_host: fn(&str, &str) -> bool) -> Option<bool> {
        Some(match (self, name) {
            (Constraint::Dns(domain), Name::Dns(host))
            | (Constraint::Uri(domain), Name::UriHost(host)) => covers_host(domain, host),
            (Constraint::EmailDomain(domain), Name::Mailbox(mailbox)) => {
                covers_host(domain, mailbox.domain)
            }
            (Constraint::Mailbox(own), Name::Mailbox(mailbox)) => {
                own.local == mailbox.local && own.domain.eq_ignore_ascii_case(mailbox.domain)
            }
            (Constraint::Network { base, mask }, Name::Address(bytes)) => {
                is_in_network(bytes, base, mask)
            }
            _ => return None,
        })
    }
}

/// The empty domain contains all hosts.
fn contains(domain: &str, host: &str) -> bool {
    let split = host.len().checked_sub(domain.len()).and_then(|at| host.split_at_checked(at));
    let Some((before, end)) = split else { return false };
    let is_between_labels = before.is_empty() || before.ends_with('.') || domain.starts_with('.');
    domain.is_empty() || (is_between_labels && end.eq_ignore_ascii_case(domain))
}

/// `*.example.com` is not within `secret.example.com`, but is valid for it.
fn overlaps(domain: &str, host: &str) -> bool {
    let parents = domain.split_once('.').zip(host.split_once('.'));
    let are_siblings =
        parents.is_some_and(|((_, one), (_, other))| one.eq_ignore_ascii_case(other));
    contains(domain, host) || (host.starts_with('*') && are_siblings)
}

fn is_in_network(bytes: &[u8], base: &[u8], mask: &[u8]) -> bool {
    // `::ffff:10.0.0.1` is not in `::/0`.
    let is_v4 = |bytes: &[u8]| address(bytes).is_some_and(|address| address.is_ipv4());
    bytes.len() == base.len()
        && is_v4(bytes) == is_v4(base)
        && bytes.iter().zip(base).zip(mask).all(|((byte, base), mask)| (byte ^ base) & mask == 0)
}

fn is_prefix_mask(mask: &[u8]) -> bool {
    let mut rest = mask.iter().skip_while(|byte| **byte == u8::MAX);
    rest.next().is_none_or(|byte| byte.leading_ones() == byte.count_ones())
        && rest.all(|byte| *byte == 0)
}
