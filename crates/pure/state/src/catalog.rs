//! The catalog: which keyspaces exist, and how clients reach them.
//!
//! It is the table [`Table::Keyspace`] of `default`:
//!
//! | key | value |
//! |---|---|
//! | `i`, id (4 bytes, big-endian) | [`Definition`]. `default` has one only after an update |
//! | `last` | the highest id so far |
//! | `s`, server name | empty: a tenant has had this name |
//! | `c`, common name | the same |
//!
//! Former names are kept so that the clients of a deleted tenant get an error, and do not reach `default`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use crate::command::keyspace::{Configure, Names};
use crate::engine::{EngineError, EngineView, Write};
use crate::outcome::Refusal;
use crate::schema::Table;
use crate::types::{ClusterId, KeyspaceId};

/// The name of [`KeyspaceId::DEFAULT`].
pub const DEFAULT_NAME: &str = "default";

/// Each change of the catalog builds it anew, which takes a few milliseconds with this many.
pub const KEYSPACES_MAX: usize = 10_000;

const DEFINITION: u8 = b'i';
const LAST_ID: &[u8] = b"last";
const SERVER_NAME: u8 = b's';
const COMMON_NAME: u8 = b'c';

#[derive(Clone, PartialEq, Eq, Message)]
pub struct Definition {
    #[prost(uint32, tag = "1")]
    pub id: u32,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(message, required, tag = "3")]
    pub settings: Settings,
    /// No client reaches it yet.
    #[prost(bool, tag = "4")]
    pub is_restoring: bool,
    /// `id` is counted, and repeats after the cluster has lost entries. This one does not. It is 0 for `default`, and for a tenant
    /// from before [`FormatLevel::REPAIR`](crate::FormatLevel::REPAIR).
    #[prost(fixed64, tag = "5")]
    pub random_id: u64,
    /// The highest revision of the keyspaces that restores have replaced with this one, or 0. Their clients may still know it.
    #[prost(int64, tag = "6")]
    pub replaced_revision: i64,
}

/// 0 means that there is no such setting.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Settings {
    #[prost(uint64, tag = "1")]
    pub quota_bytes: u64,
    #[prost(uint32, tag = "2")]
    pub port_offset: u32,
    /// In lowercase.
    #[prost(string, repeated, tag = "3")]
    pub server_names: Vec<String>,
    /// Of the certificates of clients.
    #[prost(string, repeated, tag = "4")]
    pub common_names: Vec<String>,
    #[prost(uint32, tag = "5")]
    pub requests_per_second_max: u32,
    #[prost(uint64, tag = "6")]
    pub watches_max: u64,
    #[prost(uint64, tag = "7")]
    pub leases_max: u64,
    #[prost(uint64, tag = "8")]
    pub connections_max: u64,
}

/// A way to a keyspace, other than its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route<'a> {
    PortOffset(u32),
    ServerName(&'a str),
    CommonName(&'a str),
}

/// Whose a [`Route`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    Keyspace(KeyspaceId),
    /// A tenant has had it.
    Former,
    Nobody,
}

/// The rows of the table, with indexes.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    definitions: BTreeMap<KeyspaceId, Arc<Definition>>,
    last_id: KeyspaceId,
    /// The keys of the rows of former names.
    former: BTreeSet<Bytes>,
    /// The rest is computed from the above, without unfinished restores.
    names: BTreeMap<String, KeyspaceId>,
    port_offsets: BTreeMap<u32, KeyspaceId>,
    server_names: BTreeMap<String, Owner>,
    common_names: BTreeMap<String, Owner>,
    /// The server names of tenants without their first labels.
    domains: BTreeSet<String>,
}

/// The key of the row with the definition of a keyspace.
pub fn row_key(id: KeyspaceId) -> Bytes {
    [&[DEFINITION][..], &id.0.to_be_bytes()].concat().into()
}

impl Definition {
    pub fn keyspace_id(&self) -> KeyspaceId {
        KeyspaceId(self.id)
    }

    /// See [`ClusterId::of_keyspace`].
    pub fn cluster_id(&self, cluster: ClusterId) -> ClusterId {
        cluster.of_keyspace(self.keyspace_id(), self.random_id)
    }
}

