//! MetaStore inside your program: a strongly consistent key-value store with the v3 API of etcd.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), metastore::Error> {
//! let member = metastore::Member::temporary().await?;
//! let client = member.client().await?;
//! client.put("greeting", "hello").await?;
//! member.stop().await
//! # }
//! ```
//!
//! A [`Member`] takes the flags of the binary, and runs on threads of its own. The process stays yours: the library installs no signal
//! handler, logger, allocator or panic hook. `docs/library.md` has the details.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests have threads of their own"))]

// Only the binary and its tests use these two. They are no part of the API.
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod cli;
#[cfg(feature = "cli")]
#[doc(hidden)]
pub mod process;

mod embedded;
mod log_lines;
mod reload;
mod run;
mod self_test;
mod systemd;

pub use embedded::{Error, Member};
/// The crate of [`Member::client`], in the version that the member uses.
pub use metastore_client;
