//! The users and roles of a cluster. Their changes are not among the events of a watch.
//!
//! No call shows a password. Its change is noticed by the number of all changes, which etcd reports since 3.5.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ctl_core::calls::Call;
use ctl_core::failure::Failure;
use ctl_core::join::try_join_all;
use key_tools::who_can::grants;
use metastore_client::{Client, Error, Reason};
use metastore_proto::authpb::Permission;
use metastore_proto::authpb::permission::Type;
use metastore_proto::etcdserverpb as pb;

use super::not_a_copy;
use super::snapshot::AuthTables;

/// Users or roles that are looked up at the same time.
const NAMES_AT_ONCE: usize = 100;

/// The role that marks a target which has had more changes of users and roles than its source. It permits nothing.
pub(super) const AHEAD: &str = "metastore-migrate";

#[derive(Clone, Default)]
pub(super) struct Users {
    pub(super) is_enabled: bool,
    /// How often users and roles have changed; `None` if the server does not report it.
    pub(super) revision: Option<u64>,
    /// Whether it has the role [`AHEAD`], which the other fields leave out.
    pub(super) is_ahead: bool,
    pub(super) roles_by_user: BTreeMap<String, BTreeSet<String>>,
    pub(super) rights_by_role: BTreeMap<String, BTreeSet<Right>>,
    /// Empty unless it was read from a snapshot.
    pub(super) passwords: BTreeMap<String, Password>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Password {
    /// The user is known by its certificate only.
    None,
    /// Empty if no password fits.
    Hash(Bytes),
}

/// To read or to write a range. etcd may store both as one permission or as two, and MetaStore stores one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Right {
    pub(super) key: Bytes,
    pub(super) range_end: Bytes,
    pub(super) is_write: bool,
}

pub(super) async fn compare_users(source: &Client, target: &Client) -> Result<(), Failure> {
    match difference(source, target).await? {
        Some(what) => Err(not_a_copy(format!("{what} was changed after the snapshot"))),
        None => Ok(()),
    }
}

/// The first thing that is known to differ.
pub(super) async fn difference(source: &Client, target: &Client) -> Result<Option<String>, Error> {
    let (source, mut target) = tokio::try_join!(Users::of(source), Users::of(target))?;
    target.revision = target.revision.filter(|_| !target.is_ahead);
    Ok(source.difference(&target))
}

impl Users {
    /// The lists may be newer than the revision.
    pub(super) async fn of(client: &Client) -> Result<Users, Error> {
        let mut users = match status(client).await? {
            Some(status) => Users {
                is_enabled: status.enabled,
                revision: Some(status.auth_revision),
                ..Users::default()
            },
            None => Users { is_enabled: checks_passwords(client).await?, ..Users::default() },
        };
        let listed = pb::AuthUserListRequest {}.send_to(client).await?;
        for names in listed.users.chunks(NAMES_AT_ONCE) {
            let get = |name: &String| pb::AuthUserGetRequest { name: name.clone() }.send_to(client);
            let roles = try_join_all(names.iter().map(|name| unless_deleted(get(name)))).await?;
            let roles = roles.into_iter().map(|user| BTreeSet::from_iter(user.roles));
            users.roles_by_user.extend(names.iter().cloned().zip(roles));
        }
        let listed = pb::AuthRoleListRequest {}.send_to(client).await?;
        for names in listed.roles.chunks(NAMES_AT_ONCE) {
            let get = |role: &String| pb::AuthRoleGetRequest { role: role.clone() }.send_to(client);
            let roles = try_join_all(names.iter().map(|name| unless_deleted(get(name)))).await?;
            for (name, role) in names.iter().zip(roles) {
                users.add_role(name.clone(), &role.perm);
            }
        }
        Ok(users)
    }

    /// The same cluster at the time of a snapshot, with the passwords.
    pub(super) fn updated(&self, tables: AuthTables) -> Users {
        let revision = self.revision.map(|_| tables.revision);
        let mut users = Users { is_enabled: self.is_enabled, revision, ..Users::default() };
        for user in tables.users {
            let name = String::from_utf8_lossy(&user.name).into_owned();
            let password = match user.options.is_some_and(|options| options.no_password) {
                true => Password::None,
                false => Password::Hash(user.password),
            };
            users.passwords.insert(name.clone(), password);
            users.roles_by_user.insert(name, user.roles.into_iter().collect());
        }
        for role in tables.roles {
            users.add_role(String::from_utf8_lossy(&role.name).into_owned(), &role.key_permission);
        }
        users
    }

    fn add_role(&mut self, name: String, permissions: &[Permission]) {
        if name == AHEAD {
            self.is_ahead = true;
            return;
        }
        // It may do everything, and versions differ in what they list for it.
        let rights = if name == "root" { BTreeSet::new() } else { rights(permissions) };
        self.rights_by_role.insert(name, rights);
    }

