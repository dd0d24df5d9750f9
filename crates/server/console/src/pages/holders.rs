//! The clients that hold leases, as the list of clients names them.

use std::collections::BTreeMap;

use bytes::Bytes;
use key_tools::clients::identity;
use maud::{Html, html};
use metastore_proto::metastore::v1::{
    ClientLease, ClientListRequest, ClientListResponse, ClientOrder,
};

use super::clients;
use crate::formats::escaped::escape;
use crate::{Result, Visit};

pub(super) struct Holders {
    /// The clients of the visitor's keyspace, without their leases.
    list: ClientListResponse,
    leases: BTreeMap<i64, HeldLease>,
    /// Whether a client has more leases than the list names.
    is_cut: bool,
}

struct HeldLease {
    lease: ClientLease,
    client_index: usize,
}

impl Holders {
    /// Asks for the holder of `key`, or for all holders if it is empty. Returns `None` if the
    /// visitor may not list the clients.
    pub(super) async fn ask(visit: &Visit, key: Bytes) -> Result<Option<Holders>> {
        if !visit.api.has_root_rights(&visit.caller) {
            return Ok(None);
        }

        let order = ClientOrder::Leases.into();
        let request = ClientListRequest { order, key, ..Default::default() };
        let mut list = visit.cluster.client_list(&visit.api, &visit.caller, request).await?.outcome;

        // Another keyspace may have a lease with the same id.
        let keyspace = visit.caller.notes.tenant().unwrap_or("default");
        list.clients.retain(|it| it.keyspace == keyspace);
        let is_cut = list.clients.iter().any(|it| it.lease_count > it.leases.len() as u64);

        let mut leases = BTreeMap::new();
        for (client_index, client) in list.clients.iter_mut().enumerate() {
            let own = client.leases.drain(..);
            leases.extend(own.map(|lease| (lease.id, HeldLease { lease, client_index })));
        }
        Ok(Some(Holders { list, leases, is_cut }))
    }

    pub(super) fn holder(&self, visit: &Visit, id: i64) -> Html {
        let held = self.leases.get(&id);
        if held.is_none() && self.is_cut {
            return html! { span.muted { (visit.t("not looked up", "未查询")) } };
        }

        // The row of the leases without a known client belongs to no member.
        let client = held.map(|it| &self.list.clients[it.client_index]);
        let Some(client) = client.filter(|it| !it.member.is_empty()) else {
            return html! { span.muted { (visit.t("unknown", "未知")) } };
        };

        let mut names = vec![identity(client), client.user_agent.clone()];
        names.retain(|it| !it.is_empty());
        html! {
            code { (client.address) }
            @if client.closed_connections > 0 { " " span.badge { (visit.t("closed", "已关闭")) } }
            div { small { (escape(names.join(", ").as_bytes())) } }
        }
    }

    /// A badge, if the key belongs to a lock.
    pub(super) fn lock(&self, visit: &Visit, id: i64, key: &Bytes) -> Html {
        let mut keys = self.leases.get(&id).into_iter().flat_map(|it| &it.lease.keys);
        match keys.find(|it| it.key == *key).and_then(|it| it.holds_lock) {
            Some(true) => html! { " " span.badge.accent { (visit.t("holds the lock", "持有锁")) } },
            Some(false) => html! { " " span.badge { (visit.t("waits for the lock", "等待锁")) } },
            None => html! {},
        }
    }

    pub(super) fn missing_members(&self, visit: &Visit) -> Html {
        clients::missing_members(visit, &self.list)
    }
}
