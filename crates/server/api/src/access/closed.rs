//! Keeps strangers out of a keyspace that has no authentication, in a cluster that requires it.
//!
//! A cluster requires authentication if `default` has it on, or by `--require-auth`. A keyspace
//! without it is then *closed*, unless it is a tenant in `--open-keyspaces`. It serves only these
//! callers, with all rights:
//!
//! | caller | its principal |
//! |---|---|
//! | a certificate that is registered with the keyspace | the user of its common name |
//! | a root of `default` | the host |
//! | the certificate `root`, while `default` has no authentication | the host, or `root` in `default` |
//!
//! Settings differ between members, so the state machine knows nothing of this: without
//! authentication, it permits everything to each of these principals.

use config::AuthSettings;
use state::auth::ROOT;
use state::catalog::{Owner, Route};
use state::command::{Principal, User};
use state::view::{Published, Tables};
use state::{FormatLevel, KeyspaceId};

use super::host::is_confined;
use crate::{Caller, EtcdError, KeyspaceApi, Result};

impl KeyspaceApi {
    /// Whether a caller must prove who it is: the keyspace has authentication, or is closed.
    pub fn is_secured(&self) -> bool {
        self.store.inspect(|it| it.tables.auth.is_enabled || self.is_closed_at(it))
    }

    /// Whether the keyspace has no authentication, although the cluster requires it.
    pub fn is_closed(&self) -> bool {
        self.store.inspect(|published| self.is_closed_at(published))
    }

    pub(crate) fn is_closed_at(&self, published: &Published) -> bool {
        if published.tables.auth.is_enabled {
            return false;
        }

        let settings = &self.config().auth;
        let Some(tenancy) = &self.tenancy else { return is_required(settings) };
        let has_default_auth = self.store.inspect_cluster(|it| it.tables.auth.is_enabled);
        is_tenant_closed(&tenancy.name, has_default_auth, settings)
    }

    /// Whether the keyspace is closed, and no certificate is registered with it that this member
    /// would ask for.
    pub(crate) fn serves_only_roots(&self) -> bool {
        let definition = self.store.catalog().get(self.keyspace());
        let has_certificates = self.config().client_tls.requires_certificates()
            && definition.is_some_and(|it| !it.settings.common_names.is_empty());

        self.is_closed() && !has_certificates
    }

    /// The error for strangers, which names the remedy.
    pub(crate) fn closed_error(&self) -> EtcdError {
        if self.tenancy.is_some() { EtcdError::TenantClosed } else { EtcdError::DefaultClosed }
    }

    /// Identifies a caller of this keyspace while it is closed.
    ///
    /// # Errors
    /// It is a stranger, or its token is not valid in `default`.
    pub(crate) fn identify_in_closed(&self, caller: &Caller) -> Result<Principal> {
        self.store.inspect_cluster(|cluster| {
            let tables = &cluster.tables;
            if let Some(principal) = self.principal_of_certificate(tables, caller) {
                return Ok(principal);
            }
            if !tables.auth.is_enabled || is_confined(tables, caller) {
                return Err(self.closed_error());
            }

            let host = match caller.identified.as_deref().filter(|it| it.principal.is_host()) {
                Some(earlier) => Some(self.identify_again(&tables.auth, earlier)?),
                None => self.proved_host(caller),
            };
            if let Some(host) = host.filter(|it| admits(tables, self.keyspace(), it)) {
                return Ok(host);
            }

            // A client whose token has expired must log in again.
            self.user_in(cluster, caller).and(Err(self.closed_error()))
        })
    }

    /// The principal of a certificate that needs no user in `default`.
    fn principal_of_certificate(&self, cluster: &Tables, caller: &Caller) -> Option<Principal> {
        let connection = &caller.connection;
        let name =
            connection.way_in.common_name.as_ref().filter(|_| !caller.ignores_certificate)?;
        let user = |auth_revision| User { name: name.clone(), auth_revision };
        let client =
            Principal::Client(Some(user(self.store.inspect(|it| it.tables.auth.revision))));

        if is_registered(cluster, self.keyspace(), name) {
            return Some(client);
        }

        // As a client, it would become the tenant's own root when that enables authentication.
        let root = match self.tenancy {
            Some(_) => Principal::Host(user(cluster.auth.revision)),
            None => client,
        };
        let is_root = !cluster.auth.is_enabled
            && connection.certificate.is_some()
            && !is_confined(cluster, caller)
            && admits(cluster, self.keyspace(), &root);
        is_root.then_some(root)
    }

