//! The calls that turn the users and roles of one cluster into those of another.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use ctl_core::calls::Call as _;
use metastore_client::{Client, Error};
use metastore_proto::authpb::permission::Type;
use metastore_proto::authpb::{Permission, UserAddOptions};
use metastore_proto::etcdserverpb as pb;

use super::users::{Password, Right, Users};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    Disable,
    AddRole(String),
    GrantPermission { role: String, permission: Permission },
    RevokePermission { role: String, key: Bytes, range_end: Bytes },
    AddUser { user: String, password: Password },
    SetPassword { user: String, hash: Bytes },
    GrantRole { user: String, role: String },
    RevokeRole { user: String, role: String },
    DeleteUser(String),
    DeleteRole(String),
}

/// The steps from `found` to `wanted`, except that none enables authentication. Steps that can lock the caller out come last.
///
/// A target that `is_exact` takes the hash of a new user's password, and replaces the permission for a range. etcd hashes a
/// password itself, and may add a second permission.
pub(super) fn steps(found: &Users, wanted: &Users, is_exact: bool) -> Vec<Step> {
    let (mut steps, mut last) = (Vec::new(), Vec::new());
    if found.is_enabled && !wanted.is_enabled {
        steps.push(Step::Disable);
    }
    for (role, rights) in &wanted.rights_by_role {
        let before = found.rights_by_role.get(role);
        steps.extend(before.is_none().then(|| Step::AddRole(role.clone())));
        steps.extend(permission_steps(role, before.unwrap_or(&BTreeSet::new()), rights, is_exact));
    }
    let is_deleted = |role: &String| {
        found.rights_by_role.contains_key(role) && !wanted.rights_by_role.contains_key(role)
    };
    for (user, roles) in &wanted.roles_by_user {
        let password = wanted.passwords.get(user).cloned().unwrap_or(Password::None);
        let mut held = found.roles_by_user.get(user).cloned().unwrap_or_default();
        match (found.passwords.get(user), &password) {
            (Some(before), _) if *before == password => {}
            (Some(Password::Hash(_)), Password::Hash(hash)) => {
                last.push(Step::SetPassword { user: user.clone(), hash: hash.clone() });
            }
            // Whether a user has a password cannot be changed.
            (before, _) => {
                steps.extend(before.map(|_| Step::DeleteUser(user.clone())));
                held.clear();
                steps.push(Step::AddUser { user: user.clone(), password: password.clone() });
                if let Password::Hash(hash) = password
                    && (!is_exact || hash.is_empty())
                {
                    steps.push(Step::SetPassword { user: user.clone(), hash });
                }
            }
        }
        for role in roles.difference(&held) {
            steps.push(Step::GrantRole { user: user.clone(), role: role.clone() });
        }
        // The deletion of a role revokes it.
        for role in held.difference(roles).filter(|role| !is_deleted(role)) {
            last.push(Step::RevokeRole { user: user.clone(), role: role.clone() });
        }
    }
    let roles = found.rights_by_role.keys().filter(|role| is_deleted(role));
    steps.extend(roles.cloned().map(Step::DeleteRole));
    let users = found.roles_by_user.keys().filter(|user| !wanted.roles_by_user.contains_key(*user));
    last.extend(users.cloned().map(Step::DeleteUser));
    [steps, last].concat()
}

fn permission_steps(
    role: &str,
    found: &BTreeSet<Right>,
    wanted: &BTreeSet<Right>,
    is_exact: bool,
) -> Vec<Step> {
    let (found, wanted) = (types_by_range(found), types_by_range(wanted));
    let mut steps = Vec::new();
    for (range, before) in &found {
        if wanted.get(range).is_none_or(|after| after != before && !is_exact) {
            let (key, range_end) = (range.0.clone(), range.1.clone());
            steps.push(Step::RevokePermission { role: role.to_owned(), key, range_end });
        }
    }
    for (range, after) in wanted {
        if found.get(&range) != Some(&after) {
            let (key, range_end) = (range.0.clone(), range.1.clone());
            let permission = Permission { perm_type: after.into(), key, range_end };
            steps.push(Step::GrantPermission { role: role.to_owned(), permission });
        }
    }
    steps
}

