//! The limits of a keyspace, and how clients reach it.

use metastore_proto::metastore::v1 as own_pb;

/// The settings for [`Keyspaces::create`](crate::Keyspaces::create) and [`Keyspaces::update`](crate::Keyspaces::update). 0 or an
/// empty list removes a setting.
///
/// ```
/// use metastore_client::KeyspaceSettings;
///
/// let settings = KeyspaceSettings::new().quota_bytes(2 << 30).port_offset(100);
/// ```
#[derive(Clone, Debug, Default)]
pub struct KeyspaceSettings(pub(super) own_pb::KeyspaceSettings);

impl KeyspaceSettings {
    /// Sets nothing.
    ///
    /// ```
    /// # use metastore_client::KeyspaceSettings;
    /// let without_limits = KeyspaceSettings::new();
    /// ```
    #[must_use]
    pub fn new() -> KeyspaceSettings {
        KeyspaceSettings::default()
    }

    /// The most bytes of keys with their history, leases, users and roles.
    ///
    /// ```
    /// # use metastore_client::KeyspaceSettings;
    /// let small = KeyspaceSettings::new().quota_bytes(100 << 20);
    /// ```
    #[must_use]
    pub fn quota_bytes(mut self, bytes: u64) -> KeyspaceSettings {
        self.0.quota_bytes = Some(bytes);
        self
    }

    /// Each member also serves the keyspace on its client ports plus this number.
    ///
    /// ```
    /// # use metastore_client::KeyspaceSettings;
    /// let on_port_2479 = KeyspaceSettings::new().port_offset(100);
    /// ```
    #[must_use]
    pub fn port_offset(mut self, offset: u16) -> KeyspaceSettings {
        self.0.port_offset = Some(offset.into());
        self
    }

    /// Clients reach the keyspace if they ask for one of these names in their TLS handshake.
    ///
    /// ```
    /// # use metastore_client::KeyspaceSettings;
    /// let settings = KeyspaceSettings::new().server_names(["shop.db.example"]);
    /// ```
    #[must_use]
    pub fn server_names<N: Into<String>>(
        mut self,
        names: impl IntoIterator<Item = N>,
    ) -> KeyspaceSettings {
        self.0.server_names = Some(list(names));
        self
    }

    /// Clients reach the keyspace, and no other, if their certificate has one of these common names.
    ///
    /// ```
    /// # use metastore_client::KeyspaceSettings;
    /// let settings = KeyspaceSettings::new().client_cns(["shop-apiserver"]);
    /// ```
    #[must_use]
    pub fn client_cns<N: Into<String>>(
        mut self,
        names: impl IntoIterator<Item = N>,
    ) -> KeyspaceSettings {
        self.0.client_cns = Some(list(names));
        self
    }

    /// The most requests that each member accepts in a second.
    ///
    /// ```
    /// # use metastore_client::KeyspaceSettings;
    /// let settings = KeyspaceSettings::new().max_requests_per_second(500);
    /// ```
    #[must_use]
    pub fn max_requests_per_second(mut self, rate: u32) -> KeyspaceSettings {
        self.0.max_requests_per_second = Some(rate);
        self
    }

    /// The most watches on each member.
    ///
    /// ```
    /// # use metastore_client::KeyspaceSettings;
    /// let settings = KeyspaceSettings::new().max_watches(10_000);
    /// ```
    #[must_use]
    pub fn max_watches(mut self, count: u64) -> KeyspaceSettings {
        self.0.max_watches = Some(count);
        self
    }

    /// The most leases.
    ///
    /// ```
    /// # use metastore_client::KeyspaceSettings;
    /// let settings = KeyspaceSettings::new().max_leases(1000);
    /// ```
    #[must_use]
    pub fn max_leases(mut self, count: u64) -> KeyspaceSettings {
        self.0.max_leases = Some(count);
        self
    }

    /// The most connections to each member.
    ///
    /// ```
    /// # use metastore_client::KeyspaceSettings;
    /// let settings = KeyspaceSettings::new().max_connections(200);
    /// ```
    #[must_use]
    pub fn max_connections(mut self, count: u64) -> KeyspaceSettings {
        self.0.max_connections = Some(count);
        self
    }
}

fn list<N: Into<String>>(names: impl IntoIterator<Item = N>) -> own_pb::KeyspaceNames {
    own_pb::KeyspaceNames { names: names.into_iter().map(Into::into).collect() }
}