    /// Fails if the keyspace has been closed to a principal since that was identified. The client
    /// repeats its request, and is identified again.
    pub(super) fn check_admitted(
        &self,
        published: &Published,
        principal: &Principal,
    ) -> Result<()> {
        let is_admitted = !self.is_closed_at(published)
            || self.store.inspect_cluster(|it| admits(&it.tables, self.keyspace(), principal));
        is_admitted.then_some(()).ok_or(EtcdError::PermissionsChanged)
    }
}

/// A password for root would be of no use to a cluster that is open.
fn is_required(settings: &AuthSettings) -> bool {
    settings.is_required || settings.root_password_file.is_some()
}

/// Whether a tenant without authentication is closed.
fn is_tenant_closed(name: &str, has_default_auth: bool, settings: &AuthSettings) -> bool {
    (has_default_auth || is_required(settings))
        && !settings.open_keyspaces.iter().any(|open| open == name)
}

/// Whether a closed keyspace serves this principal. `cluster` are the tables of `default`.
fn admits(cluster: &Tables, keyspace: KeyspaceId, principal: &Principal) -> bool {
    match principal {
        Principal::Member => true,
        Principal::Client(None) => false,
        Principal::Client(Some(User { name, .. })) => {
            is_registered(cluster, keyspace, name) || keyspace.is_default() && name == ROOT
        }
        Principal::Host(user) if cluster.auth.is_enabled => cluster.has_host(user),
        // The log of a lower level has no hosts.
        Principal::Host(user) => user.name == ROOT && cluster.format_level >= FormatLevel::REPAIR,
    }
}

fn is_registered(cluster: &Tables, keyspace: KeyspaceId, common_name: &str) -> bool {
    cluster.catalog.owner(Route::CommonName(common_name)) == Owner::Keyspace(keyspace)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use config::Config;
    use member::testing::TestMember;
    use state::command::{Operation, Put, Range};

    use super::*;
    use crate::ClusterApi;
    use crate::caller::{Connection, RemoteAddress, WayIn};
    use crate::limits::memory_budget::MemoryBudget;

    fn caller(certificate: Option<&str>) -> Caller {
        let name = certificate.map(str::to_owned);
        let way_in = WayIn { common_name: name.clone(), ..WayIn::default() };
        let connection = Connection::new(RemoteAddress::Local, name, MemoryBudget::default());

        Caller::new(Arc::new(connection.with_way_in(way_in)), &http::HeaderMap::new())
    }

    #[tokio::test]
    async fn requests_under_way_notice_that_their_keyspace_was_closed() {
        let member = TestMember::start().await;
        let cluster = ClusterApi::new(member.handle.clone(), None).expect("threads");
        let api = cluster.default_keyspace();

        let stranger = caller(Some("shop"));
        let put = Operation::Put(Put { key: "a".into(), ..Put::default() });
        let read = api.authorize(&stranger, Range::default()).await.expect("it is open");
        let write = api.authorize(&stranger, put).await.expect("it is open");

        let mut config = Config::clone(&cluster.config());
        config.auth.is_required = true;
        cluster.set_config(config).expect("the member runs");

        assert_eq!(api.recheck_permission(&read), Err(EtcdError::PermissionsChanged));
        assert_eq!(
            api.confirm_refusal(&stranger, &write).await,
            Err(EtcdError::PermissionsChanged)
        );
        assert_eq!(api.check_identity(&stranger).await, Err(EtcdError::DefaultClosed));

        let root = caller(Some(ROOT));
        let of_page = Caller { ignores_certificate: true, ..root.clone() };
        assert_eq!(api.check_identity(&root).await, Ok(()));
        assert_eq!(api.check_identity(&of_page).await, Err(EtcdError::DefaultClosed));
    }
}
