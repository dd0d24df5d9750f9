//! The commands. Each module defines the arguments of a group of commands, and runs them.

mod auth;
mod bench;
mod check;
mod clients;
mod completion;
mod concurrency;
mod console;
mod diff;
mod endpoint;
mod explain;
mod history;
mod keyspace;
mod kv;
mod lease;
mod load;
mod maintenance;
mod member;
mod mirror;
mod prefixes;
mod recover;
mod region;
mod repair;
mod restore;
mod role;
mod snapshot;
mod top;
mod transfer;
mod txn;
mod upgrade;
mod user;
mod watch;
mod who_can;

use clap::{CommandFactory as _, Parser, Subcommand};
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::options::Options;

use crate::{cli, complete, contexts};

/// Reads and writes keys, and looks after a cluster of MetaStore or etcd.
#[derive(Debug, Parser)]
#[command(infer_subcommands = true, args_override_self = true, disable_version_flag = true)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) options: Options,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Get(kv::Get),
    Put(kv::Put),
    Del(kv::Del),
    Txn(txn::Txn),
    Compaction(kv::Compaction),
    Watch(watch::Watch),
    /// Leases, which delete their keys when they expire.
    #[command(subcommand, infer_subcommands = true)]
    Lease(lease::Lease),
    /// The members of the cluster.
    #[command(subcommand, infer_subcommands = true)]
    Member(member::Member),
    /// Health, status and hashes of single members.
    #[command(infer_subcommands = true)]
    Endpoint(endpoint::Endpoint),
    /// Alarms, which refuse writes.
    #[command(subcommand, infer_subcommands = true)]
    Alarm(maintenance::Alarm),
    Defrag(maintenance::Defrag),
    MoveLeader(maintenance::MoveLeader),
    /// Backups of all data.
    #[command(subcommand, infer_subcommands = true)]
    Snapshot(snapshot::Snapshot),
    /// Downgrades to an older version.
    #[command(subcommand, infer_subcommands = true)]
    Downgrade(maintenance::Downgrade),
    /// Finishes an upgrade of MetaStore.
    #[command(subcommand, infer_subcommands = true)]
    Upgrade(upgrade::Upgrade),
    /// Regions: where the members are, and which of them vote.
    #[command(subcommand, infer_subcommands = true)]
    Region(region::Region),
    Recover(recover::Recover),
    /// Automatic repairs of members. `explain` shows what was repaired, and what waits.
    #[command(subcommand, infer_subcommands = true)]
    Repair(repair::Repair),
    Lock(concurrency::Lock),
    Elect(concurrency::Elect),
    /// Turns authentication on and off.
    #[command(subcommand, infer_subcommands = true)]
    Auth(auth::Auth),
    /// Users and their roles.
    #[command(subcommand, infer_subcommands = true)]
    User(user::User),
    /// Roles and their permissions.
    #[command(subcommand, infer_subcommands = true)]
    Role(role::Role),
    /// Keyspaces: isolated stores on one cluster.
    #[command(subcommand, infer_subcommands = true)]
    Keyspace(keyspace::Keyspace),
    MakeMirror(mirror::MakeMirror),
    Migrate(migrate::Migrate),
    Shadow(shadow::Shadow),
    /// Measures whether a cluster is fast enough, and how much memory it needs.
    // etcdctl accepts this abbreviation.
    #[command(subcommand, infer_subcommands = true, alias = "ch")]
    Check(check::Check),
    Bench(bench::Bench),
    Tree(prefixes::Tree),
    Du(prefixes::Du),
    History(history::History),
    Changes(history::Changes),
    Restore(restore::Restore),
    Undo(restore::Undo),
    Diff(diff::Diff),
    Export(transfer::Export),
    Import(transfer::Import),
    Top(top::Top),
    Clients(clients::Clients),
    Console(console::Console),
    Explain(explain::Explain),
    Diagnose(explain::Diagnose),
    WhoCan(who_can::WhoCan),
    /// Chooses the cluster for all following commands.
    ///
    /// `use staging --endpoints=10.0.0.1:2379 --cacert=ca.crt` saves these options under the name `staging` and uses them from now on.
    /// `use staging` uses them again, `use default` uses none, and `use` prints what is saved.
    Use {
        #[arg(add = complete::contexts())]
        name: Option<String>,
        /// Forget the options of this name.
        #[arg(long)]
        delete: bool,
    },
    Completion(completion::Completion),
    Man(completion::Man),
    /// Prints the version of this program and of the API.
    Version,
    /// Prints the options of all commands.
    Options,
}

