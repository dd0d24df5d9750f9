//! Measures a MetaStore binary, or another server with etcd's flags and API, as a client.
//!
//! ```text
//! bench all --server bin/metastore --etcd PATH --docs docs
//!                                     ─▶ what follows in an hour, as the tables and the chart of the manual: `make bench`
//! bench compare --server bin/metastore --etcd PATH
//!                                     ─▶ rates, latencies, CPU time and counts of both
//! bench limits --server bin/metastore ─▶ a table with the measured values and their limits
//! bench kubernetes-large --server "rocksdb=bin/metastore --engine=rocksdb" --beside etcd=PATH --gigabytes 15
//!                                     ─▶ updates of pods during a compaction, a list and a snapshot; the CPU time of each thread
//! bench scale  --server "bin/metastore --engine=rocksdb" --keys 50000000
//!                                     ─▶ memory for each key, a restart, and the join of a new member
//! bench beside --server memory=bin/metastore --beside etcd=PATH
//!                                     ─▶ the same for several servers, with ratios to the last one
//! bench clients --server memory=bin/metastore --beside etcd=PATH
//!                                     ─▶ resumed watches, new connections, lists, renewals, and a failover with 2,000 clients
//! bench failover --server memory=bin/metastore --beside etcd=PATH
//!                                     ─▶ how long clusters of three take no writes when their leader changes
//! bench catch-up --server memory=bin/metastore --beside etcd=PATH
//!                                     ─▶ how long a member takes that was away
//! bench security --server bin/metastore
//!                                     ─▶ what authentication and encryption cost
//! bench interfaces --server bin/metastore
//!                                     ─▶ gets and puts over gRPC, in JSON and in batches
//! bench migration --server memory=bin/metastore --beside etcd=PATH
//!                                     ─▶ from etcd and back: hashes, the import, a swap
//! bench keyspaces --server memory=bin/metastore --beside etcd=PATH
//!                                     ─▶ what keyspaces cost, and tenants in them compared with a cluster for each
//! bench regions --server memory=bin/metastore
//!                                     ─▶ standbys, a switch and three regions, over links with a delay
//! bench containers --server bin/metastore --etcd PATH
//!                                     ─▶ refusals, kills and peak memory of both in memory cgroups
//! bench soak --server bin/metastore   ─▶ memory, files and threads of three members during an hour
//! bench threads --server memory=bin/metastore
//!                                     ─▶ CPU time of the serial threads beside 2 and 96 others
//! bench shared-writes --server bin/metastore
//!                                     ─▶ the memory that the gets of two threads both write
//! bench instructions --server memory=bin/metastore
//!                                     ─▶ instructions of a lone write with its watch event
//! ```
//!
//! The exit code is 1 if a limit is exceeded. `docs/performance-details.md` explains the numbers. All of it needs an idle machine.

mod activity;
mod all;
mod beside;
mod catch_up;
mod client;
mod clients;
mod cluster;
mod compare;
mod comparison;
mod containers;
mod deployment;
mod disturbed;
mod failover;
mod instructions;
mod interfaces;
mod keyspaces;
mod kubernetes_large;
mod latency;
mod limits;
mod load;
mod loaded;
mod migration;
mod prefixes;
mod process;
mod progress;
mod regions;
mod report;
mod scale;
mod security;
mod servers;
mod shared_writes;
mod thread_times;
mod threads;

use std::ffi::OsString;
use std::io::Write;

use anyhow::Result;
use clap::{Parser, Subcommand};

use report::Table;

