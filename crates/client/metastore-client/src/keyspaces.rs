//! The keyspaces of a cluster. To use one, see [`Config::keyspace`](crate::Config::keyspace).

mod settings;

use metastore_proto::calls::Method;
use metastore_proto::metastore::v1 as own_pb;
use metastore_proto::metastore::v1::keyspaces_client::KeyspacesClient;

use crate::client::Client;
use crate::connection::{Rpc, send};
use crate::error::Error;
pub use settings::KeyspaceSettings;

/// Creates, changes and deletes keyspaces. Only root of the keyspace `default` may, and etcd has none. See [`Client::keyspaces`].
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::KeyspaceSettings;
///
/// let keyspaces = client.keyspaces();
/// keyspaces.create("staging", KeyspaceSettings::new()).await?;
/// keyspaces.update("staging", KeyspaceSettings::new().max_leases(100)).await?;
/// assert_eq!(keyspaces.get("staging").await?.max_leases, Some(100));
/// keyspaces.delete("staging").await?;
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct Keyspaces(Client);

/// A keyspace: a store with its own revisions, leases, users and quota.
///
/// ```
/// # testkit::example!(run, client => {
/// let keyspace = client.keyspaces().get("default").await?;
/// println!("{} keys at revision {}", keyspace.keys, keyspace.revision);
/// # });
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Keyspace {
    /// 0 for `default`. Ids are never reused.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Whether its restore is unfinished. Then no client reaches it.
    pub is_restoring: bool,
    /// The cluster id in its responses.
    pub cluster_id: u64,
    /// Its newest revision.
    pub revision: i64,
    /// The size that is compared with the quota.
    pub size_bytes: u64,
    /// The number of its keys.
    pub keys: u64,
    /// The number of its leases.
    pub leases: u64,
    /// The names of its alarms, such as `NOSPACE`.
    pub alarms: Vec<String>,
    /// Whether its clients must log in.
    pub is_auth_enabled: bool,
    /// The addresses of all members for its clients.
    pub client_urls: Vec<String>,
    /// See [`KeyspaceSettings::quota_bytes`].
    pub quota_bytes: Option<u64>,
    /// See [`KeyspaceSettings::port_offset`].
    pub port_offset: Option<u16>,
    /// See [`KeyspaceSettings::server_names`].
    pub server_names: Vec<String>,
    /// See [`KeyspaceSettings::client_cns`].
    pub client_cns: Vec<String>,
    /// See [`KeyspaceSettings::max_requests_per_second`].
    pub max_requests_per_second: Option<u32>,
    /// See [`KeyspaceSettings::max_watches`].
    pub max_watches: Option<u64>,
    /// See [`KeyspaceSettings::max_leases`].
    pub max_leases: Option<u64>,
    /// See [`KeyspaceSettings::max_connections`].
    pub max_connections: Option<u64>,
}

impl Client {
    /// The keyspaces of the cluster.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// println!("{} keyspaces", client.keyspaces().list().await?.len());
    /// # });
    /// ```
    #[must_use]
    pub fn keyspaces(&self) -> Keyspaces {
        Keyspaces(self.clone())
    }
}

impl Keyspaces {
    /// Creates an empty keyspace. A name has up to 63 lowercase letters, digits, `-`, `_` and `.`, and begins with a letter or a
    /// digit.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::{KeyspaceSettings, Reason};
    ///
    /// match client.keyspaces().create("shop", KeyspaceSettings::new().quota_bytes(1 << 30)).await {
    ///     Err(error) if error.reason() == Some(Reason::KeyspaceExists) => println!("nothing to do"),
    ///     result => println!("it has the id {}", result?.id),
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If the name exists, the name or a setting is invalid, or the cluster is still below format level 3.
    pub async fn create(
        &self,
        name: impl Into<String>,
        settings: KeyspaceSettings,
    ) -> Result<Keyspace, Error> {
        let request =
            own_pb::KeyspaceCreateRequest { name: name.into(), settings: Some(settings.0) };
        let (rpc, send) = (Rpc::of(Method::KeyspaceCreate), send!(KeyspacesClient.keyspace_create));
        Keyspace::from_response(self.0.call(rpc, request, send).await?)
    }

