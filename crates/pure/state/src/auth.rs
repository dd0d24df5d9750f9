//! Users, roles, permissions and tokens: who may do what.
//!
//! ```text
//! token ──▶ user ──▶ roles ──▶ permissions ──▶ may it read or write this range?
//! ```
//!
//! [`Auth`] is the replicated table. [`Auth::rights`] returns the [`Rights`] of a caller, which decide about reads on the
//! serving member, and about commands when they are applied ([`needs`]). Both use the [`KeyRange`] with which the
//! request is executed.
//!
//! ```
//! use state::KeyRange;
//! use state::auth::{Access, Auth};
//! use state::command::Principal;
//! let auth = Auth::default();
//! let anonymous = auth.rights(&Principal::Client(None));
//! assert!(anonymous.keys(&KeyRange::all(), Access::Write).is_ok(), "authentication is off");
//! ```
//!
//! It does not know passwords and tokens, only their hashes: the server checks them.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use prost::Message;

use crate::command::auth::Permission;
use crate::schema::meta;
use crate::types::KeyRange;

mod apply;
mod by_name;
pub mod needs;
mod ranges;
mod rights;
mod tokens;

use by_name::ByName;
pub use ranges::RangeSet;
pub use rights::{Access, Rights};
pub(crate) use tokens::TokenDeadlines;
pub use tokens::{Token, Tokens};

/// The role that may do everything, and the user that must hold it while authentication is on.
pub const ROOT: &str = "root";

/// A clone costs a few reference counts.
#[derive(Clone, Debug)]
pub struct Auth {
    pub is_enabled: bool,
    /// Counts changes of users and roles, from 1.
    pub revision: u64,
    users: ByName<User>,
    roles: ByName<Role>,
    pub tokens: Tokens,
}

impl Default for Auth {
    fn default() -> Auth {
        Auth {
            is_enabled: false,
            revision: 1,
            users: ByName::default(),
            roles: ByName::default(),
            tokens: Tokens::default(),
        }
    }
}

/// A user with the roles that it holds.
#[derive(Clone, Debug)]
pub struct User {
    pub row: UserRow,
    /// Whether it holds the role [`ROOT`], which need not exist.
    pub is_root: bool,
    /// Its other roles, as far as they exist.
    roles: Vec<Arc<Role>>,
    /// What several roles permit together. Computed when the user needs it first, and after a change again.
    together: OnceLock<Permitted>,
}

/// The keys that a role or a user may read and write.
#[derive(Clone, Debug)]
struct Permitted {
    readable: RangeSet,
    writable: RangeSet,
}

/// A row of [`Table::User`](crate::schema::Table::User).
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UserRow {
    /// See [`AddUser::password_hash`](crate::command::auth::AddUser::password_hash).
    #[prost(string, tag = "1")]
    pub password_hash: String,
    #[prost(bool, tag = "2")]
    pub has_no_password: bool,
    /// Names, sorted.
    #[prost(string, repeated, tag = "3")]
    pub roles: Vec<String>,
    /// The revision of the auth store before the password was set.
    #[prost(uint64, tag = "4")]
    pub password_revision: u64,
}

/// A role with what it permits.
#[derive(Clone, Debug)]
pub struct Role {
    pub row: RoleRow,
    /// Computed when a user needs it first, so that a series of grants does not pay for it.
    permitted: OnceLock<Permitted>,
}

/// A row of [`Table::Role`](crate::schema::Table::Role).
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RoleRow {
    /// Sorted by key and range end, which do not repeat.
    #[prost(message, repeated, tag = "1")]
    pub permissions: Vec<Permission>,
}

impl Role {
    fn new(row: RoleRow) -> Arc<Role> {
        Arc::new(Role { row, permitted: OnceLock::new() })
    }

    fn permitted(&self) -> &Permitted {
        const READ: i32 = 0;
        const WRITE: i32 = 1;
        const READ_WRITE: i32 = 2;
        let ranges = |kind: i32| {
            // A kind that only newer members know permits nothing here.
            let permits = |given: &&Permission| [kind, READ_WRITE].contains(&given.kind);
            let permissions = self.row.permissions.iter().filter(permits);
            let range = |given: &Permission| {
                KeyRange::from_request(given.key.clone(), given.range_end.clone())
            };
            permissions.map(range).collect::<RangeSet>()
        };
        self.permitted.get_or_init(|| Permitted { readable: ranges(READ), writable: ranges(WRITE) })
    }
}

impl User {
    /// The keys that the permissions of the user's roles cover. The special rights of [`ROOT`] are not included.
    fn ranges(&self, access: Access) -> &RangeSet {
        let permitted = match &self.roles[..] {
            [role] => role.permitted(),
            roles => self.together.get_or_init(|| Permitted {
                readable: RangeSet::union(roles.iter().map(|role| &role.permitted().readable)),
                writable: RangeSet::union(roles.iter().map(|role| &role.permitted().writable)),
            }),
        };
        match access {
            Access::Read => &permitted.readable,
            Access::Write => &permitted.writable,
        }
    }
}

impl Auth {
    /// Builds the tables from the rows of an engine.
    pub(crate) fn from_rows(
        users: Vec<(String, UserRow)>,
        roles: Vec<(String, RoleRow)>,
        tokens: Vec<(Bytes, Token)>,
    ) -> Auth {
        let mut auth = Auth::default();
        for (name, row) in roles {
            auth.set_role(&name, row);
        }
        for (name, row) in users {
            auth.set_user(&name, row);
        }
        for (digest, token) in tokens {
            auth.tokens.insert(digest, token);
        }
        auth
    }

    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name).map(|user| &**user)
    }

    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.get(name).map(|role| &**role)
    }

    /// The names of all users, sorted.
    pub fn user_names(&self) -> impl Iterator<Item = Arc<str>> + use<> {
        self.users.names()
    }

    /// The names of all roles, sorted.
    pub fn role_names(&self) -> impl Iterator<Item = Arc<str>> + use<> {
        self.roles.names()
    }

    /// A checksum of the users, the roles and the switch.
    pub(crate) fn digest(&self) -> u32 {
        let users = self.users.select(|name, it| Some((name.clone(), it.row.encode_to_vec())));
        let roles = self.roles.select(|name, it| Some((name.clone(), it.row.encode_to_vec())));
        let switch = crc32c::crc32c(&meta::encode_auth(self.is_enabled, self.revision));
        users.into_iter().chain(roles).fold(switch, |crc, (name, row)| {
            crc32c::crc32c_append(crc32c::crc32c_append(crc, name.as_bytes()), &row)
        })
    }

    fn set_user(&mut self, name: &str, row: UserRow) {
        let is_root = row.roles.iter().any(|role| role == ROOT);
        let roles = row.roles.iter().filter_map(|role| self.roles.get(role).cloned()).collect();
        let user = Arc::new(User { row, is_root, roles, together: OnceLock::new() });
        self.users.insert(name, user);
    }

    /// Changes a role, and gives the new one to all users that hold it.
    fn set_role(&mut self, name: &str, row: RoleRow) {
        if self.roles.insert(name, Role::new(row)).is_some() {
            self.holders(name).into_iter().for_each(|(user, row)| self.set_user(&user, row));
        }
    }

    /// The users that hold a role.
    fn holders(&self, role: &str) -> Vec<(Arc<str>, UserRow)> {
        self.users.select(|name, User { row, .. }| {
            row.roles.iter().any(|held| held == role).then(|| (Arc::clone(name), row.clone()))
        })
    }
}