#[derive(Parser)]
#[command(version, about = "Measures a MetaStore binary from outside")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Everything in short, as the tables and the chart of the manual
    All(all::Options),
    /// MetaStore and etcd in turn: rates, latencies, CPU time, system calls, context switches and allocations
    Compare(compare::Options),
    /// Basic properties with their limits
    Limits(limits::Options),
    /// Gigabytes of pods: latencies during a compaction, a list and a snapshot, and the CPU time of each thread
    KubernetesLarge(kubernetes_large::Options),
    /// Any number of keys: memory for each, CPU time of gets and puts, a restart, and the join of a new member
    Scale(scale::Options),
    /// Several servers alternately in one run, with ratios to one of them
    Beside(beside::Options),
    /// What many clients cost: resumed watches, new connections, lists, renewals of leases, and a failover
    Clients(clients::Options),
    /// Clusters of three members without writes: after their leader was killed, and while it hands over
    Failover(failover::Options),
    /// A member that was away, and what its return costs the clients of the others
    CatchUp(catch_up::Options),
    /// Puts and gets with authentication and with encryption, compared with neither
    Security(security::Options),
    /// Gets and puts over gRPC, in JSON and in batches
    Interfaces(interfaces::Options),
    /// From etcd and back with equal hashes: the time of the import, and the pause of a swap
    Migration(migration::Options),
    /// Idle and busy keyspaces, and tenants on one cluster compared with a cluster for each
    Keyspaces(keyspaces::Options),
    /// Long links: the lag of a standby, the pause during a switch, and a write with three regions
    Regions(regions::Options),
    /// MetaStore and etcd in memory cgroups: refusals, kills, peak memory, and service for others
    Containers(containers::Options),
    /// Random fills, deletions, kills and limits in memory cgroups: nobody may be killed
    MemorySearch(containers::search::Options),
    /// Three members in small containers under a constant load: nothing may grow
    Soak(containers::soak::Options),
    /// CPU time of the threads that order and apply writes, with 2 and with 96 threads for clients
    Threads(threads::Options),
    /// Writes and locks that a get shares with those of other threads; needs x86-64 and ptrace
    SharedWrites(shared_writes::Options),
    /// Instructions of a lone write and its watch event; needs valgrind and strace
    Instructions(instructions::Options),
}

/// Runs a command line, whose first word is the program, and writes the table to `out` line by line. An invalid
/// command line ends the process.
///
/// # Errors
/// A limit is exceeded, or a measurement has failed.
pub fn run(arguments: impl IntoIterator<Item = OsString>, out: &mut dyn Write) -> Result<()> {
    measure(arguments, out, &mut Table::default())
}

/// Like [`run`], and adds the figures for the manual to `table`.
fn measure(
    arguments: impl IntoIterator<Item = OsString>,
    out: &mut dyn Write,
    table: &mut Table,
) -> Result<()> {
    let arguments = Arguments::parse_from(arguments);
    // One thread, so that the other processor is free for the server.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    match arguments.command {
        Command::All(options) => all::run(&options, &runtime, out),
        Command::Compare(options) => runtime.block_on(compare::run(&options, out)),
        Command::Limits(options) => runtime.block_on(limits::run(&options, out, table)),
        Command::KubernetesLarge(options) => {
            runtime.block_on(kubernetes_large::run(&options, out, table))
        }
        Command::Scale(options) => runtime.block_on(scale::run(&options, out, table)),
        Command::Beside(options) => runtime.block_on(beside::run(&options, out, table)),
        Command::Clients(options) => runtime.block_on(clients::run(&options, out, table)),
        Command::Failover(options) => runtime.block_on(failover::run(&options, out, table)),
        Command::CatchUp(options) => runtime.block_on(catch_up::run(&options, out, table)),
        Command::Security(options) => runtime.block_on(security::run(&options, out, table)),
        Command::Interfaces(options) => runtime.block_on(interfaces::run(&options, out, table)),
        Command::Migration(options) => runtime.block_on(migration::run(&options, out, table)),
        Command::Keyspaces(options) => runtime.block_on(keyspaces::run(&options, out, table)),
        Command::Containers(options) => runtime.block_on(containers::run(&options, out)),
        Command::MemorySearch(options) => runtime.block_on(containers::search::run(&options, out)),
        Command::Soak(options) => runtime.block_on(containers::soak::run(&options, out)),
        Command::Threads(options) => runtime.block_on(threads::run(&options, out, table)),
        Command::SharedWrites(options) => {
            runtime.block_on(shared_writes::run(&options, out, table))
        }
        Command::Instructions(options) => runtime.block_on(instructions::run(&options, out, table)),
        Command::Regions(options) => runtime.block_on(regions::run(&options, out, table)),
    }
}
