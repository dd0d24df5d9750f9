//! Applies the commands of [`crate::command::auth`], with etcd's checks in etcd's order.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use super::{Auth, ROOT, RoleRow, Token, User, UserRow};
use crate::command::auth::{
    self, AddUser, AuthOperation, ChangePassword, GrantPermission, IssueToken, Permission,
    RevokePermission, UserRole,
};
use crate::keyspace::Keyspace;
use crate::outcome::{CommandResult, Outcome, Refusal};
use crate::schema::{Table, meta};
use crate::types::KeyRange;

/// What a change did to the users and roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Changed {
    /// Callers that were identified before must be identified again.
    Yes,
    /// Nothing, or only what permits nothing.
    No,
}

impl Keyspace {
    pub(crate) fn apply_auth(&mut self, command: auth::Auth) -> CommandResult {
        let operation = command.operation.expect("decoding refuses an empty change");
        let changed = match operation {
            AuthOperation::Enable(true) => self.enable_auth(),
            AuthOperation::Enable(false) => Ok(self.disable_auth()),
            AuthOperation::AddUser(user) => self.add_user(user),
            AuthOperation::DeleteUser(name) => self.delete_user(&name),
            AuthOperation::ChangePassword(change) => self.change_password(change),
            AuthOperation::GrantRole(grant) => self.grant_role(&grant),
            AuthOperation::RevokeRole(revoke) => self.revoke_role(&revoke),
            AuthOperation::AddRole(name) => self.add_role(name),
            AuthOperation::DeleteRole(name) => self.delete_role(&name),
            AuthOperation::GrantPermission(grant) => self.grant_permission(grant),
            AuthOperation::RevokePermission(revoke) => self.revoke_permission(&revoke),
            AuthOperation::IssueToken(issue) => self.issue_token(issue),
            AuthOperation::RenewTokens(renew) => Ok(self.renew_tokens(renew.digests)),
            AuthOperation::RevokeToken(digest) => {
                self.remove_token(&digest);
                Ok(Changed::No)
            }
        }?;
        Ok(self.count_change(changed))
    }

    /// Grants a permission even if its range is invalid, as old releases of etcd do.
    pub(crate) fn apply_unchecked_grant(&mut self, grant: GrantPermission) -> CommandResult {
        let changed = if grant.permission.as_ref().is_some_and(|granted| granted.key.is_empty()) {
            // It permits nothing in etcd, but here its range would begin before all keys.
            self.role(&grant.role).map(|_| Changed::Yes)?
        } else {
            self.add_permission(grant)?
        };
        Ok(self.count_change(changed))
    }

    fn count_change(&mut self, changed: Changed) -> Outcome {
        if changed == Changed::Yes {
            self.auth_mut().revision += 1;
            self.write_auth();
        }
        Outcome::Done
    }

    /// Removes the tokens that have ended.
    pub(crate) fn remove_ended_tokens(&mut self) {
        while let Some(digest) = self.token_deadlines.first_ended(self.time) {
            self.remove_token(&digest);
        }
    }

    pub(crate) fn auth_mut(&mut self) -> &mut Auth {
        &mut Arc::make_mut(&mut self.tables).auth
    }

    pub(crate) fn write_auth(&mut self) {
        let auth = &self.tables.auth;
        let row = Bytes::copy_from_slice(&meta::encode_auth(auth.is_enabled, auth.revision));
        self.set_row(Table::Meta, Bytes::from_static(meta::AUTH), row);
    }

    fn enable_auth(&mut self) -> Result<Changed, Refusal> {
        let auth = &self.tables.auth;
        if !auth.is_enabled {
            let root = auth.user(ROOT).ok_or(Refusal::RootUserNotExist)?;
            if !root.is_root {
                return Err(Refusal::RootRoleNotExist);
            }
            self.auth_mut().is_enabled = true;
            self.write_auth();
        }
        // Its revision stays, as in etcd: who holds which role has not changed.
        Ok(Changed::No)
    }

