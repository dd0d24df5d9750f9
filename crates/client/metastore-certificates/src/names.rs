//! The names in a certificate, read and compared as in Go.

use std::net::IpAddr;

use x509_parser::asn1_rs::Tag;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

/// The hosts that a certificate is for. Its common name is not one of them.
#[derive(Debug, Default)]
pub struct Hosts {
    /// A name may begin with `*.`.
    pub names: Vec<String>,
    pub addresses: Vec<IpAddr>,
}

impl Hosts {
    /// A certificate that cannot be read is for no host.
    pub fn of(certificate: &[u8]) -> Hosts {
        let mut hosts = Hosts::default();
        let Ok((_, certificate)) = parse_x509_certificate(certificate) else { return hosts };
        let Ok(Some(names)) = certificate.subject_alternative_name() else { return hosts };
        for name in &names.value.general_names {
            match *name {
                GeneralName::DNSName(name) => hosts.names.push(name.to_owned()),
                GeneralName::IPAddress(bytes) => hosts.addresses.extend(address(bytes)),
                _ => {}
            }
        }
        hosts
    }

    /// Whether a host name or an IP address is among them. A `*` stands for the first label.
    pub fn contain(&self, host: &str) -> bool {
        if let Ok(address) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
            return self.addresses.contains(&address.to_canonical());
        }
        let relative = host.strip_suffix('.').unwrap_or(host);
        let wildcard = match relative.split_once('.') {
            Some((first, domain)) if !first.is_empty() => Some(format!("*.{domain}")),
            _ => None,
        };
        let mut spellings = [host, relative].into_iter().chain(wildcard.as_deref());
        spellings.any(|spelling| {
            !spelling.is_empty()
                && self.names.iter().any(|name| name.eq_ignore_ascii_case(spelling))
        })
    }
}

/// An IPv4 address that is written as one of IPv6 counts as IPv4.
pub(crate) fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
    Some(address.ok()?.to_canonical())
}

/// The common name of the subject. The last one counts.
pub fn common_name(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    let name = certificate.subject().iter_common_name().last()?;
    let bytes = name.as_slice();
    match name.attr_value().tag() {
        // Old versions of OpenSSL choose these two for names with characters such as `_`.
        Tag::TeletexString => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks() else { return None };
            let units = units.iter().copied().map(u16::from_be_bytes);
            char::decode_utf16(units).collect::<Result<_, _>>().ok()
        }
        _ => name.as_str().ok().map(str::to_owned),
    }
}

#[test]
fn hosts_are_compared_as_in_go() {
    let names = ["*.etcd", "a_b.example.com", "10.0.0.2", "x*.example.com", "absolute.", "*"];
    let addresses = vec![IpAddr::from([10, 0, 0, 1])];
    let hosts = Hosts { names: names.map(str::to_owned).to_vec(), addresses };
    for host in ["m1.etcd", "M1.ETCD.", "*.etcd", "a_b.example.com", "absolute.", "[::ffff:a00:1]"]
    {
        assert!(hosts.contain(host), "{host}");
    }
    for host in ["etcd", ".etcd", "a.m1.etcd", "xy.example.com", "10.0.0.2", "absolute", "a", ""] {
        assert!(!hosts.contain(host), "{host}");
    }
}
