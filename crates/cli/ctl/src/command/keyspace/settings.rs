//! The flags with the settings of a keyspace.

use std::str::FromStr;

use clap::Args;
use metastore_proto::metastore::v1 as own_pb;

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

/// An empty value means 0.
fn parse_size(text: &str) -> Result<u64, &'static str> {
    if text.is_empty() { Ok(0) } else { conventions::parse_size(text) }
}