/// The definition, for this name of the program.
pub(crate) fn definition(program: &str) -> clap::Command {
    let name = if program == "etcdctl" { "etcdctl" } else { "metastorectl" };
    cli::with_any_values(Cli::command().name(name).bin_name(program))
}

/// Runs a command to its end.
pub(crate) async fn run(context: &Context, command: Command) -> Result<(), Failure> {
    match command {
        Command::Get(command) => command.run(context).await,
        Command::Put(command) => command.run(context).await,
        Command::Del(command) => command.run(context).await,
        Command::Txn(command) => command.run(context).await,
        Command::Compaction(command) => command.run(context).await,
        Command::Watch(command) => command.run(context).await,
        Command::Lease(command) => command.run(context).await,
        Command::Member(command) => command.run(context).await,
        Command::Endpoint(command) => command.run(context).await,
        Command::Alarm(command) => command.run(context).await,
        Command::Defrag(command) => command.run(context).await,
        Command::MoveLeader(command) => command.run(context).await,
        Command::Snapshot(command) => command.run(context).await,
        Command::Downgrade(command) => command.run(context).await,
        Command::Upgrade(command) => command.run(context).await,
        Command::Region(command) => command.run(context).await,
        Command::Recover(command) => command.run(context).await,
        Command::Repair(command) => command.run(context).await,
        Command::Lock(command) => command.run(context).await,
        Command::Elect(command) => command.run(context).await,
        Command::Auth(command) => command.run(context).await,
        Command::User(command) => command.run(context).await,
        Command::Role(command) => command.run(context).await,
        Command::Keyspace(command) => command.run(context).await,
        Command::MakeMirror(command) => command.run(context).await,
        Command::Migrate(command) => command.run(context).await,
        Command::Shadow(command) => command.run(context).await,
        Command::Check(command) => command.run(context).await,
        Command::Bench(command) => command.run(context).await,
        Command::Tree(command) => command.run(context).await,
        Command::Du(command) => command.run(context).await,
        Command::History(command) => command.run(context).await,
        Command::Changes(command) => command.run(context).await,
        Command::Restore(command) => command.run(context).await,
        Command::Undo(command) => command.run(context).await,
        Command::Diff(command) => command.run(context).await,
        Command::Export(command) => command.run(context).await,
        Command::Import(command) => command.run(context).await,
        Command::Top(command) => command.run(context).await,
        Command::Clients(command) => command.run(context).await,
        Command::Console(command) => command.run(context).await,
        Command::Explain(command) => command.run(context).await,
        Command::Diagnose(command) => command.run(context).await,
        Command::WhoCan(command) => command.run(context).await,
        Command::Use { name, delete } => contexts::change(context, name.as_deref(), delete),
        Command::Completion(command) => command.run(context),
        Command::Man(command) => command.run(definition(&context.program)),
        Command::Version => completion::version(context),
        Command::Options => completion::options(),
    }
}

#[test]
fn the_definition_is_consistent() {
    definition("metastorectl").debug_assert();
}

/// A value of one would be read as that of the other, with another type.
#[test]
fn no_command_has_an_argument_with_the_name_of_an_option() {
    fn check(command: &clap::Command, options: &clap::Command) {
        for argument in command.get_arguments() {
            let is_option =
                options.get_arguments().any(|option| option.get_id() == argument.get_id());
            assert!(!is_option, "{} {}", command.get_name(), argument.get_id());
        }
        command.get_subcommands().for_each(|command| check(command, options));
    }
    let options = Options::definition();
    // Not built: global options are not part of the commands yet.
    Cli::command().get_subcommands().for_each(|command| check(command, &options));
}