impl Settings {
    /// The same with the changes of a command.
    pub fn changed(&self, configure: &Configure) -> Settings {
        let names = |new: &Option<Names>, old| new.as_ref().map_or(old, |new| new.names.clone());
        Settings {
            quota_bytes: configure.quota_bytes.unwrap_or(self.quota_bytes),
            port_offset: configure.port_offset.unwrap_or(self.port_offset),
            server_names: names(&configure.server_names, self.server_names.clone()),
            common_names: names(&configure.common_names, self.common_names.clone()),
            requests_per_second_max: configure
                .requests_per_second_max
                .unwrap_or(self.requests_per_second_max),
            watches_max: configure.watches_max.unwrap_or(self.watches_max),
            leases_max: configure.leases_max.unwrap_or(self.leases_max),
            connections_max: configure.connections_max.unwrap_or(self.connections_max),
        }
    }

    pub fn routes(&self) -> impl Iterator<Item = Route<'_>> {
        let port = (self.port_offset != 0).then_some(Route::PortOffset(self.port_offset));
        let server_names = self.server_names.iter().map(|name| Route::ServerName(name));
        let common_names = self.common_names.iter().map(|name| Route::CommonName(name));
        port.into_iter().chain(server_names).chain(common_names)
    }
}

impl Route<'_> {
    /// The key of its row once it is a former one. A former port is closed, and needs none.
    fn row_key(self) -> Option<Bytes> {
        let (kind, name) = match self {
            Route::PortOffset(_) => return None,
            Route::ServerName(name) => (SERVER_NAME, name),
            Route::CommonName(name) => (COMMON_NAME, name),
        };
        Some([&[kind], name.as_bytes()].concat().into())
    }
}

impl Catalog {
    /// Reads the catalog of a state.
    ///
    /// # Errors
    /// The storage failed, or a row is malformed.
    pub fn read(view: &dyn EngineView) -> Result<Catalog, EngineError> {
        let mut catalog = Catalog::default();
        let copy = |key: &[u8], row: &[u8]| Some([key, row].map(Bytes::copy_from_slice));
        for [key, row] in view.rows(Table::Keyspace, copy)? {
            catalog.read_row(key, &row).ok_or(EngineError::Row { table: Table::Keyspace })?;
        }
        catalog.index();
        Ok(catalog)
    }

    fn read_row(&mut self, key: Bytes, row: &[u8]) -> Option<()> {
        match *key.first()? {
            DEFINITION => {
                let definition = Definition::decode(row).ok()?;
                let id = Some(definition.keyspace_id()).filter(|id| row_key(*id) == key)?;
                self.last_id = self.last_id.max(id);
                self.definitions.insert(id, Arc::new(definition));
            }
            SERVER_NAME | COMMON_NAME => drop(self.former.insert(key)),
            _ if key == LAST_ID => {
                self.last_id =
                    self.last_id.max(KeyspaceId(u32::from_be_bytes(row.try_into().ok()?)));
            }
            _ => return None,
        }
        Some(())
    }

    /// The keyspaces other than `default`, by id, with those that are being restored.
    pub fn tenants(&self) -> impl Iterator<Item = &Arc<Definition>> {
        self.definitions.range(KeyspaceId(1)..).map(|(_, definition)| definition)
    }

    pub fn get(&self, id: KeyspaceId) -> Option<Arc<Definition>> {
        let default = || Definition { name: DEFAULT_NAME.to_owned(), ..Definition::default() };
        self.definitions.get(&id).cloned().or_else(|| id.is_default().then(|| default().into()))
    }

    /// The keyspace that clients reach by this name.
    pub fn id_of(&self, name: &str) -> Option<KeyspaceId> {
        if name == DEFAULT_NAME { Some(KeyspaceId::DEFAULT) } else { self.names.get(name).copied() }
    }

    /// The unfinished restore of this name.
    pub fn restoring(&self, name: &str) -> Option<&Arc<Definition>> {
        self.tenants().find(|definition| definition.is_restoring && definition.name == name)
    }

    pub fn owner(&self, route: Route<'_>) -> Owner {
        let owner = match route {
            Route::PortOffset(offset) => {
                self.port_offsets.get(&offset).map(|id| Owner::Keyspace(*id))
            }
            Route::ServerName(name) => self.server_names.get(name).copied(),
            Route::CommonName(name) => self.common_names.get(name).copied(),
        };
        owner.unwrap_or(Owner::Nobody)
    }

