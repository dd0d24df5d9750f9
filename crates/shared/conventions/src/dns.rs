//! Asks DNS for records other than addresses, in Go's order: each search domain in turn, and for each of them each server.
//!
//! hickory only exchanges the messages. Its resolver would give up at a server that refuses, and never ask about loopback addresses.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use futures_core::future::BoxFuture;
use hickory_resolver::config::{NameServerConfig, ResolverOpts};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::net::xfer::FirstAnswer as _;
use hickory_resolver::net::{DnsHandle as _, NetError};
use hickory_resolver::proto::op::{DnsRequestOptions, Query};
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use hickory_resolver::{NameServerPool, PoolContext, TlsConfig};
use metastore_dial::DnsConfig;

/// The names of an address in DNS, with their final dots. There are none if the lookup fails.
pub async fn names_of(config: &DnsConfig, address: IpAddr) -> Vec<String> {
    let found = ask_servers(config, Query::query(Name::from(address), RecordType::PTR)).await;
    let names = found.into_iter().flatten().filter_map(|record| match record {
        RData::PTR(name) => Some(name.0.to_ascii()),
        _ => None,
    });
    names.collect()
}

/// The records of the first candidate that has any, or else the first error.
pub(crate) async fn search(
    config: &DnsConfig,
    name: &str,
    kind: RecordType,
) -> Result<Vec<RData>, NetError> {
    let mut first_error = None;
    for candidate in config.candidates(name) {
        let found = match Name::from_str_relaxed(candidate) {
            Ok(name) => ask_servers(config, Query::query(name, kind)).await,
            Err(error) => Err(NetError::from(error)),
        };
        match found {
            Ok(records) if records.is_empty() => {}
            Ok(records) => return Ok(records),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Err(first_error.unwrap_or_else(|| NetError::from("no record")))
}

/// The future is boxed, so that only this crate compiles the code of hickory.
fn ask_servers(config: &DnsConfig, query: Query) -> BoxFuture<'_, Result<Vec<RData>, NetError>> {
    Box::pin(async move {
        let mut last_error = NetError::NoConnections;
        for server in config.servers.repeat(config.attempts) {
            match ask_server(config, server, query.clone()).await {
                Err(error) if !error.is_no_records_found() => last_error = error,
                answer => return answer,
            }
        }
        Err(last_error)
    })
}

async fn ask_server(
    config: &DnsConfig,
    address: SocketAddr,
    query: Query,
) -> Result<Vec<RData>, NetError> {
    let mut server = match config.is_tcp_only {
        true => NameServerConfig::tcp(address.ip()),
        false => NameServerConfig::udp_and_tcp(address.ip()),
    };
    for connection in &mut server.connections {
        connection.port = address.port();
    }
    let mut options = ResolverOpts::default();
    options.timeout = config.timeout;
    let context = Arc::new(PoolContext::new(options, TlsConfig::new()?));
    let pool = NameServerPool::from_config([server], context, TokioRuntimeProvider::default());
    // Some servers reject EDNS. Without it, a long response comes over TCP.
    let mut request = DnsRequestOptions::default();
    request.use_edns = config.has_edns;
    let kind = query.query_type();
    let response = pool.lookup(query, request).first_answer().await?;
    let records = response.into_message().answers.into_iter().map(|record| record.data);
    Ok(records.filter(|record| record.record_type() == kind).collect())
}
