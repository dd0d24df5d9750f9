//! Decides which clients a list has, and in which order.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use member::cluster::clients_request::KeyspaceQuery;
use metastore_proto::metastore::v1::{
    ClientActivity, ClientLease, ClientListRequest, ClientListResponse, ClientOrder,
};

/// These three keep a response at some megabytes: its clients, their watchers and leases together, and either of one client.
const CLIENTS_MAX: u32 = 20_000;
const DETAILS_MAX: usize = 20_000;
pub(super) const CLIENT_DETAILS_MAX: usize = 100;

/// The address of the rows of [`unknown_clients`].
const UNKNOWN: &str = "unknown";

/// A row for each keyspace, with the leases of the wanted key that no list has. The member of their
/// client is down, has restarted or has forgotten it, or the caller may not see that client.
pub(super) fn unknown_clients<'a>(
    lists: &[ClientListResponse],
    keyspaces: impl Iterator<Item = &'a KeyspaceQuery>,
) -> ClientListResponse {
    let mut known = BTreeSet::new();
    for client in lists.iter().flat_map(|list| &list.clients) {
        known.extend(client.leases.iter().map(|lease| (&client.keyspace, lease.id)));
    }

    let row = |keyspace: &KeyspaceQuery| {
        let ids = keyspace.leases.iter().filter(|id| !known.contains(&(&keyspace.name, **id)));
        let leases: Vec<_> = ids.map(|&id| ClientLease { id, ..Default::default() }).collect();
        ClientActivity {
            address: UNKNOWN.to_owned(),
            keyspace: keyspace.name.clone(),
            lease_count: leases.len() as u64,
            leases,
            ..Default::default()
        }
    };
    let clients: Vec<_> = keyspaces.map(row).filter(|it| it.lease_count > 0).collect();
    ClientListResponse { count: clients.len() as u64, clients, ..Default::default() }
}

/// Joins the lists of the members.
pub(super) fn merge(
    lists: Vec<ClientListResponse>,
    request: &ClientListRequest,
) -> ClientListResponse {
    let mut all = ClientListResponse::default();
    for list in lists {
        all.clients.extend(list.clients);
        all.missing.extend(list.missing);
        all.count = all.count.saturating_add(list.count);
    }
    remove_former_owners(&mut all.clients);
    let removed = all.clients.extract_if(.., |it| !is_listed(it, &request.key)).count();
    all.count = all.count.saturating_sub(removed as u64);
    keep_first(&mut all.clients, request);
    all
}

/// Each member names the last owner of a lease that it has seen. A renewal beats a grant, and an open connection a closed one.
fn remove_former_owners(clients: &mut [ClientActivity]) {
    let mut best = BTreeMap::new();
    for client in &*clients {
        for lease in &client.leases {
            let rank = (lease.is_renewed, client.closed_connections == 0);
            let known = best.entry((client.keyspace.clone(), lease.id)).or_insert(rank);
            *known = rank.max(*known);
        }
    }
    for client in clients {
        let (keyspace, is_open) = (&client.keyspace, client.closed_connections == 0);
        let former = client
            .leases
            .extract_if(.., |it| (it.is_renewed, is_open) < best[&(keyspace.clone(), it.id)]);
        client.lease_count = client.lease_count.saturating_sub(former.count() as u64);
    }
}

/// With a `key`, the client has only the watchers and leases of that.
pub(super) fn is_listed(client: &ClientActivity, key: &[u8]) -> bool {
    match key.is_empty() {
        true => client.closed_connections == 0 || !is_idle(client),
        false => client.watcher_count > 0 || client.lease_count > 0,
    }
}

pub(super) fn is_idle(client: &ClientActivity) -> bool {
    client.requests_per_second + client.read_bytes_per_second == 0.0
        && client.watcher_count == 0
        && client.lease_count == 0
}

/// Sorts the clients, and applies the limits.
pub(super) fn keep_first(clients: &mut Vec<ClientActivity>, request: &ClientListRequest) {
    let orders = [
        request.order(),
        ClientOrder::Requests,
        ClientOrder::Read,
        ClientOrder::Lag,
        ClientOrder::Watchers,
        ClientOrder::Leases,
    ];
    clients.sort_by(|a, b| {
        orders.iter().map(|it| compare(*it, a, b)).find(|it| it.is_ne()).unwrap_or(Ordering::Equal)
    });
    // The clients that wait for a lock must not displace its unknown holder.
    clients.sort_by_key(|it| it.address != UNKNOWN);
    let limit = if request.limit == 0 { CLIENTS_MAX } else { request.limit.min(CLIENTS_MAX) };
    clients.truncate(limit as usize);
    let mut remaining = if request.counts_only { 0 } else { DETAILS_MAX };
    for client in clients {
        client.watchers.truncate(remaining.min(CLIENT_DETAILS_MAX));
        remaining -= client.watchers.len();
        client.leases.sort_by_key(|it| (!it.is_renewed, it.id));
        client.leases.truncate(remaining.min(CLIENT_DETAILS_MAX));
        remaining -= client.leases.len();
    }
}

fn compare(order: ClientOrder, a: &ClientActivity, b: &ClientActivity) -> Ordering {
    let address = |it: &ClientActivity| it.address.parse::<SocketAddr>().ok();
    match order {
        ClientOrder::Requests => b.requests_per_second.total_cmp(&a.requests_per_second),
        ClientOrder::Read => b.read_bytes_per_second.total_cmp(&a.read_bytes_per_second),
        ClientOrder::Written => b.written_bytes_per_second.total_cmp(&a.written_bytes_per_second),
        ClientOrder::Watchers => b.watcher_count.cmp(&a.watcher_count),
        ClientOrder::Lag => b.lag.cmp(&a.lag),
        ClientOrder::Leases => b.lease_count.cmp(&a.lease_count),
        ClientOrder::Address => address(a).cmp(&address(b)),
        ClientOrder::User => (&a.user, &a.certificate).cmp(&(&b.user, &b.certificate)),
        ClientOrder::Agent => a.user_agent.cmp(&b.user_agent),
        ClientOrder::Keyspace => a.keyspace.cmp(&b.keyspace),
        ClientOrder::Member => a.member.cmp(&b.member),
    }
}

#[test]
fn a_lease_belongs_to_the_client_that_renews_it_on_any_member() {
    let list = |(address, keyspace, is_renewed): (&str, &str, bool)| {
        let leases = vec![ClientLease { id: 7, is_renewed, ..Default::default() }];
        let (address, keyspace) = (address.to_owned(), keyspace.to_owned());
        let client =
            ClientActivity { address, keyspace, leases, lease_count: 1, ..Default::default() };
        ClientListResponse { clients: vec![client], count: 1, ..Default::default() }
    };
    let lists =
        [("10.0.0.1:1", "a", false), ("10.0.0.10:1", "a", true), ("10.0.0.9:1", "b", false)];
    let request = ClientListRequest {
        key: "k".into(),
        order: ClientOrder::Address.into(),
        ..Default::default()
    };
    let all = merge(lists.map(list).into(), &request);
    let addresses: Vec<_> = all.clients.iter().map(|it| it.address.as_str()).collect();
    assert_eq!((addresses, all.count), (vec!["10.0.0.9:1", "10.0.0.10:1"], 2));
}
