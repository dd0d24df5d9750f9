//! Checks the name and the settings of a keyspace before they are proposed.
//!
//! The state machine only refuses a route that another keyspace has. These checks also keep an operator from taking the ports and
//! names of the cluster, or locking themselves out.

use std::collections::BTreeSet;
use std::net::IpAddr;

use config::{Config, Url};
use metastore_proto::metastore::v1 as own_pb;
use state::catalog::{DEFAULT_NAME, Owner, Route, Settings};
use state::command::keyspace::{Configure, Names};
use state::tenant::BASE_BYTES;
use state::view::Tables;

use super::routing::is_host_of_member;
use crate::caller::WayIn;

/// A name fits into a label of DNS.
const NAME_BYTES_MAX: usize = 63;
/// Server names or common names of one keyspace, and the bytes of each.
const NAMES_MAX: usize = 64;
const HOST_BYTES_MAX: usize = 253;

/// Tells why a member cannot listen on its ports plus an offset.
pub type PortCheck = fn(&Config, u16) -> Result<(), String>;

/// The command for a name and settings.
pub(crate) fn configure(
    name: String,
    settings: Option<own_pb::KeyspaceSettings>,
) -> Result<Configure, String> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_.".contains(c);
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric())
        || !name.chars().all(is_allowed)
        || name.len() > NAME_BYTES_MAX
    {
        return Err(format!(
            "the name of a keyspace has up to {NAME_BYTES_MAX} lowercase letters, digits, `-`, `_` and `.`, and begins with a letter or a digit"
        ));
    }
    let settings = settings.unwrap_or_default();
    if settings.quota_bytes.is_some_and(|bytes| (1..=BASE_BYTES).contains(&bytes)) {
        return Err(format!("the quota is too small: an empty keyspace has {BASE_BYTES} bytes"));
    }
    let configure = Configure {
        name,
        quota_bytes: settings.quota_bytes,
        port_offset: settings.port_offset,
        server_names: settings.server_names.map(|it| names(it, server_name)).transpose()?,
        common_names: settings.client_cns.map(|it| names(it, common_name)).transpose()?,
        requests_per_second_max: settings.max_requests_per_second,
        watches_max: settings.max_watches,
        leases_max: settings.max_leases,
        connections_max: settings.max_connections,
    };
    let numbers = Settings {
        server_names: Vec::new(),
        common_names: Vec::new(),
        ..Settings::default().changed(&configure)
    };
    if configure.name == DEFAULT_NAME && numbers != Settings::default() {
        return Err("`default` takes only server names and common names: its limits are the flags of the members".to_owned());
    }
    Ok(configure)
}

fn names(
    given: own_pb::KeyspaceNames,
    read: fn(String) -> Result<String, String>,
) -> Result<Names, String> {
    if given.names.len() > NAMES_MAX || given.names.iter().any(|name| name.len() > HOST_BYTES_MAX) {
        return Err(format!(
            "a keyspace has up to {NAMES_MAX} names of each kind, of up to {HOST_BYTES_MAX} bytes"
        ));
    }
    let names: BTreeSet<String> = given.names.into_iter().map(read).collect::<Result<_, _>>()?;
    Ok(Names { names: names.into_iter().collect() })
}

fn server_name(given: String) -> Result<String, String> {
    let name = given.trim_end_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    };
    // TLS clients send no addresses.
    match name.split('.').all(is_label) && name.parse::<IpAddr>().is_err() {
        true => Ok(name),
        false => Err(format!("a server name is a host name without a port, not {given:?}")),
    }
}

fn common_name(name: String) -> Result<String, String> {
    match name.is_empty() || name.chars().any(char::is_control) {
        true => Err(format!("{name:?} is no common name")),
        false => Ok(name),
    }
}

