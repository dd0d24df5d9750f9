//! The permissions of one caller.

use super::{Auth, User};
use crate::command::{self, Principal};
use crate::outcome::Refusal;
use crate::types::KeyRange;

/// What a caller does with keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
}

/// Each method returns etcd's refusal if the caller lacks the right.
#[derive(Clone, Copy, Debug)]
pub struct Rights<'a>(Subject<'a>);

#[derive(Clone, Copy, Debug)]
enum Subject<'a> {
    /// Authentication is off, or a member acts for the cluster.
    Unlimited,
    Anonymous,
    Known {
        name: &'a str,
        /// `None` if it has been deleted, or never existed: a certificate may name anybody.
        user: Option<&'a User>,
        /// Users or roles have changed since the caller was identified.
        is_outdated: bool,
    },
}

impl Auth {
    /// The permissions of the principal of a request.
    pub fn rights<'a>(&'a self, principal: &'a Principal) -> Rights<'a> {
        Rights(match principal {
            Principal::Member => Subject::Unlimited,
            _ if !self.is_enabled => Subject::Unlimited,
            Principal::Client(None) => Subject::Anonymous,
            Principal::Client(Some(client)) => Subject::Known {
                name: &client.name,
                user: self.user(&client.name),
                is_outdated: client.auth_revision < self.revision,
            },
        })
    }

    /// Identifies the client of a long stream again, after users or roles have changed.
    ///
    /// # Errors
    /// Its user was deleted or has got another password.
    pub fn identify_again(&self, principal: &Principal) -> Result<Principal, Refusal> {
        let Principal::Client(Some(client)) = principal else { return Ok(principal.clone()) };
        let is_same = |user: &User| user.row.password_revision < client.auth_revision;
        if self.is_enabled && !self.user(&client.name).is_some_and(is_same) {
            return Err(Refusal::AuthOldRevision);
        }
        let name = client.name.clone();
        Ok(Principal::Client(Some(command::User { name, auth_revision: self.revision })))
    }
}

impl Rights<'_> {
    /// Whether the caller may do everything, so that nothing has to be looked up.
    pub fn are_unlimited(&self) -> bool {
        match self.0 {
            Subject::Unlimited => true,
            Subject::Anonymous => false,
            Subject::Known { user, is_outdated, .. } => {
                !is_outdated && user.is_some_and(|user| user.is_root)
            }
        }
    }

    /// Whether the caller is the user of this name.
    pub fn are_of(&self, name: &str) -> bool {
        matches!(self.0, Subject::Known { name: own, .. } if own == name)
    }

    /// Whether the caller is a user that holds this role.
    pub fn include_role(&self, role: &str) -> bool {
        let Subject::Known { user: Some(user), .. } = self.0 else { return false };
        user.row.roles.iter().any(|held| held == role)
    }

    /// To read or write all keys of a range.
    pub fn keys(&self, range: &KeyRange, access: Access) -> Result<(), Refusal> {
        let user = match self.0 {
            Subject::Unlimited => return Ok(()),
            Subject::Anonymous => return Err(Refusal::UserEmpty),
            Subject::Known { is_outdated: true, .. } => return Err(Refusal::AuthOldRevision),
            Subject::Known { user, .. } => user.ok_or(Refusal::PermissionDenied)?,
        };
        if user.is_root || user.ranges(access).covers(range) {
            Ok(())
        } else {
            Err(Refusal::PermissionDenied)
        }
    }

    /// To do what only holders of the role root may do.
    pub fn root(&self) -> Result<(), Refusal> {
        match self.0 {
            Subject::Unlimited => Ok(()),
            Subject::Anonymous => Err(Refusal::UserEmpty),
            Subject::Known { user: None, .. } => Err(Refusal::UserNotFound),
            Subject::Known { user: Some(user), .. } if user.is_root => Ok(()),
            Subject::Known { .. } => Err(Refusal::PermissionDenied),
        }
    }

    /// To do what every user may do.
    pub fn any_user(&self) -> Result<(), Refusal> {
        match self.0 {
            Subject::Anonymous => Err(Refusal::UserEmpty),
            Subject::Unlimited | Subject::Known { .. } => Ok(()),
        }
    }
}
