//! Checks that MetaStore serves in a container whatever etcd serves in it.
//!
//! A cell is a container, a load and a server. Each member has default flags and its own memory
//! cgroup. [`verdict`] has the rules. The times in the table are not a comparison of speed.
//!
//! ```text
//! bench containers --server bin/metastore --etcd PATH
//! bench containers --server bin/metastore --only rocksdb --mib 128 --cores 2 --loads lists
//! ```

mod cell;
mod cgroup;
mod cores;
mod dataset;
mod loads;
mod members;
mod probe;
mod retrying;
pub(crate) mod search;
pub(crate) mod soak;
mod table;
mod verdict;
mod watcher;

use std::io::Write;
use std::path::PathBuf;

use anyhow::{Result, bail, ensure};
use clap::{ValueEnum, value_parser};
use tokio::signal::unix::{SignalKind, signal};

use cell::{Cell, Container, Server};
use cgroup::Parent;
use loads::Load;

/// The size that also runs with three members: the default of the best-known chart.
const CLUSTER_MIB: u16 = 384;

#[derive(clap::Args, Debug)]
pub(crate) struct Options {
    /// The binary of MetaStore
    #[arg(long)]
    server: PathBuf,
    /// The binary of etcd; without it, the default engine must serve every cell
    #[arg(long, required_if_eq("only", "etcd"))]
    etcd: Option<PathBuf>,
    /// The servers to run; the default is all
    #[arg(long, value_delimiter = ',')]
    only: Vec<Server>,
    /// The loads to run; the default is all
    #[arg(long, value_delimiter = ',')]
    loads: Vec<Load>,
    /// The sizes of the containers in MiB
    #[arg(long, value_delimiter = ',', default_value = "128,384,1024")]
    #[arg(value_parser = value_parser!(u16).range(16..=2048))]
    mib: Vec<u16>,
    /// The numbers of cores that a member sees
    #[arg(long, value_delimiter = ',', default_value = "2,96")]
    #[arg(value_parser = value_parser!(u16).range(1..=256))]
    cores: Vec<u16>,
    /// The numbers of members; the default is 1, and also 3 for 384 MiB
    #[arg(long, value_delimiter = ',', value_parser = value_parser!(u16).range(1..=7))]
    members: Vec<u16>,
    /// How long a client retries a refused request
    #[arg(long, value_name = "SECONDS", default_value_t = 15)]
    patience: u16,
    /// Keep the logs of the members in this folder
    #[arg(long)]
    logs: Option<PathBuf>,
    /// Folder for the data; it must be on a disk, because files in a tmpfs count as memory
    #[arg(long)]
    dir: Option<PathBuf>,
}

pub(crate) async fn run(options: &Options, out: &mut dyn Write) -> Result<()> {
    until_signal(run_cells(options, out)).await
}

async fn until_signal(work: impl Future<Output = Result<()>>) -> Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;

    // A signal drops the work, which kills its members and removes their cgroups.
    tokio::select! {
        biased;
        _ = interrupt.recv() => bail!("interrupted"),
        _ = terminate.recv() => bail!("terminated"),
        _ = hangup.recv() => bail!("the terminal was closed"),
        result = Box::pin(work) => result,
    }
}

async fn run_cells(options: &Options, out: &mut dyn Write) -> Result<()> {
    let parent = Parent::open()?;
    let mut servers = selected(&options.only);
    servers.retain(|&server| server != Server::Etcd || options.etcd.is_some());
    table::write_head(out)?;

    let mut faults = 0;
    for container in containers(options) {
        for load in selected(&options.loads) {
            let mut etcd = None;
            for &server in &servers {
                let cell = Cell { container, load, server };
                let outcome = cell.run(options, &parent).await?;
                let fault = verdict::judge(server, &outcome, etcd.as_ref());
                table::write_row(out, cell, &outcome, fault)?;
                faults += usize::from(fault.is_some());
                if server == Server::Etcd {
                    etcd = Some(outcome);
                }
            }
        }
    }

    ensure!(faults == 0, "cells with a fault: {faults}");
    Ok(())
}

fn containers(options: &Options) -> Vec<Container> {
    let mut containers = Vec::new();
    for &mib in &options.mib {
        let counts: &[u16] = match options.members.as_slice() {
            [] if mib == CLUSTER_MIB => &[1, 3],
            [] => &[1],
            counts => counts,
        };
        for &members in counts {
            containers.extend(options.cores.iter().map(|&cores| Container { mib, cores, members }));
        }
    }
    containers
}

/// The variants in the order of their declaration. An empty filter selects all.
fn selected<T: ValueEnum + PartialEq>(filter: &[T]) -> Vec<T> {
    let variants = T::value_variants().iter();
    variants.filter(|variant| filter.is_empty() || filter.contains(variant)).cloned().collect()
}
