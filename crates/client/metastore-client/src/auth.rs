//! Users, roles and permissions. To log in, see [`Config::user`](crate::Config::user).

use metastore_proto::authpb::permission::Type;
use metastore_proto::authpb::{self, UserAddOptions};
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::auth_client::AuthClient;

use crate::client::Client;
use crate::connection::{Rpc, send};
use crate::error::Error;
use crate::kv::KeyRange;

/// What a role may do with a range of keys.
///
/// ```
/// use metastore_client::{Access, KeyRange, Permission};
///
/// let permission = Permission::new(Access::Read, KeyRange::prefix("public/"));
/// assert_eq!(permission.range, KeyRange::prefix("public/"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    /// Reading, writing or both.
    pub access: Access,
    /// The keys.
    pub range: KeyRange,
}

/// Kinds of access.
///
/// ```
/// # testkit::example!(run, client = client_with_users => {
/// use metastore_client::{Access, KeyRange, Permission};
///
/// let permission = Permission::new(Access::ReadWrite, KeyRange::prefix("users/alice/"));
/// client.auth().grant_permission("alice", permission).await?;
/// # });
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Reads and watches.
    Read,
    /// Writes and deletes.
    Write,
    /// Both.
    ReadWrite,
}

impl Permission {
    /// A permission for a key or a range.
    ///
    /// ```
    /// # use metastore_client::{Access, Permission};
    /// let may_change_the_banner = Permission::new(Access::ReadWrite, "website/banner");
    /// ```
    pub fn new(access: Access, range: impl Into<KeyRange>) -> Permission {
        Permission { access, range: range.into() }
    }

    fn from_message(permission: authpb::Permission) -> Permission {
        let access = match permission.perm_type() {
            Type::Read => Access::Read,
            Type::Write => Access::Write,
            Type::Readwrite => Access::ReadWrite,
        };
        let range = KeyRange { key: permission.key, end: permission.range_end };
        Permission { access, range }
    }
}

/// Manages users and roles. See [`Client::auth`].
///
/// ```
/// # testkit::example!(run, client = client_with_users => {
/// let auth = client.auth();
/// for user in auth.users().await? {
///     println!("{user} has the roles {:?}", auth.roles_of(&user).await?);
/// }
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct Auth(Client);

impl Client {
    /// Users, roles and permissions.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::{Access, KeyRange, Permission};
    ///
    /// let auth = client.auth();
    /// auth.add_role("reader").await?;
    /// let permission = Permission::new(Access::Read, KeyRange::prefix("settings/"));
    /// auth.grant_permission("reader", permission).await?;
    /// auth.add_user("alice", "secret").await?;
    /// auth.grant_role("alice", "reader").await?;
    /// # });
    /// ```
    #[must_use]
    pub fn auth(&self) -> Auth {
        Auth(self.clone())
    }
}

