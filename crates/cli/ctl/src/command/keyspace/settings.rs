//! The flags with the settings of a keyspace.

use std::str::FromStr;

use clap::Args;
use metastore_proto::metastore::v1 as own_pb;

/// The prefixes of the units of a size, from the first power of 1000 or 1024.
const UNIT_PREFIXES: &str = "kmgt";

// No documentation: it would replace that of the commands.
#[derive(Args, Debug)]
pub(crate) struct Settings {
    /// The most bytes of keys with their history, leases, users and roles: 1000000, 500MB or 2GiB.
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    quota: Option<u64>,
    /// Each member also serves the keyspace on its client ports plus this number.
    #[arg(long, value_name = "N", value_parser = parse_number::<u16>)]
    port_offset: Option<u16>,
    /// Clients reach the keyspace if they ask for this name in their TLS handshake. May be repeated.
    #[arg(long = "server-name", value_name = "HOST")]
    server_names: Vec<String>,
    /// Clients reach the keyspace, and no other, if their certificate has this common name. May be repeated.
    #[arg(long = "client-cn", value_name = "NAME")]
    client_cns: Vec<String>,
    /// The most requests that each member accepts in a second.
    #[arg(long, value_name = "N", value_parser = parse_number::<u32>)]
    max_requests_per_second: Option<u32>,
    /// The most watches on each member.
    #[arg(long, value_name = "N", value_parser = parse_number::<u64>)]
    max_watches: Option<u64>,
    /// The most leases.
    #[arg(long, value_name = "N", value_parser = parse_number::<u64>)]
    max_leases: Option<u64>,
    /// The most connections to each member.
    #[arg(long, value_name = "N", value_parser = parse_number::<u64>)]
    max_connections: Option<u64>,
}

impl From<Settings> for own_pb::KeyspaceSettings {
    fn from(settings: Settings) -> own_pb::KeyspaceSettings {
        let names = |given: Vec<String>| {
            (!given.is_empty()).then(|| own_pb::KeyspaceNames {
                names: given.into_iter().filter(|name| !name.is_empty()).collect(),
            })
        };
        own_pb::KeyspaceSettings {
            quota_bytes: settings.quota,
            port_offset: settings.port_offset.map(u32::from),
            server_names: names(settings.server_names),
            client_cns: names(settings.client_cns),
            max_requests_per_second: settings.max_requests_per_second,
            max_watches: settings.max_watches,
            max_leases: settings.max_leases,
            max_connections: settings.max_connections,
        }
    }
}

/// An empty value means 0.
fn parse_number<N: FromStr + Default>(text: &str) -> Result<N, N::Err> {
    if text.is_empty() { Ok(N::default()) } else { text.parse() }
}

/// Reads bytes, what [`conventions::size`] prints, and binary units. An empty value means 0.
fn parse_size(text: &str) -> Result<u64, &'static str> {
    const INVALID: &str = "expected a size such as 1000000, 500MB or 2GiB";
    if text.is_empty() {
        return Ok(0);
    }
    let number = text.trim_end_matches(char::is_alphabetic);
    let unit_bytes = unit_bytes(&text[number.len()..].to_lowercase()).ok_or(INVALID)?;
    let number = number.trim_end();
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u64 = format!("{whole}{fraction}").parse().map_err(|_| INVALID)?;
    let divisor = u32::try_from(fraction.len()).ok().and_then(|count| 10_u128.checked_pow(count));
    // Rounded up, because 0 would remove the quota.
    let bytes = (u128::from(digits) * u128::from(unit_bytes)).div_ceil(divisor.ok_or(INVALID)?);
    u64::try_from(bytes).map_err(|_| "the size is too large")
}

fn unit_bytes(unit: &str) -> Option<u64> {
    let mut letters = unit.strip_suffix('b').unwrap_or(unit).chars();
    let Some(prefix) = letters.next() else { return Some(1) };
    let (power, _) = (1..).zip(UNIT_PREFIXES.chars()).find(|(_, known)| *known == prefix)?;
    match letters.as_str() {
        "" => Some(1000_u64.pow(power)),
        "i" => Some(1024_u64.pow(power)),
        _ => None,
    }
}

#[test]
fn a_size_may_have_a_unit() {
    for (text, bytes) in [
        ("", 0),
        ("0", 0),
        ("4096", 4096),
        ("9 B", 9),
        ("20 kB", 20_000),
        ("2.1 GB", 2_100_000_000),
        ("500mb", 500_000_000),
        ("2GiB", 2 << 30),
        ("1.5Mi", 3 << 19),
        ("0.1", 1),
    ] {
        assert_eq!(parse_size(text), Ok(bytes), "{text}");
    }
    for text in ["GB", "-1", "1.2.3", "1 XB", "1iB", "1ä", "1e3", ".", "99999999999TB"] {
        assert!(parse_size(text).is_err(), "{text}");
    }
}
