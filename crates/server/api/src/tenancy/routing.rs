//! Finds the keyspace of a request, before its user.
//!
//! | way in | leads to |
//! |---|---|
//! | port, server name or common name of a tenant | that tenant |
//! | the header `x-metastore-keyspace` | the keyspace of this name |
//! | several that differ | [`EtcdError::KeyspaceConflict`] |
//! | a name that a tenant has had, or an unknown one in the domain of the tenants | [`EtcdError::KeyspaceNotFound`] |
//! | none of these | `default` |
//!
//! The catalog may change at any time, and this member may be behind. So each request is routed by itself, and again when it is
//! authorized.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use admission::TenantAccount;
use arc_swap::ArcSwap;
use config::Url;
use parking_lot::Mutex;
use state::catalog::{Owner, Route, Settings};
use state::command::Principal;
use state::members::Members;
use state::view::Tables;
use state::{FormatLevel, KeyspaceId};
use thread_group::task;
use tokio::sync::watch;

use crate::caller::WayIn;
use crate::limits::memory_budget::MemoryBudget;
use crate::{Caller, ClusterApi, EtcdError, KeyspaceApi, Result};

/// The tenants that have had a request.
#[derive(Default)]
pub(crate) struct TenantApis {
    known: ArcSwap<ApisById>,
    changing: Mutex<()>,
}

type ApisById = HashMap<KeyspaceId, Arc<KeyspaceApi>>;

impl TenantApis {
    pub(crate) fn get(&self, id: KeyspaceId) -> Option<Arc<KeyspaceApi>> {
        self.known.load().get(&id).cloned()
    }

    fn change<T>(&self, change: impl FnOnce(&mut ApisById) -> T) -> T {
        let _only_writer = self.changing.lock();
        let mut apis = ApisById::clone(&self.known.load());

        let result = change(&mut apis);
        self.known.store(Arc::new(apis));
        result
    }
}

/// What only the [`KeyspaceApi`] of a tenant has.
pub(crate) struct Tenancy {
    pub(crate) name: Arc<str>,
    pub(crate) account: Arc<TenantAccount>,
    memory: MemoryBudget,
}

impl ClusterApi {
    /// The calls in the keyspace of a request, which is charged to that keyspace from now on. So is its connection.
    ///
    /// # Errors
    /// See the module, or the tenant has too many connections. [`ClusterApi::route_when_known`] confirms an error.
    pub fn route(&self, caller: &mut Caller) -> Result<Arc<KeyspaceApi>> {
        Ok(self.route_to_tenant(caller)?.unwrap_or_else(|| Arc::clone(&self.default)))
    }

    /// The same, but `None` for `default`.
    ///
    /// # Errors
    /// As for [`ClusterApi::route`].
    pub fn route_to_tenant(&self, caller: &mut Caller) -> Result<Option<Arc<KeyspaceApi>>> {
        let id = self.default.keyspace_of(caller)?;
        // A request that fails early is counted without the API, which its connection must know by then.
        caller.connection.accounts(&self.default.shared.accounts);
        if id.is_default() {
            return Ok(None);
        }
        let open = || self.tenants.change(|tenants| self.open_tenant(id, tenants));
        let api = self.tenants.get(id).or_else(open).ok_or(EtcdError::KeyspaceNotFound)?;
        if let Some(Tenancy { name, account, memory }) = &api.tenancy {
            caller.notes.set_tenant(id, name);
            api.charge_connection(caller, account)?;
            caller.tenant_memory = Some(memory.clone());
        }
        Ok(Some(api))
    }

    /// [`ClusterApi::route`], which also knows a keyspace that another member has created a moment ago.
    ///
    /// # Errors
    /// See the module, or there is no leader to ask.
    pub async fn route_when_known(&self, caller: &mut Caller) -> Result<Arc<KeyspaceApi>> {
        if let routed @ (Ok(_) | Err(EtcdError::TooManyConnections)) = self.route(caller) {
            return routed;
        }
        let _memory = caller.memory().take()?;
        self.default.until_ready_or_timeout().await?;
        self.store.read_barrier().await?;
        self.route(caller)
    }

