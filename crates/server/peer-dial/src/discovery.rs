//! Finds the first members of a cluster in DNS (`discovery/dns.rs`), or in the keys of another cluster (`discovery/registry.rs`).

mod dns;
mod registry;

use config::{BootstrapError, Discovery, InitialCluster, InitialState, Url, UrlError};
use hickory_resolver::net::NetError;
use metastore_dial::DnsConfig;
use tls::TlsError;

pub use registry::DiscoveryError;
use registry::Registry;

/// Why the members were not found. The texts begin as those of etcd.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    #[error("TLS for other members")]
    Tls(#[from] TlsError),

    #[error("find the address of --initial-advertise-peer-urls={url}")]
    Unresolved { url: Url, source: std::io::Error },
    #[error("error querying DNS SRV records for _etcd-server-ssl and _etcd-server of {domain}")]
    NoRecords { domain: String, source: NetError },
    #[error("cannot find local etcd member {0:?} in SRV records")]
    NotInRecords(String),
    #[error("failed to join discovery cluster ({0})")]
    Discovery(DiscoveryError),
    #[error("discovery: invalid peer URL")]
    DiscoveredUrl { source: UrlError },
    #[error("discovery URL should not be set when joining existing initial cluster")]
    DiscoveryWhenJoining,
}

/// Finds the members if `--initial-cluster` does not list them.
///
/// # Errors
/// The records or the keys cannot be read, or do not fit the flags.
pub async fn discover(stated: &InitialCluster) -> Result<InitialCluster, IdentityError> {
    match &stated.discovery {
        None => Ok(stated.clone()),
        Some(Discovery::Dns(dns)) => {
            dns::discover(dns, stated, &DnsConfig::read(), dns::resolve).await
        }
        Some(Discovery::Service(_)) if stated.state == InitialState::Existing => {
            Err(IdentityError::DiscoveryWhenJoining)
        }
        Some(Discovery::Service(service)) => {
            let id = stated.bootstrap()?.member_id;
            let initial_members = Registry::new(service)?.join(id, &stated.listing()).await;
            let initial_members = InitialCluster::parse_initial_cluster(
                &initial_members.map_err(IdentityError::Discovery)?,
            );
            let initial_members =
                initial_members.map_err(|source| IdentityError::DiscoveredUrl { source })?;
            Ok(InitialCluster { initial_members, discovery: None, ..stated.clone() })
        }
    }
}
