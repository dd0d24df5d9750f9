//! What the tests of the programs `metastore` and `metastorectl` share. These tests run the
//! programs as processes, and link no crate of the server.
//!
//! | in `tests` | what it tests |
//! |---|---|
//! | `member` | one member: its process, its flags, and its data after crashes |
//! | `operations` | clusters under faults, the drill, the command line and the console |
//! | `etcd` | comparisons with etcd, its tests and clients, and migrations |
//! | `deploy` | the packages, the image, the chart and the commands of the manual |
//!
//! ```sh
//! cargo nextest run -p e2e --features rocksdb --test member crash::
//! ```

pub mod binaries;
pub mod browser;
pub mod kill_at;
mod polling;
pub mod session;
pub mod small_disk;
pub mod yaml;

use std::path::Path;
use std::process::Command;

pub use polling::until;

/// Runs a script that must succeed.
pub fn shell(folder: &Path, script: &str) {
    let status = Command::new("sh").args(["-ec", script]).current_dir(folder).status();
    assert!(status.expect("a shell").success(), "{script}");
}
