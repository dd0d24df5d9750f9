//! Runs one load on one server in one container, and records what happens.

use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::Options;
use super::cgroup::Parent;
use super::dataset::{Dataset, WrongData};
use super::loads::{Load, Run};
use super::members::Members;
use super::probe::Probe;
use super::retrying::Target;
use super::verdict::{End, Outcome};

/// The pause between two probes during a load.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy)]
pub(super) struct Cell {
    pub(super) container: Container,
    pub(super) load: Load,
    pub(super) server: Server,
}

#[derive(Clone, Copy)]
pub(super) struct Container {
    pub(super) mib: u16,
    pub(super) cores: u16,
    pub(super) members: u16,
}

/// etcd is first, because the verdict on the default engine needs its outcome.
#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Server {
    Etcd,
    Default,
    Memory,
    Rocksdb,
}

impl Cell {
    /// An error is a failure of the benchmark. The failures of the server are in the outcome.
    pub(super) async fn run(self, options: &Options, parent: &Parent) -> Result<Outcome> {
        let started = Instant::now();
        let dataset = Dataset::new()?;
        let mut members = Members::spawn(self, options, parent)?;
        let target = Target::new(members.addresses(), Duration::from_secs(options.patience.into()));
        let probe = Probe::new(&target);
        let container_bytes = self.container.bytes();
        let run = Run { target: &target, probe: &probe, dataset: &dataset, container_bytes };

        let result = match members.wait_until_ready().await {
            Ok(()) => tokio::select! {
                result = load_and_probe(self.load, &run) => result,
                error = members.monitor() => Err(error),
            },
            // A wrong binary in the place of etcd would excuse every cell.
            Err(error) if self.server == Server::Etcd => {
                return Err(error.context("start etcd"));
            }
            Err(error) => Err(error),
        };

        let end = match &result {
            Ok(()) => End::Verified,
            Err(error) if error.is::<WrongData>() => End::WrongData,
            Err(_) => End::Unfinished,
        };
        Ok(Outcome {
            end,
            kills: members.kills()?,
            peak_bytes: members.peak_bytes(),
            refusals: target.refusals(),
            probes: probe.findings(),
            elapsed: started.elapsed(),
            first_error: target.first_error(),
            load_error: result.err().map(|error| format!("{error:#}")),
        })
    }

    /// The name of the cell in the names of files.
    pub(super) fn name(self) -> String {
        let Container { mib, cores, members } = self.container;
        format!("{mib}-{cores}-{members}-{:?}-{:?}", self.load, self.server).to_lowercase()
    }
}

impl Container {
    pub(super) fn bytes(self) -> usize {
        usize::from(self.mib) << 20
    }
}

async fn load_and_probe(load: Load, run: &Run<'_>) -> Result<()> {
    load.prepare(run).await?;

    let ended = Notify::new();
    let loading = async {
        let result = load.run(run).await;
        ended.notify_one();
        result
    };
    let probing = async {
        while timeout(PROBE_INTERVAL, ended.notified()).await.is_err() {
            run.probe.check_during_load().await;
        }
    };
    let (result, ()) = tokio::join!(loading, probing);

    run.probe.check_after_load().await;
    result
}