    fn disable_auth(&mut self) -> Changed {
        if !self.tables.auth.is_enabled {
            return Changed::No;
        }
        self.auth_mut().is_enabled = false;
        self.remove_tokens(None);
        Changed::Yes
    }

    fn add_user(&mut self, user: AddUser) -> Result<Changed, Refusal> {
        let AddUser { name, password_hash, has_no_password } = user;
        if name.is_empty() {
            return Err(Refusal::UserEmpty);
        }
        if self.tables.auth.user(&name).is_some() {
            return Err(Refusal::UserExists);
        }
        let password_revision = self.tables.auth.revision;
        let roles = Vec::new();
        let row = UserRow { password_hash, has_no_password, roles, password_revision };
        self.write_user(name, row);
        Ok(Changed::Yes)
    }

    fn delete_user(&mut self, name: &str) -> Result<Changed, Refusal> {
        if name == ROOT && self.tables.auth.is_enabled {
            return Err(Refusal::InvalidAuthManagement);
        }
        self.user(name)?;
        self.auth_mut().users.remove(name);
        self.delete_row(Table::User, Bytes::copy_from_slice(name.as_bytes()));
        self.remove_tokens(Some(name));
        Ok(Changed::Yes)
    }

    fn change_password(&mut self, change: ChangePassword) -> Result<Changed, Refusal> {
        let ChangePassword { user: name, password_hash } = change;
        let user = self.user(&name)?;
        let password_revision = self.tables.auth.revision;
        let mut row = UserRow { password_revision, ..user.row.clone() };
        if !row.has_no_password {
            row.password_hash = password_hash;
        }
        self.write_user(name.clone(), row);
        self.remove_tokens(Some(&name));
        Ok(Changed::Yes)
    }

    fn grant_role(&mut self, grant: &UserRole) -> Result<Changed, Refusal> {
        let mut row = self.user(&grant.user)?.row.clone();
        if grant.role != ROOT && self.tables.auth.role(&grant.role).is_none() {
            return Err(Refusal::RoleNotFound);
        }
        let Err(at) = row.roles.binary_search(&grant.role) else { return Ok(Changed::No) };
        row.roles.insert(at, grant.role.clone());
        self.write_user(grant.user.clone(), row);
        Ok(Changed::Yes)
    }

    fn revoke_role(&mut self, revoke: &UserRole) -> Result<Changed, Refusal> {
        if self.tables.auth.is_enabled && revoke.user == ROOT && revoke.role == ROOT {
            return Err(Refusal::InvalidAuthManagement);
        }
        let mut row = self.user(&revoke.user)?.row.clone();
        let at = row.roles.binary_search(&revoke.role).map_err(|_| Refusal::RoleNotGranted)?;
        row.roles.remove(at);
        self.write_user(revoke.user.clone(), row);
        Ok(Changed::Yes)
    }

    fn add_role(&mut self, name: String) -> Result<Changed, Refusal> {
        if name.is_empty() {
            return Err(Refusal::RoleEmpty);
        }
        if self.tables.auth.role(&name).is_some() {
            return Err(Refusal::RoleExists);
        }
        self.write_role(&name, RoleRow::default());
        Ok(Changed::Yes)
    }

    fn delete_role(&mut self, name: &str) -> Result<Changed, Refusal> {
        if self.tables.auth.is_enabled && name == ROOT {
            return Err(Refusal::InvalidAuthManagement);
        }
        self.role(name)?;
        let auth = self.auth_mut();
        auth.roles.remove(name);
        for (user, mut row) in auth.holders(name) {
            row.roles.retain(|role| role != name);
            self.write_user(user.to_string(), row);
        }
        self.delete_row(Table::Role, Bytes::copy_from_slice(name.as_bytes()));
        Ok(Changed::Yes)
    }

    fn grant_permission(&mut self, grant: GrantPermission) -> Result<Changed, Refusal> {
        if grant.permission.as_ref().is_some_and(|granted| !granted.has_valid_range()) {
            return Err(Refusal::InvalidAuthManagement);
        }
        self.add_permission(grant)
    }

