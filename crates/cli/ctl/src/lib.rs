//! The command line `metastorectl`: reads and writes keys, and looks after a cluster of MetaStore or etcd.
//!
//! ```text
//! arguments, ETCDCTL_…, `use` ──▶ environment ──▶ command/… ──▶ Cluster::call ──▶ member
//!                                                    │                              │
//!                                                    └─▶ Output ◀────── answer ─────┘
//!                                                        simple · json · fields · protobuf · table
//! ```
//!
//! Commands, flags, outputs and exit codes are those of etcdctl 3.7, so that scripts continue to work if the program is called
//! `etcdctl`. It does not write the log lines of etcd's client library.
//!
//! ```text
//! $ metastorectl put greeting hello
//! OK
//! $ metastorectl get greeting -w json
//! {"header":{"cluster_id":…},"kvs":[{"key":"Z3JlZXRpbmc=",…}],"count":1}
//! ```

mod cli;
mod command;
mod complete;
mod contexts;
mod discovery;
mod environment;
mod http;
mod interrupts;
mod key_range;
mod member_argument;
mod obstacle;
mod regions;
mod revision_times;

use std::ffi::OsString;
use std::io::IsTerminal as _;
use std::process::ExitCode;

use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::keyspaces;
use ctl_core::output::say_part;

use crate::command::Cli;
use crate::environment::Parsed;

/// The program that contains the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Host {
    Server,
    Separate,
}

/// Runs a command. The first argument is the name of the program.
pub fn run(arguments: impl IntoIterator<Item = OsString>, host: Host) -> ExitCode {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    match execute(&arguments, host) {
        Ok(()) => ExitCode::SUCCESS,
        Err(mut failure) => {
            // Scripts compare the errors of etcdctl, or take their last line.
            if cli::program_name(&arguments) == "etcdctl" && !std::io::stderr().is_terminal() {
                failure = failure.without_advice();
            }
            say_part(&failure);
            failure.exit_code()
        }
    }
}

fn execute(arguments: &[OsString], host: Host) -> Result<(), Failure> {
    let program = cli::program_name(arguments);
    let definition = command::definition(&program);
    if complete::answer(&definition, arguments)? {
        return Ok(());
    }
    let Some(Parsed { cli, given }) = environment::parse::<Cli>(&definition, arguments)? else {
        return Ok(());
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::io("start the runtime", &error))?;
    let result = runtime.block_on(async {
        let options = discovery::resolve(cli.options.with_password_read()?).await?;
        if options.debug {
            say_part(options.describe());
        }
        let has_keyspace =
            options.keyspace.as_deref().is_some_and(|name| name != keyspaces::DEFAULT);
        let context = Context { program, is_server: host == Host::Server, options, given };
        let result = command::run(&context, cli.command).await;
        if has_keyspace { result.map_err(Failure::in_keyspace) } else { result }
    });
    // A thread that waits for standard input would hold up the end.
    runtime.shutdown_background();
    result
}
