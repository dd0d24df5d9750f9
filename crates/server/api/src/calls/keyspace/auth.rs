//! Users, roles and permissions, and the tokens that clients get for a password.
//!
//! Changes go through the log, and the state machine checks them ([`state::auth`]). Lists are read after a read barrier.

use bytes::Bytes;
use config::AuditLevel;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::Credentials;
use prost::Message;
use state::FormatLevel;
use state::auth::{Auth, ROOT, RoleRow, UserRow};
use state::command::auth::{
    self, AddUser, AuthOperation, ChangePassword, GrantPermission, IssueToken, Permission,
    RevokePermission, UserRole,
};
use state::command::{Operation, Principal, User};

use crate::access::identity::TOKEN_RENEWALS_PER_LIFETIME;
use crate::access::jwt::Login;
use crate::access::passwords::{self, new_token};
use crate::access::permissions::{AuthRead, AuthStatus, PasswordHash, RequiresPermission as _};
use crate::audit::log::Action;
use crate::caller::credential::{Credential, Identity};
use crate::caller::token::SESSION_PREFIX;
use crate::{AuthState, Caller, ClusterApi, EtcdError, KeyspaceApi, Reply, Result, Token};

#[derive(Clone, Copy, PartialEq, Eq)]
enum TokenKind {
    /// As `--auth-token` says.
    Configured,
    /// Always a simple token, which can be revoked.
    Session,
}

impl ClusterApi {
    /// [`KeyspaceApi::authenticate`], which also accepts the password of the host. Its token is one of `default`.
    pub async fn authenticate(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: pb::AuthenticateRequest,
    ) -> Result<Reply<String>> {
        keyspace.log_in(Some(&self.default), caller, request, TokenKind::Configured).await
    }
}

impl KeyspaceApi {
    /// Turns authentication on or off.
    pub async fn auth_enable(&self, caller: &Caller, enable: bool) -> Result<Reply<()>> {
        self.change_auth(caller, AuthOperation::Enable(enable), 0).await
    }

    pub async fn auth_status(&self, caller: &Caller) -> Result<Reply<AuthState>> {
        self.store.read_barrier().await?;
        let _ = self.authorize(caller, AuthStatus).await?;
        Ok(self.reply(AuthState::of(&self.store.published().tables.auth)))
    }

    /// Checks a password and issues a token.
    pub async fn authenticate(
        &self,
        caller: &Caller,
        request: pb::AuthenticateRequest,
    ) -> Result<Reply<String>> {
        self.log_in(None, caller, request, TokenKind::Configured).await
    }

    /// The same with a token that [`KeyspaceApi::end_session`] can revoke.
    pub async fn begin_session(
        &self,
        caller: &Caller,
        request: pb::AuthenticateRequest,
    ) -> Result<Reply<String>> {
        // Format level 4 has added this kind.
        let kind =
            if self.can_revoke_tokens() { TokenKind::Session } else { TokenKind::Configured };
        self.log_in(None, caller, request, kind).await
    }

    /// Revokes the token of the caller on all members. Returns whether it could: a JSON web token cannot be revoked, and no token
    /// below format level 4.
    pub async fn end_session(&self, caller: &Caller) -> Result<bool> {
        let principal = self.identify(caller).await?;
        let is_simple = |token: &&Token| token.is_session() || self.shared.jwt.is_none();
        let token = caller.token.as_deref().filter(is_simple);
        let Some(token) = token.filter(|_| self.can_revoke_tokens()) else { return Ok(false) };
        let revoke = AuthOperation::RevokeToken(Bytes::copy_from_slice(token.digest()));
        let revoke = Operation::Auth(auth::Auth { operation: Some(revoke) });
        let record = self.begin_audit(caller, Some(principal), revoke.action());
        let reply = self.store.propose_as_member(revoke).await;
        record.end(reply.as_ref().map(|reply| reply.header.revision).map_err(|error| *error));
        reply.map(|_| true)
    }

    fn can_revoke_tokens(&self) -> bool {
        self.store.inspect_cluster(|cluster| cluster.tables.format_level) >= FormatLevel::REPAIR
    }