/// By key and range end.
fn types_by_range(rights: &BTreeSet<Right>) -> BTreeMap<(&Bytes, &Bytes), Type> {
    let mut types = BTreeMap::new();
    for right in rights {
        let single = if right.is_write { Type::Write } else { Type::Read };
        let entry = types.entry((&right.key, &right.range_end));
        entry.and_modify(|both| *both = Type::Readwrite).or_insert(single);
    }
    types
}

impl Step {
    /// Each step raises the revision of the users by one.
    pub(super) async fn send(self, client: &Client) -> Result<(), Error> {
        match self {
            Step::Disable => pb::AuthDisableRequest {}.send_to(client).await.map(drop),
            Step::AddRole(name) => pb::AuthRoleAddRequest { name }.send_to(client).await.map(drop),
            Step::GrantPermission { role: name, permission } => {
                let request = pb::AuthRoleGrantPermissionRequest { name, perm: Some(permission) };
                request.send_to(client).await.map(drop)
            }
            Step::RevokePermission { role, key, range_end } => {
                let request = pb::AuthRoleRevokePermissionRequest { role, key, range_end };
                request.send_to(client).await.map(drop)
            }
            Step::AddUser { user, password: Password::None } => {
                let options = Some(UserAddOptions { no_password: true });
                let request = pb::AuthUserAddRequest { name: user, options, ..Default::default() };
                request.send_to(client).await.map(drop)
            }
            Step::AddUser { user: name, password: Password::Hash(hash) } => {
                // Where the hash is ignored, the user has this password, and no role, until the next step.
                let password = format!("{:x}", fastrand::u128(..));
                let hashed_password = BASE64_STANDARD.encode(hash);
                let options = Some(UserAddOptions::default());
                let request = pb::AuthUserAddRequest { name, password, options, hashed_password };
                request.send_to(client).await.map(drop)
            }
            Step::SetPassword { user: name, hash } => {
                let (password, hashed_password) = (String::new(), BASE64_STANDARD.encode(hash));
                let request = pb::AuthUserChangePasswordRequest { name, password, hashed_password };
                request.send_to(client).await.map(drop)
            }
            Step::GrantRole { user, role } => {
                pb::AuthUserGrantRoleRequest { user, role }.send_to(client).await.map(drop)
            }
            Step::RevokeRole { user, role } => {
                pb::AuthUserRevokeRoleRequest { name: user, role }.send_to(client).await.map(drop)
            }
            Step::DeleteUser(name) => {
                pb::AuthUserDeleteRequest { name }.send_to(client).await.map(drop)
            }
            Step::DeleteRole(role) => {
                pb::AuthRoleDeleteRequest { role }.send_to(client).await.map(drop)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_ada(password: Password) -> Users {
        Users {
            roles_by_user: [("ada".to_owned(), ["reader".to_owned()].into())].into(),
            rights_by_role: [("reader".to_owned(), BTreeSet::new())].into(),
            passwords: [("ada".to_owned(), password)].into(),
            ..Users::default()
        }
    }

    #[test]
    fn a_new_user_gets_its_password_before_its_roles() {
        let (user, role, hash) = ("ada".to_owned(), "reader".to_owned(), Bytes::from("hash"));
        let password = Password::Hash(hash.clone());
        let wanted = with_ada(password.clone());
        assert_eq!(steps(&wanted, &wanted, false), []);
        let expected = [
            Step::DeleteUser(user.clone()),
            Step::AddUser { user: user.clone(), password },
            Step::SetPassword { user: user.clone(), hash },
            Step::GrantRole { user, role },
        ];
        assert_eq!(steps(&with_ada(Password::None), &wanted, false), expected);
        assert_eq!(steps(&with_ada(Password::None), &wanted, true).len(), 3);
    }
}
