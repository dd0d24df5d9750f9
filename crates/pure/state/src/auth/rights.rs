//! The permissions of one caller.

use super::{Auth, User};
use crate::command::{self, Operation, Principal};
use crate::format_level::FormatLevel;
use crate::outcome::Refusal;
use crate::types::KeyRange;
use crate::view::Tables;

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
    /// A root of `default` in a tenant. Only [`Rights::command`] limits it.
    Host {
        /// The tenant is the copy in a migration.
        is_following: bool,
    },
    Anonymous,
    Known {
        name: &'a str,
        /// `None` if it has been deleted, or never existed: a certificate may name anybody.
        user: Option<&'a User>,
        /// Users or roles have changed since the caller was identified.
        is_outdated: bool,
    },
}

impl Tables {
    /// The permissions of the principal of a request in this keyspace. `cluster` are the tables of `default`.
    ///
    /// The *host* is a user of `default` with the role root. It may read all of a tenant, as a snapshot of the cluster lets it
    /// anyway, compact it, and change its alarms. It changes keys, leases and users only in the copy of a migration.
    pub fn rights<'a>(&'a self, cluster: &Tables, principal: &'a Principal) -> Rights<'a> {
        match principal {
            Principal::Host(user) if self.auth.is_enabled && cluster.has_host(user) => {
                Rights(Subject::Host { is_following: self.alarms.is_following() })
            }
            _ => self.auth.rights(principal),
        }
    }

    /// Whether this user of `default` is a host. Without authentication there is none: everybody would be one.
    pub fn has_host(&self, client: &command::User) -> bool {
        let is_host =
            |user: &User| user.is_root && user.row.password_revision < client.auth_revision;
        self.format_level >= FormatLevel::REPAIR
            && self.auth.is_enabled
            && self.auth.user(&client.name).is_some_and(is_host)
    }
}

impl Auth {
    /// The permissions that these users and roles give to the principal of a request. They give a host none.
    pub fn rights<'a>(&'a self, principal: &'a Principal) -> Rights<'a> {
        Rights(match principal {
            Principal::Member => Subject::Unlimited,
            _ if !self.is_enabled => Subject::Unlimited,
            Principal::Client(None) | Principal::Host(_) => Subject::Anonymous,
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
    /// To put an operation of this kind into the log at all.
    pub(super) fn command(&self, operation: &Operation) -> Result<(), Refusal> {
        match (self.0, operation) {
            (_, Operation::Alarm(_) | Operation::Compact(_)) => Ok(()),
            (Subject::Host { is_following: false }, _) => Err(Refusal::PermissionDenied),
            _ => Ok(()),
        }
    }

    /// Whether the caller may access all keys, so that nothing has to be looked up.
    pub fn are_unlimited(&self) -> bool {
        match self.0 {
            Subject::Unlimited | Subject::Host { .. } => true,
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
            Subject::Unlimited | Subject::Host { .. } => return Ok(()),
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
            Subject::Unlimited | Subject::Host { .. } => Ok(()),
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
            Subject::Unlimited | Subject::Host { .. } | Subject::Known { .. } => Ok(()),
        }
    }
}