    /// A login that this keyspace rejects may be that of the host in `default`.
    async fn log_in(
        &self,
        default: Option<&KeyspaceApi>,
        caller: &Caller,
        request: pb::AuthenticateRequest,
        kind: TokenKind,
    ) -> Result<Reply<String>> {
        let action = || Action::new(AuditLevel::Admin, "Authenticate").on([&request.name]);
        self.check_audit(action)?;
        let mut record = self.begin_audit(caller, None, action());
        let mut token = self.issue_token(self, caller, &request, kind).await;
        if let Err(
            EtcdError::AuthFailed
            | EtcdError::NoPasswordUser
            | EtcdError::RateExceeded
            | EtcdError::AuthNotEnabled,
        ) = token
            && let Some(default) = default
            && let Some(host) = self.host_named(caller, &request.name)
        {
            match default.issue_token(self, caller, &request, kind).await {
                Ok(reply) => {
                    record.set_principal(host);
                    token = Ok(self.reply(reply.outcome));
                }
                // The client would go on without a login, and not learn that its password is wrong.
                Err(error @ EtcdError::AuthFailed)
                    if self.is_closed() && self.identify_in_closed(caller).is_err() =>
                {
                    token = Err(error);
                }
                Err(
                    EtcdError::AuthFailed | EtcdError::NoPasswordUser | EtcdError::AuthNotEnabled,
                ) => {}
                Err(error) => token = Err(error),
            }
        }
        // With a login without a name, `migrate` asks whether clients need none.
        if request.name.is_empty() && self.serves_only_roots() {
            token = Err(self.closed_error());
        }
        record.end(token.as_ref().map(|reply| reply.header.revision).map_err(|error| *error));
        token
    }

    /// Issues a token of this keyspace for a request that has reached the keyspace `routed`.
    async fn issue_token(
        &self,
        routed: &KeyspaceApi,
        caller: &Caller,
        request: &pb::AuthenticateRequest,
        kind: TokenKind,
    ) -> Result<Reply<String>> {
        self.check_rate(&Principal::Client(None))?;
        let pb::AuthenticateRequest { name, password } = request;
        loop {
            self.store.read_barrier().await?;
            routed.check_route(caller)?;
            // Only the tables: the published state has a view, and a login may wait for long.
            let tables = self.store.inspect(|published| published.tables.clone());
            let auth = &tables.auth;
            if !auth.is_enabled {
                return Err(EtcdError::AuthNotEnabled);
            }
            self.check_password(routed, caller, auth, name, password).await?;
            if let Some(jwt) = &self.shared.jwt {
                // A member without the private key accepts no password, not even for a session.
                let login = Login::new(auth, name.clone());
                let token =
                    jwt.issue(self.tenant_cluster_id(), login).ok_or(EtcdError::VerifyOnlyKey)?;
                if kind == TokenKind::Configured {
                    return Ok(self.reply(token));
                }
            }
            let prefix = if kind == TokenKind::Session { SESSION_PREFIX } else { "" };
            let token = format!("{prefix}{}", new_token()?);
            let ttl_ms =
                u64::try_from(self.config().auth.token_ttl.as_millis()).unwrap_or(u64::MAX);
            let issue = IssueToken {
                digest: Bytes::copy_from_slice(Token::new(token.as_bytes()).digest()),
                user: name.clone(),
                // Not every use renews a token, so its lifetime includes the interval between renewals.
                ttl_ms: ttl_ms.saturating_add(ttl_ms.div_ceil(TOKEN_RENEWALS_PER_LIFETIME - 1)),
                auth_revision: auth.revision,
            };
            let issue = AuthOperation::IssueToken(issue);
            let issue = Operation::Auth(auth::Auth { operation: Some(issue) });
            match self.store.propose_as_member(issue).await {
                Ok(reply) => return Ok(Reply { header: reply.header, outcome: token }),
                // A password or a role has changed since the check.
                Err(EtcdError::AuthOldRevision) => {}
                Err(error) => return Err(error),
            }
        }
    }