    /// The first thing that differs, as far as calls show it.
    pub(super) fn difference(&self, other: &Users) -> Option<String> {
        if let Some(user) = first_difference(&self.roles_by_user, &other.roles_by_user) {
            return Some(format!("the user {user}"));
        }
        if let Some(role) = first_difference(&self.rights_by_role, &other.rights_by_role) {
            return Some(format!("the role {role}"));
        }
        if self.is_enabled != other.is_enabled {
            return Some("the switch of authentication".to_owned());
        }
        let is_changed = self.revision.zip(other.revision).is_some_and(|(one, other)| one != other);
        is_changed.then(|| "a password, a user or a role".to_owned())
    }
}

fn first_difference<'a, T: PartialEq>(
    one: &'a BTreeMap<String, T>,
    other: &'a BTreeMap<String, T>,
) -> Option<&'a String> {
    one.keys().chain(other.keys()).find(|name| one.get(*name) != other.get(*name))
}

/// `None` if the server does not have the call, as before etcd 3.5.
pub(super) async fn status(client: &Client) -> Result<Option<pb::AuthStatusResponse>, Error> {
    match Call::send_to(pb::AuthStatusRequest {}, client).await {
        Err(error) if Failure::request(&error, None).is_unknown_call() => Ok(None),
        status => status.map(Some),
    }
}

/// Whether authentication is enabled: the refusal of a login without a name says it.
pub(super) async fn checks_passwords(client: &Client) -> Result<bool, Error> {
    match nameless_login(client).await {
        Err(Error::Refused { reason: Reason::AuthNotEnabled, .. }) => Ok(false),
        Err(Error::Refused { reason: Reason::AuthFailed, .. }) | Ok(()) => Ok(true),
        Err(error) => Err(error),
    }
}

/// Its error tells what the server asks of its clients.
pub(super) async fn nameless_login(client: &Client) -> Result<(), Error> {
    pb::AuthenticateRequest::default().send_to(client).await.map(drop)
}

/// A user or role that was deleted since it was listed has nothing.
async fn unless_deleted<T: Default>(
    get: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    match get.await {
        Err(Error::Refused { reason: Reason::UserNotFound | Reason::RoleNotFound, .. }) => {
            Ok(T::default())
        }
        result => result,
    }
}

fn rights(permissions: &[Permission]) -> BTreeSet<Right> {
    let mut rights = BTreeSet::new();
    // One with an empty key permits nothing, and is not imported.
    for permission in permissions.iter().filter(|permission| !permission.key.is_empty()) {
        for (kind, is_write) in [(Type::Read, false), (Type::Write, true)] {
            if grants(permission, kind) {
                let (key, range_end) = (permission.key.clone(), permission.range_end.clone());
                rights.insert(Right { key, range_end, is_write });
            }
        }
    }
    rights
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on_key_a(kinds: &[Type]) -> BTreeSet<Right> {
        let permission = |kind: &Type| Permission {
            perm_type: (*kind).into(),
            key: "a".into(),
            range_end: Bytes::new(),
        };
        rights(&kinds.iter().map(permission).collect::<Vec<_>>())
    }

    #[test]
    fn two_permissions_are_the_same_as_one_for_both() {
        assert_eq!(on_key_a(&[Type::Write, Type::Read, Type::Read]), on_key_a(&[Type::Readwrite]));
        assert_ne!(on_key_a(&[Type::Read]), on_key_a(&[Type::Write]));
    }

    #[test]
    fn changes_are_found_without_their_number() {
        let copy = Users {
            is_enabled: true,
            revision: Some(7),
            roles_by_user: [("ada".to_owned(), ["reader".to_owned()].into())].into(),
            rights_by_role: [("reader".to_owned(), on_key_a(&[Type::Read]))].into(),
            ..Users::default()
        };
        let found = |change: fn(&mut Users)| {
            let mut source = Users { revision: None, ..copy.clone() };
            change(&mut source);
            source.difference(&copy).unwrap_or_default()
        };
        assert_eq!(found(|_| ()), "");
        assert_eq!(found(|users| users.roles_by_user.clear()), "the user ada");
        let revoke = |users: &mut Users| users.roles_by_user.values_mut().for_each(BTreeSet::clear);
        assert_eq!(found(revoke), "the user ada");
        let grant = |users: &mut Users| {
            users.rights_by_role.insert("reader".to_owned(), on_key_a(&[Type::Readwrite]));
        };
        assert_eq!(found(grant), "the role reader");
        assert_eq!(found(|users| users.is_enabled = false), "the switch of authentication");
        assert_eq!(found(|users| users.revision = Some(8)), "a password, a user or a role");
    }
}
