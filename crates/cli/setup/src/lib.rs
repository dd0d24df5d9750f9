//! `metastore setup`: writes the files of a cluster with TLS, authentication, encryption and
//! backups.
//!
//! ```text
//! cluster ─▶ cluster directory ─┬▶ m1.member ─▶ install ─▶ /etc/metastore
//! revoke ───▶    (all secrets)  └▶ client ─▶ clients/shop
//! merge ────▶
//! ```
//!
//! These are the files that an operator could write by hand, and a member knows nothing of this
//! tool. For all that needs a member's settings or a running cluster, it runs the other commands.
//!
//! Every command can be repeated after any interruption.

mod address;
mod authority;
mod client;
mod cluster;
mod directory;
mod files;
mod install;
mod keys;
mod ledger;
mod member_file;
mod merge;
mod program;
mod revoke;
mod serial;

use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;

use clap::Parser;

/// Sets up a cluster with TLS, authentication, encryption and backups.
#[derive(Debug, Parser)]
#[command(name = "metastore setup")]
enum Command {
    Cluster(cluster::Cluster),
    Install(install::Install),
    Client(client::Client),
    Revoke(revoke::Revoke),
    Merge(merge::Merge),
}

/// Runs the command with the words after `setup`.
pub fn run(words: Vec<OsString>) -> ExitCode {
    let report = match Command::parse_from(["metastore setup".into()].into_iter().chain(words)) {
        Command::Cluster(command) => command.run(),
        Command::Install(command) => command.run(),
        Command::Client(command) => command.run(),
        Command::Revoke(command) => command.run(),
        Command::Merge(command) => command.run(),
    };

    // An error means that the reader has closed the output.
    match report {
        Ok(report) => {
            let _ = std::io::stdout().write_all(report.as_bytes());
            ExitCode::SUCCESS
        }
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "metastore setup: {error:#}");
            ExitCode::FAILURE
        }
    }
}

#[test]
fn the_definition_is_consistent() {
    <Command as clap::CommandFactory>::command().debug_assert();
}
