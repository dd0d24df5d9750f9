//! Who sends a request, and whether they may. No request reaches the data without passing here.
//!
//! ```text
//! Caller ─▶ identity ─▶ authorize, with permissions ─▶ Authorized<request> ─▶ store
//! ```
//!
//! | file | job |
//! |---|---|
//! | `identity` | finds the user of a token or a certificate |
//! | `host` | the same for a root of `default` in a tenant |
//! | `closed` | the same in a keyspace that lacks the authentication that its cluster requires |
//! | `first_root` | enables that authentication, with a password from a file |
//! | `attribution` | chooses the account that counts a request |
//! | `passwords`, [`jwt`] | check passwords, and sign and verify tokens |
//! | `permissions` | what each kind of request needs |
//! | `authorize` | checks it, together with the rate of requests |
//! | `store` | the data of a keyspace, for authorized requests only |
//! | `cluster_store` | the same for the membership, the leadership and the files |
//! | `client_store` | the same for what the list of clients needs of all members and keyspaces |
//! | `subscription` | the changes of the data, for one watch stream |

mod attribution;
pub(crate) mod authorize;
pub(crate) mod client_store;
mod closed;
pub(crate) mod cluster_store;
mod first_root;
mod host;
pub(crate) mod identity;
pub mod jwt;
pub(crate) mod passwords;
pub(crate) mod permissions;
pub(crate) mod store;
pub(crate) mod subscription;
