//! Chooses the account that counts a request. That also decides whether a tenant sees the client.

use state::LeaseId;
use state::command::Principal;

use crate::accounting::{AccountName, ClientKind, LeaseOwner};
use crate::{Caller, ClusterApi, KeyspaceApi};

impl ClusterApi {
    /// Counts an HTTP request that was rejected, unless it has reached a call, which has counted it.
    pub fn count_invalid_request(&self, mut caller: Caller) {
        if caller.notes.account().id().is_none()
            && let Ok(api) = self.route(&mut caller)
        {
            let accounts = caller.connection.accounts(&api.shared.accounts);
            caller.notes.account().assign(|| accounts.unidentified(api.keyspace()));
        }
    }
}

impl KeyspaceApi {
    /// Lists a connection among the clients, even if it sends no request.
    pub fn count_connection(&self, caller: &Caller) {
        caller.connection.accounts(&self.shared.accounts).unidentified(self.keyspace());
    }

    /// Counts a request for its user, once.
    pub(crate) fn attribute(&self, caller: &Caller, principal: &Principal) {
        caller.notes.account().assign(|| {
            let is_tenant = self.tenancy.is_some();
            let kind = match principal {
                Principal::Host(_) => ClientKind::Host,
                Principal::Client(None) if is_tenant && self.is_secured() => {
                    ClientKind::Unidentified
                }
                Principal::Client(_) | Principal::Member => ClientKind::Own,
            };
            let user = principal.user_name().unwrap_or_default();
            let is_host = || {
                principal.is_host()
                    || is_tenant && user.is_empty() && self.proved_host(caller).is_some()
            };
            let name = AccountName { keyspace: self.keyspace(), kind, user };
            caller.connection.accounts(&self.shared.accounts).get(name, is_host)
        });
    }

    /// Notes that the caller was granted a lease, or has renewed it.
    pub(crate) fn attribute_lease(&self, caller: &Caller, lease: LeaseId, is_renewed: bool) {
        if let Some(account) = caller.notes.account().id() {
            self.shared.lease_owners.set(
                self.keyspace(),
                lease,
                LeaseOwner { account, is_renewed },
            );
        }
    }
}
