//! What the members of a deployment use between two moments, all together.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result};
use testkit::{http1, metrics};

use super::system_calls::SystemCalls;
use crate::deployment::Deployment;
use crate::process::{disk_written_bytes, number_after};

/// The metrics of MetaStore and of Go.
const ALLOCATION_METRICS: [&str; 2] = ["metastore_allocations_total", "go_memstats_mallocs_total"];

/// A count of allocations is reported only if it is this many times that of the request for the metrics.
const METRICS_FACTOR_MIN: u64 = 5;

/// `None` stands for what this machine or this server does not count.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counters {
    pub(super) cpu: Duration,
    pub(super) system_calls: Option<u64>,
    pub(super) context_switches: u64,
    pub(super) syncs: Option<u64>,
    pub(super) allocations: Option<u64>,
    /// Of all programs on the disk.
    pub(super) disk_bytes: Option<u64>,
}

/// The counters at the beginning.
pub(super) struct Counting<'a> {
    deployment: &'a Deployment,
    cpu: Duration,
    system_calls: Option<SystemCalls>,
    context_switches: HashMap<OsString, u64>,
    syncs: Option<u64>,
    allocations: Option<u64>,
    /// Those that the request for the metrics causes, which vary.
    metrics_allocations: u64,
    disk_bytes: Option<u64>,
}

impl Counting<'_> {
    /// Requests for metrics take CPU time, so they come first here and last at the end.
    pub(super) fn begin(deployment: &Deployment) -> Result<Counting<'_>> {
        let (first, allocations) = (allocations(deployment), allocations(deployment));
        let metrics_allocations = since(first, allocations).unwrap_or(0);
        // Otherwise the disk would count what earlier cases have left in the page cache.
        deployment.sync_file_system()?;
        Ok(Counting {
            deployment,
            allocations,
            metrics_allocations,
            system_calls: SystemCalls::begin(&deployment.processes()),
            disk_bytes: disk_written_bytes(deployment.directory())?,
            context_switches: context_switches(deployment)?,
            syncs: deployment.syncs()?,
            cpu: deployment.cpu_time()?,
        })
    }

    pub(super) fn end(self) -> Result<Counters> {
        let deployment = self.deployment;
        let cpu = deployment.cpu_time()? - self.cpu;
        let switches = context_switches(deployment)?.into_iter().map(|(thread, count)| {
            count.saturating_sub(self.context_switches.get(&thread).copied().unwrap_or(0))
        });
        Ok(Counters {
            cpu,
            context_switches: switches.sum(),
            syncs: since(self.syncs, deployment.syncs()?),
            disk_bytes: since(self.disk_bytes, disk_written_bytes(deployment.directory())?),
            system_calls: self.system_calls.and_then(SystemCalls::end),
            allocations: since(self.allocations, allocations(deployment))
                .filter(|count| *count > METRICS_FACTOR_MIN * self.metrics_allocations)
                .map(|count| count - self.metrics_allocations),
        })
    }
}

fn since(before: Option<u64>, now: Option<u64>) -> Option<u64> {
    now?.checked_sub(before?)
}

/// Of each thread, voluntary or not. Those of threads that end meanwhile are lost.
fn context_switches(deployment: &Deployment) -> Result<HashMap<OsString, u64>> {
    let mut switches = HashMap::new();
    for process in deployment.processes() {
        for thread in fs::read_dir(format!("/proc/{process}/task")).context("list threads")? {
            let thread = thread?;
            let status = fs::read_to_string(thread.path().join("status")).unwrap_or_default();
            let names = ["voluntary_ctxt_switches:", "nonvoluntary_ctxt_switches:"];
            let count = names.iter().filter_map(|name| number_after(&status, name)).sum();
            switches.insert(thread.file_name(), count);
        }
    }
    Ok(switches)
}

#[expect(clippy::cast_possible_truncation, reason = "it is a whole number")]
fn allocations(deployment: &Deployment) -> Option<u64> {
    let of_member = |port| {
        let text = http1::try_send(port, "GET /metrics", "", "").ok()?.body;
        ALLOCATION_METRICS.iter().find_map(|name| metrics::value(&text, name))
    };
    deployment.metrics_ports().map(|port| Some(of_member(port)? as u64)).sum()
}