/// Checks the routes that a command sets. `way_in` is that of the operator.
pub(crate) fn check_routes(
    configure: &Configure,
    cluster: &Tables,
    way_in: &WayIn,
    check_port: impl Fn(u16) -> Result<(), String>,
) -> Result<(), String> {
    let (catalog, settings) = (&cluster.catalog, Settings::default().changed(configure));
    if let Some((route, id)) = catalog.taken_route(&configure.name, &settings) {
        let owner = catalog.get(id).map(|owner| owner.name.clone()).unwrap_or_default();
        return Err(format!("the keyspace {owner} has {}", describe(route)));
    }
    let old = catalog.id_of(&configure.name).and_then(|id| catalog.get(id));
    let is_new =
        |route: &Route<'_>| !old.iter().any(|old| old.settings.routes().any(|it| it == *route));
    for route in settings.routes().filter(is_new).filter(|_| configure.name != DEFAULT_NAME) {
        let is_of_default = match route {
            Route::PortOffset(offset) => {
                check_port(free_offset(offset, cluster, &configure.name)?)?;
                false
            }
            Route::ServerName(name) => {
                check_domain(name, cluster, way_in)?;
                way_in.server_name.as_deref() == Some(name)
                    || is_host_of_member(&cluster.members, name)
            }
            Route::CommonName(name) => way_in.common_name.as_deref() == Some(name),
        };
        if is_of_default {
            return Err(format!(
                "{} leads to `default`, which would become unreachable",
                describe(route)
            ));
        }
    }
    Ok(())
}

/// The unknown names in the domain of a tenant's server name are rejected. The operator's own must not become one of them.
fn check_domain(name: &str, cluster: &Tables, way_in: &WayIn) -> Result<(), String> {
    let Some(own) = way_in.server_name.as_deref().filter(|own| *own != name) else { return Ok(()) };
    let (of_tenant, of_operator) = (name.split_once('.'), own.split_once('.'));
    if of_tenant.zip(of_operator).is_some_and(|((_, domain), (_, other))| domain == other)
        && cluster.catalog.owner(Route::ServerName(own)) == Owner::Nobody
        && !is_host_of_member(&cluster.members, own)
    {
        return Err(format!(
            "{own} would be rejected as an unknown name beside {name}: first give `default` all its server names in that domain"
        ));
    }
    Ok(())
}

/// Checks the ports that the members advertise. Several members may share a host.
fn free_offset(offset: u32, cluster: &Tables, name: &str) -> Result<u16, String> {
    let address = |url: &String| {
        let url = Url::parse(url).ok()?;
        Some((url.host()?.to_owned(), u32::from(url.port()?)))
    };
    let clients: Vec<_> =
        cluster.members.iter().flat_map(|it| &it.client_urls).filter_map(address).collect();
    let peers: Vec<_> =
        cluster.members.iter().flat_map(|it| &it.peer_urls).filter_map(address).collect();
    let others = cluster.catalog.tenants().filter(|tenant| tenant.name != name);
    let offsets: BTreeSet<u32> =
        others.map(|tenant| tenant.settings.port_offset).chain([0]).collect();
    for (host, port) in &clients {
        let port = port.saturating_add(offset);
        let is_of_clients = |(other, base): &(String, u32)| {
            other == host && port.checked_sub(*base).is_some_and(|it| offsets.contains(&it))
        };
        if port > u16::MAX.into() {
            return Err(format!(
                "the port offset {offset} leads to port {port}, and the highest is 65535"
            ));
        } else if clients.iter().any(is_of_clients) || peers.contains(&(host.clone(), port)) {
            return Err(format!(
                "the port offset {offset} leads to port {port} of {host}, which the cluster uses already"
            ));
        }
    }
    offset.try_into().map_err(|_| format!("the port offset {offset} is above 65535"))
}

fn describe(route: Route<'_>) -> String {
    match route {
        Route::PortOffset(offset) => format!("the port offset {offset}"),
        Route::ServerName(name) => format!("the server name {name}"),
        Route::CommonName(name) => format!("the common name {name:?}"),
    }
}