    fn add_permission(&mut self, grant: GrantPermission) -> Result<Changed, Refusal> {
        let granted = grant.permission.ok_or(Refusal::PermissionNotGiven)?;
        let mut row = self.role(&grant.role)?.clone();
        match find(&row, &granted.key, &granted.range_end) {
            // As in etcd, this counts as a change even if it is the same permission.
            Ok(at) => row.permissions[at] = granted,
            Err(at) => row.permissions.insert(at, granted),
        }
        self.write_role(&grant.role, row);
        Ok(Changed::Yes)
    }

    fn revoke_permission(&mut self, revoke: &RevokePermission) -> Result<Changed, Refusal> {
        let mut row = self.role(&revoke.role)?.clone();
        let at = find(&row, &revoke.key, &revoke.range_end);
        row.permissions.remove(at.map_err(|_| Refusal::PermissionNotGranted)?);
        self.write_role(&revoke.role, row);
        Ok(Changed::Yes)
    }

    fn issue_token(&mut self, issue: IssueToken) -> Result<Changed, Refusal> {
        let auth = &self.tables.auth;
        if !auth.is_enabled {
            return Err(Refusal::AuthNotEnabled);
        }
        if issue.auth_revision != auth.revision {
            // The password may have changed since it was checked.
            return Err(Refusal::AuthOldRevision);
        }
        let IssueToken { digest, user, ttl_ms, .. } = issue;
        self.write_token(digest, Token { user, ttl_ms, deadline_ms: 0 });
        Ok(Changed::No)
    }

    fn renew_tokens(&mut self, digests: Vec<Bytes>) -> Changed {
        for digest in digests {
            if let Some(token) = self.remove_token(&digest) {
                self.write_token(digest, token);
            }
        }
        Changed::No
    }

    /// Writes a token that is valid for its whole lifetime from now on.
    fn write_token(&mut self, digest: Bytes, token: Token) {
        let token = Token { deadline_ms: self.time.0.saturating_add(token.ttl_ms), ..token };
        self.token_deadlines.insert(&token, &digest);
        let row = self.auth_mut().tokens.insert(digest.clone(), token);
        self.set_row(Table::Token, digest, row);
    }

    fn remove_token(&mut self, digest: &Bytes) -> Option<Token> {
        let token = self.auth_mut().tokens.remove(digest)?;
        self.token_deadlines.remove(&token, digest);
        self.delete_row(Table::Token, digest.clone());
        Some(token)
    }

    /// Ends the tokens of a user, or all.
    fn remove_tokens(&mut self, user: Option<&str>) {
        for digest in self.tables.auth.tokens.of_user(user) {
            self.remove_token(&digest);
        }
    }

    fn user(&self, name: &str) -> Result<&User, Refusal> {
        self.tables.auth.user(name).ok_or(Refusal::UserNotFound)
    }

    fn role(&self, name: &str) -> Result<&RoleRow, Refusal> {
        self.tables.auth.role(name).map(|role| &role.row).ok_or(Refusal::RoleNotFound)
    }

    fn write_user(&mut self, name: String, row: UserRow) {
        let key = Bytes::copy_from_slice(name.as_bytes());
        self.set_row(Table::User, key, Bytes::from(row.encode_to_vec()));
        self.auth_mut().set_user(&name, row);
    }

    fn write_role(&mut self, name: &str, row: RoleRow) {
        let key = Bytes::copy_from_slice(name.as_bytes());
        self.set_row(Table::Role, key, Bytes::from(row.encode_to_vec()));
        self.auth_mut().set_role(name, row);
    }
}

impl Permission {
    pub(crate) fn has_valid_range(&self) -> bool {
        let range = KeyRange::from_request(self.key.clone(), self.range_end.clone());
        !self.key.is_empty() && !range.is_empty()
    }
}

/// The place of the permission for exactly this range, or where it belongs.
fn find(row: &RoleRow, key: &[u8], range_end: &[u8]) -> Result<usize, usize> {
    let order = |given: &Permission| (&given.key[..], &given.range_end[..]).cmp(&(key, range_end));
    row.permissions.binary_search_by(order)
}
