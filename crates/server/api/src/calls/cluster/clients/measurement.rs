//! Measures the clients of this member: two readings of their accounts, then their watchers and leases.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::try_join_all;
use member::cluster::clients_request::ClientQuery;
use metastore_proto::metastore::v1::{
    ClientActivity, ClientLease, ClientListResponse, ClientWatcher,
};
use state::types::RangeEnd;
use state::{KeyspaceId, LeaseId};
use watch::stream::backlog::WatcherLag;

use super::{ranking, shortened};
use crate::accounting::{Account, AccountId, ClientKind, Traffic};
use crate::caller::RemoteAddress;
use crate::{ClusterApi, Result, SharedResources};

struct Measurement {
    shared: Arc<SharedResources>,
    query: ClientQuery,
    begun: Instant,
    before: BTreeMap<AccountId, Traffic>,
}

struct KeyspaceLeases {
    keyspace: KeyspaceId,
    leases: Vec<LeaseId>,
}

impl ClusterApi {
    /// All work is done by other threads, because the core thread polls this for other members.
    pub(super) async fn measure_clients(&self, query: ClientQuery) -> Result<ClientListResponse> {
        let (threads, shared) = (&self.default.shared.scans, Arc::clone(&self.default.shared));
        let measurement = threads.run_boxed(move |_| Measurement::begin(shared, query)).await?;
        let query = &measurement.query;
        tokio::time::sleep(query.interval()).await;
        let leases: Vec<_> =
            query.keyspaces.keys().map(|id| self.leases_for(query, KeyspaceId(*id))).collect();
        let leases = try_join_all(leases).await?;
        Ok(threads.run_boxed(move |_| measurement.finish(leases)).await?)
    }

    async fn leases_for(
        &self,
        query: &ClientQuery,
        keyspace: KeyspaceId,
    ) -> Result<KeyspaceLeases> {
        let leases = match query.request.key.is_empty() {
            true => self.client_store.leases(keyspace).await?,
            false => query.keyspaces[&keyspace.0].leases.iter().copied().map(LeaseId).collect(),
        };
        Ok(KeyspaceLeases { keyspace, leases })
    }
}

impl Measurement {
    fn begin(shared: Arc<SharedResources>, query: ClientQuery) -> Measurement {
        let before = visible(&shared, &query).iter().map(|it| (it.id, it.traffic())).collect();
        Measurement { shared, query, begun: Instant::now(), before }
    }

    fn finish(self, leases: Vec<KeyspaceLeases>) -> ClientListResponse {
        let (accounts, elapsed) = (visible(&self.shared, &self.query), self.begun.elapsed());
        // All counters are read before the watchers, which take longer.
        let rows: Vec<_> = accounts.iter().map(|it| self.activity(it, elapsed)).collect();
        let (mut leases, key) = (self.by_owner(leases), &self.query.request.key);
        let (mut clients, mut closed) = (Vec::new(), BTreeMap::new());
        for (account, mut client) in accounts.iter().zip(rows) {
            let mut watchers = self.shared.open_watches.watchers_of(account);
            watchers.retain(|it| key.is_empty() || it.range.contains(key));
            client.watcher_count = watchers.len() as u64;
            watchers.sort_by_key(|it| std::cmp::Reverse(it.revisions));
            client.lag = watchers.first().map_or(0, |it| it.revisions);
            client.watchers =
                watchers.iter().take(ranking::CLIENT_DETAILS_MAX).map(watcher).collect();
            client.leases = leases.remove(&(account.keyspace, account.id)).unwrap_or_default();
            client.lease_count = client.leases.len() as u64;
            if !ranking::is_listed(&client, key)
                || account.is_superseded() && ranking::is_idle(&client)
            {
                continue;
            }
            if client.closed_connections == 0 {
                clients.push(client);
                continue;
            }
            let origin = &account.origin;
            let texts = (&account.user, &origin.certificate, origin.user_agent.get());
            match closed.entry((
                origin.address.map(|it| it.ip()),
                account.keyspace,
                account.is_host,
                texts,
            )) {
                Entry::Occupied(mut sum) => add_closed(sum.get_mut(), client),
                Entry::Vacant(place) => {
                    place.insert(client);
                }
            }
        }
        clients.extend(closed.into_values());
        let count = clients.len() as u64;
        ranking::keep_first(&mut clients, &self.query.request);
        ClientListResponse { clients, count, ..Default::default() }
    }

    fn activity(&self, account: &Account, elapsed: Duration) -> ClientActivity {
        let (now, origin) = (account.traffic(), &account.origin);
        let before = self.before.get(&account.id).copied().unwrap_or_default();
        let rate = |count: u64| match self.query.interval().is_zero() {
            true => 0.0,
            false => count as f64 / elapsed.as_secs_f64(),
        };
        ClientActivity {
            address: origin.address.map_or(RemoteAddress::Local, RemoteAddress::Tcp).to_string(),
            keyspace: self.query.keyspaces[&account.keyspace.0].name.clone(),
            user: account.user.to_string(),
            certificate: origin.certificate.clone(),
            user_agent: origin.user_agent.get().cloned().unwrap_or_default(),
            is_host: account.is_host,
            closed_connections: account.is_closed().into(),
            requests_per_second: rate(now.requests - before.requests),
            read_bytes_per_second: rate(now.read_bytes - before.read_bytes),
            written_bytes_per_second: rate(now.written_bytes - before.written_bytes),
            ..Default::default()
        }
    }

    fn by_owner(
        &self,
        all: Vec<KeyspaceLeases>,
    ) -> BTreeMap<(KeyspaceId, AccountId), Vec<ClientLease>> {
        let mut owned = BTreeMap::<_, Vec<_>>::new();
        for KeyspaceLeases { keyspace, leases } in all {
            for id in leases {
                let Some(owner) = self.shared.lease_owners.get(keyspace, id) else { continue };
                let lease =
                    ClientLease { id: id.0, is_renewed: owner.is_renewed, ..Default::default() };
                owned.entry((keyspace, owner.account)).or_default().push(lease);
            }
        }
        owned
    }
}

fn visible(shared: &SharedResources, query: &ClientQuery) -> Vec<Arc<Account>> {
    let mut accounts = shared.accounts.all();
    accounts.retain(|it| {
        query.keyspaces.contains_key(&it.keyspace.0)
            && (!query.is_of_tenant || it.kind == ClientKind::Own && !it.is_host)
    });
    accounts
}

fn watcher(WatcherLag { range, revisions }: &WatcherLag) -> ClientWatcher {
    let range_end = match &range.end {
        RangeEnd::Single => Bytes::new(),
        RangeEnd::Before(end) => shortened(end),
        RangeEnd::Unbounded => Bytes::from_static(b"\0"),
    };
    ClientWatcher { key: shortened(&range.start), range_end, lag: *revisions }
}

fn add_closed(sum: &mut ClientActivity, later: ClientActivity) {
    sum.address = later.address;
    sum.closed_connections += later.closed_connections;
    sum.requests_per_second += later.requests_per_second;
    sum.read_bytes_per_second += later.read_bytes_per_second;
    sum.written_bytes_per_second += later.written_bytes_per_second;
    sum.lease_count += later.lease_count;
    sum.leases.extend(later.leases);
}