    async fn check_password(
        &self,
        routed: &KeyspaceApi,
        caller: &Caller,
        auth: &Auth,
        name: &str,
        password: &str,
    ) -> Result<()> {
        let user = auth.user(name).map(|user| &user.row);
        // Wrong passwords for the `root` of one keyspace must not delay that of another.
        let account = match routed.keyspace() == self.keyspace() {
            true => format!("{}/{name}", self.keyspace().0),
            false => format!("host/{name}"),
        };
        self.shared.passwords.check(&caller.connection, &account, user, password).await
    }

    /// Identifies the caller by a password, with the users that this member knows. That needs no quorum, unlike a token.
    pub async fn with_credentials(
        &self,
        caller: &Caller,
        credentials: Option<Credentials>,
    ) -> Result<Caller> {
        let auth = &self.store.published().tables.auth;
        let Some(Credentials { user: name, password }) = credentials.filter(|_| auth.is_enabled)
        else {
            return Ok(caller.clone());
        };
        self.check_rate(&Principal::Client(None))?;
        self.check_password(self, caller, auth, &name, &password).await.inspect_err(|error| {
            let action = || Action::new(AuditLevel::Admin, "Authenticate").on([&name]);
            self.audit_request(caller, None, action, Err(*error));
        })?;

        let user = User { name, auth_revision: auth.revision };
        let credential = Credential::password(auth, &user);
        let identity = Identity { principal: Principal::Client(Some(user)), credential };
        Ok(Caller { identified: Some(Box::new(identity)), ..caller.clone() })
    }

    pub async fn user_add(
        &self,
        caller: &Caller,
        request: pb::AuthUserAddRequest,
    ) -> Result<Reply<()>> {
        let request_bytes = request.encoded_len();
        let has_no_password = request.options.is_some_and(|options| options.no_password);
        let caller = &self.check_root(caller, "UserAdd").await?;
        let password_hash = match has_no_password {
            true => String::new(),
            // A migration knows only the hash. Otherwise it is ignored, as in etcd.
            false if self.store.is_following() && !request.hashed_password.is_empty() => {
                passwords::read_hash(&request.hashed_password)
            }
            false => self.shared.passwords.hash(request.password).await?,
        };
        let add = AddUser { name: request.name, password_hash, has_no_password };
        self.change_auth(caller, AuthOperation::AddUser(add), request_bytes).await
    }

    pub async fn user_change_password(
        &self,
        caller: &Caller,
        request: pb::AuthUserChangePasswordRequest,
    ) -> Result<Reply<()>> {
        let request_bytes = request.encoded_len();
        let caller = &self.check_root(caller, "UserChangePassword").await?;
        let password_hash = match request.password.is_empty() {
            true => passwords::read_hash(&request.hashed_password),
            false => {
                let stored = self.store.inspect(|published| {
                    Some(published.tables.auth.user(&request.name)?.row.password_hash.clone())
                });
                self.shared.passwords.hash_again(request.password, stored).await?
            }
        };
        let change = ChangePassword { user: request.name, password_hash };
        self.change_auth(caller, AuthOperation::ChangePassword(change), request_bytes).await
    }

    /// Hashing takes long: only those who may set passwords make the member do it.
    async fn check_root(&self, caller: &Caller, call: &'static str) -> Result<Caller> {
        if self.is_auth_enabled() {
            // Another member may have granted the role a moment ago, or have turned authentication off.
            self.store.read_barrier().await?;
        }
        let _ = self.authorize(caller, PasswordHash(call)).await?;
        self.with_principal(caller.clone()).await
    }

    pub async fn user_delete(&self, caller: &Caller, name: String) -> Result<Reply<()>> {
        let request_bytes = name.len();
        self.change_auth(caller, AuthOperation::DeleteUser(name), request_bytes).await
    }

    /// The roles of a user, sorted.
    pub async fn user_get(
        &self,
        caller: &Caller,
        request: pb::AuthUserGetRequest,
    ) -> Result<Reply<UserRow>> {
        let auth = self.read_auth(caller, AuthRead::User(&request.name)).await?;
        Ok(self.reply(auth.user(&request.name).ok_or(EtcdError::UserNotFound)?.row.clone()))
    }