impl Auth {
    /// Requires a login from now on. The user `root` with the role `root` must exist.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// let auth = client.auth();
    /// auth.add_user("root", "secret").await?;
    /// auth.grant_role("root", "root").await?;
    /// auth.enable().await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn enable(&self) -> Result<(), Error> {
        let request = pb::AuthEnableRequest {};
        let rpc = Rpc::of(Method::AuthEnable);
        self.0.call(rpc, request, send!(AuthClient.auth_enable)).await.map(drop)
    }

    /// Allows everything without a login.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), metastore_client::Error> {
    /// use metastore_client::{Client, Config};
    ///
    /// let root = Config::from("127.0.0.1:2379").user("root", "secret");
    /// Client::connect(root).await?.auth().disable().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn disable(&self) -> Result<(), Error> {
        let request = pb::AuthDisableRequest {};
        let rpc = Rpc::of(Method::AuthDisable);
        self.0.call(rpc, request, send!(AuthClient.auth_disable)).await.map(drop)
    }

    /// Whether a login is required.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// if !client.auth().is_enabled().await? {
    ///     println!("everybody in this network can read the passwords");
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn is_enabled(&self) -> Result<bool, Error> {
        let request = pb::AuthStatusRequest {};
        let rpc = Rpc::of(Method::AuthStatus);
        let answer = self.0.call(rpc, request, send!(AuthClient.auth_status)).await?;
        Ok(answer.enabled)
    }

    /// Adds a user.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// client.auth().add_user("bob", "correct horse battery staple").await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn add_user(&self, name: &str, password: &str) -> Result<(), Error> {
        let request = pb::AuthUserAddRequest {
            name: name.to_owned(),
            password: password.to_owned(),
            ..pb::AuthUserAddRequest::default()
        };
        let rpc = Rpc::of(Method::UserAdd);
        self.0.call(rpc, request, send!(AuthClient.user_add)).await.map(drop)
    }

    /// Adds a user who logs in with a certificate.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// // The common name in the certificate of the service.
    /// client.auth().add_user_without_password("payment.example").await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn add_user_without_password(&self, name: &str) -> Result<(), Error> {
        let request = pb::AuthUserAddRequest {
            name: name.to_owned(),
            options: Some(UserAddOptions { no_password: true }),
            ..pb::AuthUserAddRequest::default()
        };
        let rpc = Rpc::of(Method::UserAdd);
        self.0.call(rpc, request, send!(AuthClient.user_add)).await.map(drop)
    }

    /// Deletes a user.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::Reason;
    ///
    /// match client.auth().delete_user("former-employee").await {
    ///     Err(error) if error.reason() == Some(Reason::UserNotFound) => println!("already gone"),
    ///     result => result?,
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn delete_user(&self, name: &str) -> Result<(), Error> {
        let request = pb::AuthUserDeleteRequest { name: name.to_owned() };
        let rpc = Rpc::of(Method::UserDelete);
        self.0.call(rpc, request, send!(AuthClient.user_delete)).await.map(drop)
    }

    /// Changes a password. The logins of the user end.
    ///
    /// ```
    /// # testkit::example!(run, client = client_with_users => {
    /// client.auth().change_password("backup", "a new secret").await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn change_password(&self, name: &str, password: &str) -> Result<(), Error> {
        let request = pb::AuthUserChangePasswordRequest {
            name: name.to_owned(),
            password: password.to_owned(),
            ..pb::AuthUserChangePasswordRequest::default()
        };
        let rpc = Rpc::of(Method::UserChangePassword);
        self.0.call(rpc, request, send!(AuthClient.user_change_password)).await.map(drop)
    }

    /// All users.
    ///
    /// ```
    /// # testkit::example!(run, client = client_with_users => {
    /// let users = client.auth().users().await?;
    /// println!("{} users, root exists: {}", users.len(), users.iter().any(|user| user == "root"));
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn users(&self) -> Result<Vec<String>, Error> {
        let request = pb::AuthUserListRequest {};
        let rpc = Rpc::of(Method::UserList);
        let answer = self.0.call(rpc, request, send!(AuthClient.user_list)).await?;
        Ok(answer.users)
    }

    /// The roles of a user.
    ///
    /// ```
    /// # testkit::example!(run, client = client_with_users => {
    /// let is_administrator = client.auth().roles_of("alice").await?.iter().any(|role| role == "root");
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn roles_of(&self, user: &str) -> Result<Vec<String>, Error> {
        let request = pb::AuthUserGetRequest { name: user.to_owned() };
        let rpc = Rpc::of(Method::UserGet);
        let answer = self.0.call(rpc, request, send!(AuthClient.user_get)).await?;
        Ok(answer.roles)
    }

    /// Gives a user a role.
    ///
    /// ```
    /// # testkit::example!(run, client = client_with_users => {
    /// for user in ["alice", "bob"] {
    ///     client.auth().grant_role(user, "support").await?;
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn grant_role(&self, user: &str, role: &str) -> Result<(), Error> {
        let request = pb::AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() };
        let rpc = Rpc::of(Method::UserGrantRole);
        self.0.call(rpc, request, send!(AuthClient.user_grant_role)).await.map(drop)
    }

    /// Takes a role from a user.
    ///
    /// ```
    /// # testkit::example!(run, client = client_with_users => {
    /// // From now on, alice can do what her other roles permit.
    /// client.auth().revoke_role("alice", "support").await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn revoke_role(&self, user: &str, role: &str) -> Result<(), Error> {
        let request =
            pb::AuthUserRevokeRoleRequest { name: user.to_owned(), role: role.to_owned() };
        let rpc = Rpc::of(Method::UserRevokeRole);
        self.0.call(rpc, request, send!(AuthClient.user_revoke_role)).await.map(drop)
    }

    /// Adds a role without permissions.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::{Access, KeyRange, Permission};
    ///
    /// client.auth().add_role("monitoring").await?;
    /// let everything = Permission::new(Access::Read, KeyRange::all());
    /// client.auth().grant_permission("monitoring", everything).await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn add_role(&self, name: &str) -> Result<(), Error> {
        let request = pb::AuthRoleAddRequest { name: name.to_owned() };
        let rpc = Rpc::of(Method::RoleAdd);
        self.0.call(rpc, request, send!(AuthClient.role_add)).await.map(drop)
    }

    /// Deletes a role, and takes it from all users.
    ///
    /// ```
    /// # testkit::example!(run, client = client_with_users => {
    /// client.auth().delete_role("trainee").await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn delete_role(&self, name: &str) -> Result<(), Error> {
        let request = pb::AuthRoleDeleteRequest { role: name.to_owned() };
        let rpc = Rpc::of(Method::RoleDelete);
        self.0.call(rpc, request, send!(AuthClient.role_delete)).await.map(drop)
    }

    /// All roles.
    ///
    /// ```
    /// # testkit::example!(run, client = client_with_users => {
    /// for role in client.auth().roles().await? {
    ///     println!("{role}");
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn roles(&self) -> Result<Vec<String>, Error> {
        let request = pb::AuthRoleListRequest {};
        let rpc = Rpc::of(Method::RoleList);
        let answer = self.0.call(rpc, request, send!(AuthClient.role_list)).await?;
        Ok(answer.roles)
    }

    /// The permissions of a role.
    ///
    /// ```
    /// # testkit::example!(run, client = client_with_users => {
    /// use metastore_client::Access;
    ///
    /// let permissions = client.auth().permissions("monitoring").await?;
    /// let only_reads = permissions.iter().all(|permission| permission.access == Access::Read);
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn permissions(&self, role: &str) -> Result<Vec<Permission>, Error> {
        let request = pb::AuthRoleGetRequest { role: role.to_owned() };
        let rpc = Rpc::of(Method::RoleGet);
        let answer = self.0.call(rpc, request, send!(AuthClient.role_get)).await?;
        Ok(answer.perm.into_iter().map(Permission::from_message).collect())
    }

    /// Gives a role a permission.
    ///
    /// ```
    /// # testkit::example!(run, client = client_with_users => {
    /// use metastore_client::{Access, KeyRange, Permission};
    ///
    /// let carts = Permission::new(Access::ReadWrite, KeyRange::prefix("carts/"));
    /// client.auth().grant_permission("shop", carts).await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn grant_permission(&self, role: &str, permission: Permission) -> Result<(), Error> {
        let Permission { access, range } = permission;
        let perm_type = match access {
            Access::Read => Type::Read,
            Access::Write => Type::Write,
            Access::ReadWrite => Type::Readwrite,
        };
        let (key, range_end) = (range.key, range.end);
        let perm = authpb::Permission { perm_type: perm_type.into(), key, range_end };
        let request =
            pb::AuthRoleGrantPermissionRequest { name: role.to_owned(), perm: Some(perm) };
        let rpc = Rpc::of(Method::RoleGrantPermission);
        self.0.call(rpc, request, send!(AuthClient.role_grant_permission)).await.map(drop)
    }

    /// Takes the permission for exactly this key or range from a role.
    ///
    /// ```
    /// # testkit::example!(run, client = client_with_users => {
    /// use metastore_client::KeyRange;
    ///
    /// client.auth().revoke_permission("shop", KeyRange::prefix("carts/")).await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn revoke_permission(
        &self,
        role: &str,
        range: impl Into<KeyRange>,
    ) -> Result<(), Error> {
        let KeyRange { key, end: range_end } = range.into();
        let request = pb::AuthRoleRevokePermissionRequest { role: role.to_owned(), key, range_end };
        let rpc = Rpc::of(Method::RoleRevokePermission);
        self.0.call(rpc, request, send!(AuthClient.role_revoke_permission)).await.map(drop)
    }
}