    /// The caller holds the lock of `tenants`: a tenant that is deleted after the look-up must be
    /// found by `forget_deleted_tenants`.
    fn open_tenant(&self, id: KeyspaceId, tenants: &mut ApisById) -> Option<Arc<KeyspaceApi>> {
        let store = self.store.in_keyspace(id)?;
        let name =
            store.inspect(|published| Some(published.definition.as_ref()?.name.as_str().into()))?;
        let account = Arc::new(self.admission().tenant(id.0));
        let memory = MemoryBudget::of_tenant(self.admission(), &account);
        let api = || {
            Arc::new(KeyspaceApi {
                store,
                tenancy: Some(Tenancy { name, account, memory }),
                late_lock_memory: self.default.late_lock_memory.child(),
                renewals: Arc::default(),
                shared: Arc::clone(&self.default.shared),
            })
        };
        Some(Arc::clone(tenants.entry(id).or_insert_with(api)))
    }

    /// Releases the last state of each deleted tenant. Runs until the member stops.
    pub async fn forget_deleted_tenants(self: Arc<ClusterApi>) {
        let mut changes = self.catalog_changes();
        loop {
            let catalog = self.store.catalog();
            let is_deleted = |id: &KeyspaceId, api: &mut Arc<KeyspaceApi>| {
                catalog.get(*id).is_none() && api.store.inspect(|published| published.is_deleted)
            };
            // They are dropped after the lock.
            let deleted: Vec<_> = self.tenants.change(|it| it.extract_if(is_deleted).collect());
            task::spawn_blocking(move || drop(deleted));
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Tells when keyspaces have been created, changed or deleted.
    pub fn catalog_changes(&self) -> watch::Receiver<()> {
        self.store.catalog_changes()
    }

    /// What a member adds to its ports for clients, to listen for tenants.
    pub fn port_offsets(&self) -> Vec<u16> {
        self.store.catalog().port_offsets().filter_map(|offset| offset.try_into().ok()).collect()
    }
}

impl KeyspaceApi {
    pub fn keyspace(&self) -> KeyspaceId {
        self.store.keyspace()
    }

    /// Differs between tenants, also those of other clusters. `default` has none.
    pub(crate) fn tenant_cluster_id(&self) -> Option<u64> {
        self.tenancy.as_ref().map(|_| self.store.header().cluster_id)
    }

    /// Looks at the settings of this tenant. `default` has none.
    pub(crate) fn setting<T>(&self, look: impl FnOnce(&Settings) -> T) -> Option<T> {
        self.store.inspect(|published| published.definition.as_ref().map(|it| look(&it.settings)))
    }

    fn charge_connection(&self, caller: &Caller, account: &TenantAccount) -> Result<()> {
        let Some(slot) = caller.connection.slot.upgrade() else { return Ok(()) };
        let is_admitted = slot.is_charged_to(account)
            || self.is_connection_free(caller)
            || slot.charge_to(account, self.setting(|it| it.connections_max).unwrap_or(0));
        is_admitted.then_some(()).ok_or(EtcdError::TooManyConnections)
    }

    /// Whether the caller is the host, or has only named a secured tenant. Any client can send that header, and must
    /// not use up the connections of the tenant with it.
    fn is_connection_free(&self, caller: &Caller) -> bool {
        match self.identify_now(caller) {
            Ok(principal) if principal.is_host() => true,
            Ok(Principal::Client(Some(_))) => false,
            _ => caller.keyspace.is_some() && self.is_secured(),
        }
    }

    /// Fails unless the request still belongs to this keyspace.
    pub(crate) fn check_route(&self, caller: &Caller) -> Result<()> {
        // A tenant that a snapshot has removed still sees the catalog from before.
        let is_deleted = || self.tenancy.is_some() && self.store.inspect(|it| it.is_deleted);
        if self.keyspace_of(caller)? == self.keyspace() && !is_deleted() {
            Ok(())
        } else {
            Err(EtcdError::KeyspaceChanged)
        }
    }

    /// Whether a write may have reached this keyspace only because this member does not know yet where its connection leads.
    pub(crate) fn must_confirm_route(&self, caller: &Caller) -> bool {
        let connection = &caller.connection;
        connection.way_in != WayIn::default()
            && !connection.is_route_confirmed.load(Ordering::Relaxed)
            && self.store.inspect_cluster(|cluster| cluster.tables.format_level)
                >= FormatLevel::KEYSPACES
    }

    pub(crate) async fn confirm_route(&self, caller: &Caller) -> Result<()> {
        self.store.read_barrier().await?;
        caller.connection.is_route_confirmed.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn keyspace_of(&self, caller: &Caller) -> Result<KeyspaceId> {
        let (way_in, name) = (&caller.connection.way_in, caller.keyspace.as_deref());
        if name.is_none() && *way_in == WayIn::default() {
            return Ok(KeyspaceId::DEFAULT);
        }
        self.store
            .inspect_cluster(|cluster| resolve(&cluster.tables, way_in, name.map(String::as_str)))
    }
}

fn resolve(cluster: &Tables, way_in: &WayIn, name: Option<&str>) -> Result<KeyspaceId> {
    let WayIn { port_offset, server_name, common_name } = way_in;
    let (catalog, mut found) = (&cluster.catalog, None);
    let mut lead_to = |id| match found.replace(id) {
        Some(other) if other != id => Err(EtcdError::KeyspaceConflict),
        _ => Ok(()),
    };
    let port = (*port_offset != 0).then_some(Route::PortOffset((*port_offset).into()));
    let names = [
        server_name.as_deref().map(Route::ServerName),
        common_name.as_deref().map(Route::CommonName),
    ];
    for route in port.into_iter().chain(names.into_iter().flatten()) {
        match (catalog.owner(route), route) {
            (Owner::Former, _) | (Owner::Nobody, Route::PortOffset(_)) => {
                return Err(EtcdError::KeyspaceNotFound);
            }
            (Owner::Nobody | Owner::Keyspace(KeyspaceId::DEFAULT), _) => {}
            (Owner::Keyspace(id), _) => lead_to(id)?,
        }
    }
    if let Some(name) = name {
        // A client that is bound to a tenant does not learn which others exist.
        lead_to(catalog.id_of(name).unwrap_or(UNKNOWN))?;
    }
    let is_mistyped = |name: &String| {
        catalog.is_in_domain_of_tenants(name)
            && catalog.owner(Route::ServerName(name)) == Owner::Nobody
            && !is_host_of_member(&cluster.members, name)
    };
    match found {
        Some(UNKNOWN) => Err(EtcdError::KeyspaceNotFound),
        Some(id) => Ok(id),
        None if server_name.as_ref().is_some_and(is_mistyped) => Err(EtcdError::KeyspaceNotFound),
        None => Ok(KeyspaceId::DEFAULT),
    }
}

/// Stands for a name that no keyspace has. The ids of keyspaces never get so high.
const UNKNOWN: KeyspaceId = KeyspaceId(u32::MAX);

/// Whether a member advertises this name to its clients.
pub(crate) fn is_host_of_member(members: &Members, name: &str) -> bool {
    let urls = members
        .iter()
        .flat_map(|member| &member.client_urls)
        .filter_map(|url| Url::parse(url).ok());
    urls.into_iter().any(|url| url.host().is_some_and(|host| host.eq_ignore_ascii_case(name)))
}

/// The URL at which a client that has come by `way_in` reaches the same tenant on a member, if there is one.
pub(crate) fn tenant_url(member_url: &str, settings: &Settings, way_in: &WayIn) -> Option<String> {
    let server_name =
        way_in.server_name.as_ref().filter(|name| settings.server_names.contains(name));
    let port_offset = match server_name {
        Some(_) => way_in.port_offset.into(),
        None => settings.port_offset,
    };
    if server_name.is_none() && port_offset == 0 {
        // Its certificate or its header leads it there.
        return Some(member_url.to_owned());
    }
    let url = Url::parse(member_url).ok().filter(|url| url.is_tls() || server_name.is_none())?;
    let (scheme, _) =
        url.as_str().split_once("://").filter(|(scheme, _)| scheme.starts_with("http"))?;
    let port = u16::try_from(u32::from(url.port()?) + port_offset).ok()?;
    let host = server_name.map_or(url.address().rsplit_once(':')?.0, String::as_str);
    Some(format!("{scheme}://{host}:{port}"))
}

#[test]
fn the_urls_of_a_tenant_keep_the_way_in() {
    let settings =
        Settings { port_offset: 100, server_names: vec!["a.test".into()], ..Settings::default() };
    let url = |url, port_offset, server_name: Option<&str>| {
        let way_in =
            WayIn { port_offset, server_name: server_name.map(str::to_owned), common_name: None };
        tenant_url(url, &settings, &way_in).unwrap_or_default()
    };
    assert_eq!(url("http://[::1]:2379", 100, None), "http://[::1]:2479");
    assert_eq!(url("https://m1:2379", 0, Some("m1")), "https://m1:2479");
    assert_eq!(url("https://m1:2379", 0, Some("a.test")), "https://a.test:2379");
    assert_eq!(url("https://m1:2379", 100, Some("a.test")), "https://a.test:2479");
    // These would lead to `default`.
    assert_eq!(url("http://m1:2379", 0, Some("a.test")), "");
    assert_eq!(url("unix://socket:2379", 100, None), "");
}
