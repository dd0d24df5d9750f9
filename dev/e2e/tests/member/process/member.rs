//! Commands for tests that start the server in their own way.

use std::path::{Path, PathBuf};
use std::process::Command;

use testkit::programs::metastore;
use testkit::{PATIENCE, Running, ServeError, Setup};

/// A link to the program with the name `etcd`.
pub(crate) fn as_etcd(folder: &Path) -> PathBuf {
    let link = folder.join("etcd");
    std::os::unix::fs::symlink(metastore(), &link).expect("make a link");
    link
}

/// The program with its addresses and the data directory `data` in the folder.
pub(crate) fn command(folder: &Path, client: u16, peer: u16) -> Command {
    Setup::new().folder(folder).ports(client, peer).build().command()
}

/// Starts the program and waits until it is ready: the process and its log.
pub(crate) fn await_ready(command: &mut Command) -> Result<(Running, Vec<String>), ServeError> {
    Running::serve(command, PATIENCE)
}