    /// All keyspaces: `default`, then the others by name.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// for keyspace in client.keyspaces().list().await? {
    ///     println!("{} has {} bytes", keyspace.name, keyspace.size_bytes);
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If no member answered, or without the permission.
    pub async fn list(&self) -> Result<Vec<Keyspace>, Error> {
        let (rpc, send) = (Rpc::of(Method::KeyspaceList), send!(KeyspacesClient.keyspace_list));
        let response = self.0.call(rpc, own_pb::KeyspaceListRequest {}, send).await?;
        Ok(response.keyspaces.into_iter().map(Keyspace::from_message).collect())
    }

    /// One keyspace.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::Reason;
    ///
    /// match client.keyspaces().get("shop").await {
    ///     Err(error) if error.reason() == Some(Reason::KeyspaceNotFound) => println!("not yet"),
    ///     result => println!("its clients connect to {:?}", result?.client_urls),
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Reason::KeyspaceNotFound`](crate::Reason::KeyspaceNotFound) if it does not exist.
    pub async fn get(&self, name: impl Into<String>) -> Result<Keyspace, Error> {
        let request = own_pb::KeyspaceGetRequest { name: name.into() };
        let (rpc, send) = (Rpc::of(Method::KeyspaceGet), send!(KeyspacesClient.keyspace_get));
        Keyspace::from_response(self.0.call(rpc, request, send).await?)
    }

    /// Changes the given settings, and keeps the others. `default` takes only server names and common names.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::KeyspaceSettings;
    ///
    /// # client.keyspaces().create("shop", KeyspaceSettings::new().max_watches(10)).await?;
    /// let settings = KeyspaceSettings::new().quota_bytes(2 << 30).max_watches(0);
    /// let shop = client.keyspaces().update("shop", settings).await?;
    /// assert_eq!((shop.quota_bytes, shop.max_watches), (Some(2 << 30), None));
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it does not exist, or a setting is invalid.
    pub async fn update(
        &self,
        name: impl Into<String>,
        settings: KeyspaceSettings,
    ) -> Result<Keyspace, Error> {
        let request =
            own_pb::KeyspaceUpdateRequest { name: name.into(), settings: Some(settings.0) };
        let (rpc, send) = (Rpc::of(Method::KeyspaceUpdate), send!(KeyspacesClient.keyspace_update));
        Keyspace::from_response(self.0.call(rpc, request, send).await?)
    }

    /// Deletes a keyspace with all its data.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// for keyspace in client.keyspaces().list().await? {
    ///     if keyspace.name.starts_with("test-") {
    ///         client.keyspaces().delete(keyspace.name).await?;
    ///     }
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it does not exist, or is `default`.
    pub async fn delete(&self, name: impl Into<String>) -> Result<(), Error> {
        let request = own_pb::KeyspaceDeleteRequest { name: name.into(), only_restore: false };
        let (rpc, send) = (Rpc::of(Method::KeyspaceDelete), send!(KeyspacesClient.keyspace_delete));
        self.0.call(rpc, request, send).await.map(drop)
    }
}

impl Keyspace {
    fn from_response(response: own_pb::KeyspaceResponse) -> Result<Keyspace, Error> {
        response.keyspace.map(Keyspace::from_message).ok_or(Error::Protocol { what: "no keyspace" })
    }

    fn from_message(keyspace: own_pb::Keyspace) -> Keyspace {
        let settings = keyspace.settings.unwrap_or_default();
        let port_offset = settings.port_offset.and_then(|offset| u16::try_from(offset).ok());
        Keyspace {
            id: keyspace.id,
            name: keyspace.name,
            is_restoring: keyspace.is_restoring,
            cluster_id: keyspace.cluster_id,
            revision: keyspace.revision,
            size_bytes: keyspace.size_bytes,
            keys: keyspace.keys,
            leases: keyspace.leases,
            alarms: keyspace.alarms,
            is_auth_enabled: keyspace.is_auth_enabled,
            client_urls: keyspace.client_urls,
            quota_bytes: settings.quota_bytes.filter(|bytes| *bytes > 0),
            port_offset: port_offset.filter(|offset| *offset > 0),
            server_names: settings.server_names.unwrap_or_default().names,
            client_cns: settings.client_cns.unwrap_or_default().names,
            max_requests_per_second: settings.max_requests_per_second.filter(|rate| *rate > 0),
            max_watches: settings.max_watches.filter(|count| *count > 0),
            max_leases: settings.max_leases.filter(|count| *count > 0),
            max_connections: settings.max_connections.filter(|count| *count > 0),
        }
    }
}