    pub fn port_offsets(&self) -> impl Iterator<Item = u32> {
        self.port_offsets.keys().copied()
    }

    /// Whether a server name differs from that of a tenant only in its first label.
    pub fn is_in_domain_of_tenants(&self, server_name: &str) -> bool {
        server_name.split_once('.').is_some_and(|(_, domain)| self.domains.contains(domain))
    }

    /// The first route of these settings that a keyspace of another name has, and that keyspace.
    pub fn taken_route<'a>(
        &self,
        name: &str,
        settings: &'a Settings,
    ) -> Option<(Route<'a>, KeyspaceId)> {
        settings.routes().find_map(|route| match self.owner(route) {
            Owner::Keyspace(id) if Some(id) != self.id_of(name) => Some((route, id)),
            _ => None,
        })
    }

    /// The id of the next keyspace.
    pub(crate) fn next_id(&self) -> Result<KeyspaceId, Refusal> {
        let has_space = self.tenants().count() < KEYSPACES_MAX;
        let id = self.last_id.0.checked_add(1).filter(|_| has_space);
        id.map(KeyspaceId).ok_or(Refusal::TooManyKeyspaces)
    }

    /// Adds or replaces a definition, and appends the changes of rows to `writes`.
    pub(crate) fn put(&mut self, definition: Arc<Definition>, writes: &mut Vec<Write>) {
        let id = definition.keyspace_id();
        self.take(id, writes);
        let routes = definition.settings.routes().filter(|_| !definition.is_restoring);
        for key in routes.filter_map(Route::row_key).filter(|key| self.former.remove(key)) {
            writes.push(Write::Delete(Table::Keyspace, key));
        }
        if id > self.last_id {
            self.last_id = id;
            let row = Bytes::copy_from_slice(&id.0.to_be_bytes());
            writes.push(Write::Put(Table::Keyspace, LAST_ID.into(), row));
        }
        writes.push(Write::Put(Table::Keyspace, row_key(id), definition.encode_to_vec().into()));
        self.definitions.insert(id, definition);
        self.index();
    }

    /// Removes a definition, and appends the changes of rows to `writes`.
    pub fn remove(&mut self, id: KeyspaceId, writes: &mut Vec<Write>) {
        self.take(id, writes);
        writes.push(Write::Delete(Table::Keyspace, row_key(id)));
        self.index();
    }

    /// Takes a definition out of the map. The names of a tenant become former ones.
    fn take(&mut self, id: KeyspaceId, writes: &mut Vec<Write>) {
        let Some(old) = self.definitions.remove(&id) else { return };
        let routes = old.settings.routes().filter(|_| !old.is_restoring && !id.is_default());
        for key in routes.filter_map(Route::row_key) {
            writes.push(Write::Put(Table::Keyspace, key.clone(), Bytes::new()));
            self.former.insert(key);
        }
    }

    fn index(&mut self) {
        let (definitions, former) =
            (std::mem::take(&mut self.definitions), std::mem::take(&mut self.former));
        let mut indexed = Catalog { last_id: self.last_id, ..Catalog::default() };
        for key in &former {
            let name = String::from_utf8_lossy(&key[1..]);
            let route = if key[0] == SERVER_NAME { Route::ServerName } else { Route::CommonName };
            indexed.add_route(route(&name), Owner::Former);
        }
        for (&id, definition) in definitions.iter().filter(|(_, it)| !it.is_restoring) {
            indexed.names.insert(definition.name.clone(), id);
            for route in definition.settings.routes() {
                indexed.add_route(route, Owner::Keyspace(id));
            }
        }
        *self = Catalog { definitions, former, ..indexed };
    }

    fn add_route(&mut self, route: Route<'_>, owner: Owner) {
        match (route, owner) {
            (Route::PortOffset(offset), Owner::Keyspace(id)) => {
                self.port_offsets.insert(offset, id);
            }
            (Route::PortOffset(_), _) => {}
            (Route::CommonName(name), _) => drop(self.common_names.insert(name.to_owned(), owner)),
            (Route::ServerName(name), _) => {
                self.server_names.insert(name.to_owned(), owner);
                let of_tenant =
                    name.split_once('.').filter(|_| owner != Owner::Keyspace(KeyspaceId::DEFAULT));
                self.domains.extend(of_tenant.map(|(_, domain)| domain.to_owned()));
            }
        }
    }
}
