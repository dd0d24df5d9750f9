//! Finds the *host* in a request to a tenant: a user of `default` with the role root. [`Tables::rights`] says what it may do.
//!
//! ```text
//! token or certificate ─▶ a user of the tenant? ─ no ─▶ a root of `default`? ─▶ host
//! ```
//!
//! There is no host unless both keyspaces have authentication, or the tenant is [closed](super::closed). A certificate that is
//! registered with a tenant never leads to one, whatever token or password comes with it.
//!
//! [`Tables::rights`]: state::view::Tables::rights

use state::catalog::{Owner, Route};
use state::command::{Principal, User};
use state::view::Tables;

use crate::{Caller, KeyspaceApi};

impl KeyspaceApi {
    /// The host, for a caller that is no user of this tenant.
    pub(super) fn identify_host(&self, caller: &Caller) -> Option<Principal> {
        if !self.may_have_host(caller) || caller.identified.is_some() {
            return None;
        }
        self.proved_host(caller)
    }

    /// The host whose token or certificate the caller has, even if this tenant asks for neither.
    pub(super) fn proved_host(&self, caller: &Caller) -> Option<Principal> {
        self.store.inspect_cluster(|cluster| {
            let user = self.user_in(cluster, caller).ok()??;
            // A token from lost entries must not pass for newer than the next password.
            let auth_revision = user.auth_revision.min(cluster.tables.auth.revision);
            let user = User { auth_revision, ..user };
            cluster.tables.has_host(&user).then_some(Principal::Host(user))
        })
    }

    /// The host that the caller would be with the password of this user of `default`.
    pub(crate) fn host_named(&self, caller: &Caller, name: &str) -> Option<Principal> {
        let tables = self.store.inspect_cluster(|cluster| cluster.tables.clone());
        let user = User { name: name.to_owned(), auth_revision: tables.auth.revision };
        (self.may_have_host(caller) && tables.has_host(&user)).then_some(Principal::Host(user))
    }

    fn may_have_host(&self, caller: &Caller) -> bool {
        self.tenancy.is_some()
            && self.is_secured()
            && !self.store.inspect_cluster(|cluster| is_confined(&cluster.tables, caller))
    }
}

/// Whether the certificate of the caller belongs to a tenant, or has belonged to one.
pub(super) fn is_confined(cluster: &Tables, caller: &Caller) -> bool {
    let name = caller.connection.way_in.common_name.as_deref();
    name.is_some_and(|name| match cluster.catalog.owner(Route::CommonName(name)) {
        Owner::Keyspace(id) => !id.is_default(),
        Owner::Former => true,
        Owner::Nobody => false,
    })
}
