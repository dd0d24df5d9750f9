//! Lists the clients of all members.
//!
//! ```text
//! authorize ─▶ ClientQuery ─┬▶ this member: `measurement` ─┬▶ `ranking` ─▶ `lease_keys`
//!                           └▶ each other member: the same ┘
//! ```

mod lease_keys;
mod measurement;
mod ranking;

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use member::cluster::clients_request::{ClientQuery, KeyspaceQuery};
use member::status::member_name;
use metastore_proto::metastore::v1::{
    ClientListRequest, ClientListResponse, ClientOrder, MissingMember,
};
use prost::Message as _;
use state::MemberId;

use crate::access::client_store::VisibleKeyspace;
use crate::access::permissions::ClientList;
use crate::{Caller, ClusterApi, EtcdError, KeyspaceApi, Reply, Result};

/// Charged while a list is measured, for the first reading of the accounts.
const MEASUREMENT_BYTES: u64 = 512 << 10;
/// What a response has of a key.
const KEY_BYTES_MAX: usize = 256;

impl ClusterApi {
    /// Lists the clients of a tenant, or in `default` those of all keyspaces that the caller may see.
    pub fn client_list<'a>(
        &'a self,
        keyspace: &'a KeyspaceApi,
        caller: &'a Caller,
        request: ClientListRequest,
    ) -> BoxFuture<'a, Result<Reply<ClientListResponse>>> {
        Box::pin(async move {
            // Only permissions need a quorum.
            if keyspace.is_secured() {
                keyspace.confirm_copy(caller).await?;
            }
            let authorized = keyspace.authorize(caller, ClientList).await?;
            ClientOrder::try_from(request.order).map_err(|_| EtcdError::InvalidSortOption)?;
            let _memory = caller.memory().reserve(MEASUREMENT_BYTES)?;
            let (visible, threads) =
                (self.client_store.visible(&authorized), &keyspace.shared.scans);
            let (searched, key) = (visible.clone(), request.key.clone());
            // A lease of the key is known to have no client only if the members have left out none.
            let of_members = match request.key.is_empty() {
                true => request.clone(),
                false => ClientListRequest { limit: 0, counts_only: false, ..request.clone() },
            };
            let query = ClientQuery {
                keyspaces: threads.run_boxed(move |_| keyspace_queries(&searched, &key)).await??,
                is_of_tenant: keyspace.tenancy.is_some() && !authorized.principal().is_host(),
                request: of_members,
            };
            let members: Vec<_> = self
                .store
                .inspect(|it| it.tables.members.iter().map(|it| MemberId(it.id)).collect());
            let lists: Vec<_> = members.into_iter().map(|id| self.clients_of(id, &query)).collect();
            let mut lists = join_all(lists).await;
            let merged = threads.run_boxed(move |_| {
                lists.push(ranking::unknown_clients(&lists, query.keyspaces.values()));
                ranking::merge(lists, &request)
            });
            let mut list = merged.await?;
            lease_keys::add(&mut list.clients, &visible, &query.request.key, threads).await;
            keyspace.recheck_permission(&authorized)?;
            Ok(keyspace.reply(list))
        })
    }

    /// The encoded clients of this member, for another one that has authorized the query.
    pub fn clients_for_member(&self, query: ClientQuery) -> BoxFuture<'_, Result<Vec<u8>>> {
        Box::pin(async move {
            let list = self.measure_clients(query).await?;
            Ok(self.default.shared.scans.run_boxed(move |_| list.encode_to_vec()).await?)
        })
    }

    async fn clients_of(&self, member: MemberId, query: &ClientQuery) -> ClientListResponse {
        let list = match member == self.store.member_id() {
            true => {
                let list =
                    tokio::time::timeout(query.patience(), self.measure_clients(query.clone()))
                        .await;
                list.unwrap_or(Err(EtcdError::Timeout)).map_err(|it| it.text().to_owned())
            }
            false => self.client_store.ask(member, query).await,
        };
        let name = self.store.inspect(|it| member_name(&it.tables, member));
        match list {
            Ok(mut list) => {
                list.clients.iter_mut().for_each(|client| client.member.clone_from(&name));
                list
            }
            Err(reason) => ClientListResponse {
                missing: vec![MissingMember { name, reason }],
                ..Default::default()
            },
        }
    }
}

fn keyspace_queries(
    visible: &[VisibleKeyspace],
    key: &[u8],
) -> Result<BTreeMap<u32, KeyspaceQuery>> {
    let mut queries = BTreeMap::new();
    for keyspace in visible {
        let leases =
            if key.is_empty() { Vec::new() } else { lease_keys::leases_of(keyspace, key)? };
        queries.insert(keyspace.id().0, KeyspaceQuery { name: keyspace.name(), leases });
    }
    Ok(queries)
}

fn shortened(key: &Bytes) -> Bytes {
    key.slice(..key.len().min(KEY_BYTES_MAX))
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::Arc;

    use member::testing::TestMember;
    use metastore_proto::etcdserverpb::PutRequest;
    use watch::{Outbox, WatchCreate, WatchRequest};

    use super::*;
    use crate::AuthorizedWatch;
    use crate::caller::{Connection, RemoteAddress};
    use crate::limits::memory_budget::MemoryBudget;

    #[tokio::test]
    async fn a_stream_that_nobody_reads_lags_from_its_first_unsent_event() {
        let member = TestMember::start().await;
        let cluster = ClusterApi::new(member.handle.clone(), None).expect("threads");
        let api = cluster.default_keyspace();
        let connection = Connection::new(RemoteAddress::Local, None, MemoryBudget::default());
        let caller = Caller::new(Arc::new(connection), &http::HeaderMap::new());
        let lags_after = async |key: &'static str, puts: usize| {
            for _ in 0..puts {
                let put = PutRequest { key: key.into(), ..Default::default() };
                api.put(&caller, put).await.expect("it is written");
            }
            let request = ClientListRequest { key: "a".into(), ..Default::default() };
            let list = cluster.client_list(api, &caller, request).await.expect("a list").outcome;
            list.clients.iter().map(|it| it.lag).collect::<Vec<_>>()
        };
        let mut stream = AuthorizedWatch::open(Arc::clone(api), caller.clone()).expect("a stream");
        let mut outbox = Outbox::new(1 << 20, 1000);
        let create = WatchCreate { key: "a".into(), ..WatchCreate::default() };
        stream.request(WatchRequest::Create(create), &mut outbox).expect("a watcher");
        assert_eq!(lags_after("a", 1).await, [1]);
        while outbox.events_count() == 0 || stream.has_work() {
            poll_fn(|context| stream.poll_step(context, &mut outbox)).await.expect("a step");
        }
        assert_eq!(lags_after("other", 5).await, [0]);
        assert_eq!(lags_after("a", 3).await, [3]);
        assert_eq!(lags_after("a", 200).await, [203], "its queue has overflowed");
        drop(stream);
        assert!(lags_after("a", 0).await.is_empty());
    }
}
