//! Compares the users and roles of two clusters. Their changes are not among the events of a watch.
//!
//! No call shows a password. Its change is noticed by the number of all changes, which etcd reports since 3.5.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::future::try_join_all;
use metastore_client::{Client, Error, Reason};
use metastore_proto::authpb::Permission;
use metastore_proto::authpb::permission::Type;
use metastore_proto::etcdserverpb as pb;

use super::not_a_copy;
use crate::calls::Call;
use crate::command::role::grants;
use crate::failure::Failure;

/// Users or roles that are looked up at the same time.
const NAMES_AT_ONCE: usize = 100;

#[derive(Clone, Default)]
struct Users {
    is_enabled: bool,
    /// How often users and roles have changed; `None` if the server does not report it.
    revision: Option<u64>,
    roles_by_user: BTreeMap<String, BTreeSet<String>>,
    rights_by_role: BTreeMap<String, BTreeSet<Right>>,
}

/// To read or to write a range. etcd may store both as one permission or as two, and MetaStore stores one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Right {
    key: Bytes,
    range_end: Bytes,
    is_write: bool,
}

pub(super) async fn compare_users(source: &Client, target: &Client) -> Result<(), Failure> {
    let (source, target) = tokio::try_join!(Users::of(source), Users::of(target))?;
    match source.difference(&target) {
        Some(what) => Err(not_a_copy(format!("{what} was changed after the snapshot"))),
        None => Ok(()),
    }
}

/// Whether [`compare_users`] notices a new password in this cluster.
pub(super) async fn counts_changes(client: &Client) -> Result<bool, Failure> {
    Ok(status(client).await?.is_some())
}

impl Users {
    async fn of(client: &Client) -> Result<Users, Error> {
        let auth = client.auth();
        let mut users = match status(client).await? {
            Some(status) => Users {
                is_enabled: status.enabled,
                revision: Some(status.auth_revision),
                ..Users::default()
            },
            None => Users { is_enabled: checks_passwords(client).await?, ..Users::default() },
        };
        for names in auth.users().await?.chunks(NAMES_AT_ONCE) {
            let roles = try_join_all(names.iter().map(|name| auth.roles_of(name))).await?;
            let roles = roles.into_iter().map(BTreeSet::from_iter);
            users.roles_by_user.extend(names.iter().cloned().zip(roles));
        }
        for names in auth.roles().await?.chunks(NAMES_AT_ONCE) {
            let rights = try_join_all(names.iter().map(|name| rights_of(client, name))).await?;
            users.rights_by_role.extend(names.iter().cloned().zip(rights));
        }
        Ok(users)
    }

    /// The first thing that differs.
    fn difference(&self, other: &Users) -> Option<String> {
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
async fn status(client: &Client) -> Result<Option<pb::AuthStatusResponse>, Error> {
    match Call::send_to(pb::AuthStatusRequest {}, client).await {
        Err(Error::Refused { message, .. }) if message.starts_with("unknown method") => Ok(None),
        status => status.map(Some),
    }
}

/// Whether authentication is enabled: the refusal of a login without a name says it.
async fn checks_passwords(client: &Client) -> Result<bool, Error> {
    match pb::AuthenticateRequest::default().send_to(client).await {
        Err(Error::Refused { reason: Reason::AuthNotEnabled, .. }) => Ok(false),
        Err(Error::Refused { reason: Reason::AuthFailed, .. }) | Ok(_) => Ok(true),
        Err(error) => Err(error),
    }
}

async fn rights_of(client: &Client, role: &str) -> Result<BTreeSet<Right>, Error> {
    // It may do everything, and versions differ in what they list for it.
    if role == "root" {
        return Ok(BTreeSet::new());
    }
    let request = pb::AuthRoleGetRequest { role: role.to_owned() };
    Ok(rights(&request.send_to(client).await?.perm))
}

fn rights(permissions: &[Permission]) -> BTreeSet<Right> {
    let mut rights = BTreeSet::new();
    for permission in permissions {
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