    /// The names of all users, sorted.
    pub async fn user_list(&self, caller: &Caller) -> Result<Reply<Vec<String>>> {
        let auth = self.read_auth(caller, AuthRead::UserList).await?;
        Ok(self.reply(auth.user_names().map(|name| name.to_string()).collect()))
    }

    pub async fn user_grant_role(
        &self,
        caller: &Caller,
        request: pb::AuthUserGrantRoleRequest,
    ) -> Result<Reply<()>> {
        let request_bytes = request.encoded_len();
        let grant = UserRole { user: request.user, role: request.role };
        self.change_auth(caller, AuthOperation::GrantRole(grant), request_bytes).await
    }

    pub async fn user_revoke_role(
        &self,
        caller: &Caller,
        request: pb::AuthUserRevokeRoleRequest,
    ) -> Result<Reply<()>> {
        let request_bytes = request.encoded_len();
        let revoke = UserRole { user: request.name, role: request.role };
        self.change_auth(caller, AuthOperation::RevokeRole(revoke), request_bytes).await
    }

    pub async fn role_add(&self, caller: &Caller, name: String) -> Result<Reply<()>> {
        let request_bytes = name.len();
        self.change_auth(caller, AuthOperation::AddRole(name), request_bytes).await
    }

    pub async fn role_delete(&self, caller: &Caller, name: String) -> Result<Reply<()>> {
        let request_bytes = name.len();
        self.change_auth(caller, AuthOperation::DeleteRole(name), request_bytes).await
    }

    /// The permissions of a role, sorted by key.
    pub async fn role_get(
        &self,
        caller: &Caller,
        request: pb::AuthRoleGetRequest,
    ) -> Result<Reply<RoleRow>> {
        let auth = self.read_auth(caller, AuthRead::Role(&request.role)).await?;
        let role = auth.role(&request.role).ok_or(EtcdError::RoleNotFound)?;
        if request.role != ROOT {
            return Ok(self.reply(role.row.clone()));
        }
        let all = Permission { kind: 2, key: Bytes::new(), range_end: vec![0].into() };
        Ok(self.reply(RoleRow { permissions: vec![all] }))
    }

    /// The names of all roles, sorted.
    pub async fn role_list(&self, caller: &Caller) -> Result<Reply<Vec<String>>> {
        let auth = self.read_auth(caller, AuthRead::RoleList).await?;
        Ok(self.reply(auth.role_names().map(|name| name.to_string()).collect()))
    }

    pub async fn role_grant_permission(
        &self,
        caller: &Caller,
        request: pb::AuthRoleGrantPermissionRequest,
    ) -> Result<Reply<()>> {
        let request_bytes = request.encoded_len();
        let permission = request.perm.map(|given| Permission {
            kind: given.perm_type,
            key: given.key,
            range_end: given.range_end,
        });
        let grant = GrantPermission { role: request.name, permission };
        self.change_auth(caller, AuthOperation::GrantPermission(grant), request_bytes).await
    }

    pub async fn role_revoke_permission(
        &self,
        caller: &Caller,
        request: pb::AuthRoleRevokePermissionRequest,
    ) -> Result<Reply<()>> {
        let request_bytes = request.encoded_len();
        let pb::AuthRoleRevokePermissionRequest { role, key, range_end } = request;
        let revoke = RevokePermission { role, key, range_end };
        self.change_auth(caller, AuthOperation::RevokePermission(revoke), request_bytes).await
    }

    async fn read_auth(&self, caller: &Caller, read: AuthRead<'_>) -> Result<Auth> {
        self.confirm_copy(caller).await?;
        Ok(self.store.users_and_roles(&self.authorize(caller, read).await?))
    }

    async fn change_auth(
        &self,
        caller: &Caller,
        operation: AuthOperation,
        request_bytes: usize,
    ) -> Result<Reply<()>> {
        let change = Operation::Auth(auth::Auth { operation: Some(operation) });
        let Reply { header, .. } = self.propose(caller, change, request_bytes).await?;
        Ok(Reply { header, outcome: () })
    }
}
