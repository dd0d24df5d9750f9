//! The commands. Each module defines the arguments of a group of commands, and runs them.

mod auth;
mod bench;
mod check;
mod completion;
mod concurrency;
mod diff;
pub(crate) mod endpoint;
mod explain;
mod history;
pub(crate) mod kv;
mod lease;
mod load;
mod maintenance;
pub(crate) mod member;
mod migrate;
mod mirror;
mod prefixes;
pub(crate) mod role;
mod shadow;
mod snapshot;
mod top;
mod transfer;
mod txn;
mod upgrade;
pub(crate) mod user;
mod watch;
mod who_can;

use clap::Subcommand;

use crate::cluster::Context;
use crate::contexts;
use crate::failure::Failure;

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
    MakeMirror(mirror::MakeMirror),
    Migrate(migrate::Migrate),
    Shadow(shadow::Shadow),
    /// Measures whether a cluster is fast enough, and how much memory it needs.
    #[command(subcommand, infer_subcommands = true)]
    Check(check::Check),
    Bench(bench::Bench),
    Tree(prefixes::Tree),
    Du(prefixes::Du),
    History(history::History),
    Restore(history::Restore),
    Diff(diff::Diff),
    Export(transfer::Export),
    Import(transfer::Import),
    Top(top::Top),
    Explain(explain::Explain),
    Diagnose(explain::Diagnose),
    WhoCan(who_can::WhoCan),
    Use(contexts::Use),
    Completion(completion::Completion),
    Man(completion::Man),
    Version(completion::Version),
    Options(completion::Options),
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
        Command::Lock(command) => command.run(context).await,
        Command::Elect(command) => command.run(context).await,
        Command::Auth(command) => command.run(context).await,
        Command::User(command) => command.run(context).await,
        Command::Role(command) => command.run(context).await,
        Command::MakeMirror(command) => command.run(context).await,
        Command::Migrate(command) => command.run(context).await,
        Command::Shadow(command) => command.run(context).await,
        Command::Check(command) => command.run(context).await,
        Command::Bench(command) => command.run(context).await,
        Command::Tree(command) => command.run(context).await,
        Command::Du(command) => command.run(context).await,
        Command::History(command) => command.run(context).await,
        Command::Restore(command) => command.run(context).await,
        Command::Diff(command) => command.run(context).await,
        Command::Export(command) => command.run(context).await,
        Command::Import(command) => command.run(context).await,
        Command::Top(command) => command.run(context).await,
        Command::Explain(command) => command.run(context).await,
        Command::Diagnose(command) => command.run(context).await,
        Command::WhoCan(command) => command.run(context).await,
        Command::Use(command) => command.run(context),
        Command::Completion(command) => command.run(context),
        Command::Man(command) => command.run(context),
        Command::Version(command) => command.run(context),
        Command::Options(command) => command.run(context),
    }
}
