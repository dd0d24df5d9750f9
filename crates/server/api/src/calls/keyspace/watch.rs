//! Subscribes watch streams to the hub, and checks what they may watch.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use member::requests::watch_queue::WatchQueue;
use state::command::Principal;
use state::{KeyRange, Term};
use watch::{ReadPermission, StreamId};

use crate::access::permissions::RequiresPermission as _;
use crate::access::subscription::HubSubscription;
use crate::{AuthState, Caller, EtcdError, Identity, KeyspaceApi, Result};

impl KeyspaceApi {
    /// Opens a watch stream whose events arrive in `queue`.
    ///
    /// # Errors
    /// The member is stopping.
    pub(crate) fn open_watch(&self, queue: Arc<WatchQueue>) -> Result<HubSubscription> {
        let stream = StreamId(self.shared.last_stream.fetch_add(1, Ordering::Relaxed) + 1);
        let tenant = self.tenancy.as_ref().map(|tenancy| Arc::clone(&tenancy.account));
        self.store.subscribe(stream, queue, Arc::clone(&self.shared.watches), tenant)
    }

    /// Waits until this member knows the token of `caller`, which another member may have issued a moment ago. An invalid
    /// token fails only the watchers.
    ///
    /// # Errors
    /// There is no leader to ask, or the keyspace is closed to the caller.
    pub async fn prepare_watch(&self, caller: &Caller) -> Result<()> {
        match self.identify(caller).await {
            Ok(_) | Err(EtcdError::InvalidAuthToken) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// The permissions of `caller` for new watchers.
    pub(crate) fn watch_rights<'a>(&'a self, caller: &'a Caller) -> WatchRights<'a> {
        WatchRights {
            api: self,
            principal: self.identify_for_stream(caller),
            creator: Some(caller),
        }
    }

    /// The permissions of a client after users or roles have changed.
    pub(crate) fn watch_rights_again(
        &self,
        caller: &Caller,
        identity: &Identity,
    ) -> WatchRights<'_> {
        let published = self.store.published();
        let mut principal = if self.is_closed_at(&published) {
            // The certificate did not matter while the keyspace was open, so `identity` lacks it.
            let identified = Some(Box::new(identity.clone()));
            self.identify_in_closed(&Caller { identified, ..caller.clone() })
        } else {
            self.identify_again(&published.tables.auth, identity)
        };

        // A further change must not make the principal outdated: it causes a check of its own.
        if let Ok(Principal::Client(Some(user))) = &mut principal {
            user.auth_revision = u64::MAX;
        }

        WatchRights { api: self, principal, creator: None }
    }

    /// The term for the headers of watch responses, and the state of authentication on which they depend.
    pub(crate) fn watch_context(&self, principal: &Principal) -> WatchContext {
        let of_default = || self.store.inspect_cluster(|it| AuthState::of(&it.tables.auth));
        let cluster_term =
            self.tenancy.as_ref().map(|_| self.store.inspect_cluster(|cluster| cluster.term));
        self.store.inspect(|published| {
            let is_closed = self.is_closed_at(published);
            let auth = WatchAuth {
                own: AuthState::of(&published.tables.auth),
                of_default: (is_closed || principal.is_host()).then(of_default),
                is_closed,
            };
            WatchContext { term: cluster_term.unwrap_or(published.term), auth }
        })
    }

    /// Whether a watcher continues at a revision that only the keyspace before a restore has reached.
    pub(crate) fn is_replaced_revision(&self, start_revision: i64) -> bool {
        let replaced = self.store.inspect(|it| Some(it.definition.as_ref()?.replaced_revision));
        let seen = start_revision.saturating_sub(1);
        replaced.is_some_and(|replaced| seen <= replaced && seen > self.header().revision)
    }
}

/// See [`KeyspaceApi::watch_context`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WatchContext {
    pub(crate) term: Term,
    pub(crate) auth: WatchAuth,
}

/// What the permissions of a stream depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WatchAuth {
    own: AuthState,
    /// `None` unless the client may be the host.
    of_default: Option<AuthState>,
    is_closed: bool,
}

/// See [`KeyspaceApi::watch_rights`].
pub(crate) struct WatchRights<'a> {
    api: &'a KeyspaceApi,
    /// The user, or why the client could not be identified.
    pub(crate) principal: Result<Principal>,
    /// The caller that creates a watcher, for the audit log. `None` if existing watchers are checked again.
    creator: Option<&'a Caller>,
}

impl ReadPermission for WatchRights<'_> {
    fn check(&self, range: &KeyRange) -> Result<(), String> {
        self.authorize(range).map_err(|error| {
            let (code, text) = error.row();
            format!("rpc error: code = {code:?} desc = {text}")
        })
    }
}

impl WatchRights<'_> {
    fn authorize(&self, range: &KeyRange) -> Result<()> {
        if self.creator.is_some() {
            let is_host = self.principal.as_ref().is_ok_and(Principal::is_host);
            self.api
                .check_audit(|| if is_host { range.action().of_host() } else { range.action() })?;
            self.api.check_rate(self.principal.as_ref().unwrap_or(&Principal::Client(None)))?;
        }
        let authorize = |principal| self.api.authorize_principal(principal, range.clone());
        let authorized = self.principal.clone().and_then(authorize);
        let authorized = authorized.map(|_| self.api.header().revision);
        if let Some(caller) = self.creator {
            let principal = self.principal.as_ref().ok();
            self.api.audit_request(caller, principal, || range.action(), authorized);
        }
        authorized.map(drop)
    }
}
