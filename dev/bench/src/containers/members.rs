//! The members of a cell as child processes, each in its own cgroup.
//!
//! The waits of `testkit` block the thread. The waits here do not, so a signal can end them.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Error, Result, bail, ensure};
use tempfile::TempDir;
use testkit::{Member, PATIENCE, READY, Setup};
use tokio::time::sleep;

use super::cell::{Cell, Container, Server};
use super::cgroup::{Cgroup, Parent};
use super::{Options, cores};
use crate::process::folder;

/// The kernel records no peak of anonymous memory, so it is sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

/// Where members keep their files; both default to a temporary folder.
#[derive(Clone, Copy)]
pub(super) struct Folders<'a> {
    pub(super) data: Option<&'a Path>,
    pub(super) logs: Option<&'a Path>,
}

/// Dropping it kills the members, and removes their cgroups and their data.
pub(super) struct Members {
    processes: Vec<Process>,
    peak_bytes: u64,
    _directory: TempDir,
}

struct Process {
    /// `None` while the member is stopped on purpose.
    child: Option<Child>,
    cgroup: Cgroup,
    member: Member,
    log: PathBuf,
}

impl Members {
    pub(super) fn spawn(cell: Cell, options: &Options, parent: &Parent) -> Result<Members> {
        let folders = Folders { data: options.dir.as_deref(), logs: options.logs.as_deref() };
        Members::spawn_with(setup(cell, options)?, &cell.name(), cell.container, folders, parent)
    }

    /// `setup` must [enter its cgroup](entering_cgroup).
    pub(super) fn spawn_with(
        setup: Setup,
        name: &str,
        container: Container,
        folders: Folders<'_>,
        parent: &Parent,
    ) -> Result<Members> {
        let directory = folder(folders.data)?;
        let logs = folders.logs.unwrap_or(directory.path());
        fs::create_dir_all(logs).with_context(|| format!("create {}", logs.display()))?;

        let mut processes = Vec::new();
        for member in setup.folder(directory.path()).build_cluster(container.members.into()) {
            let name = format!("{name}-m{}", processes.len());
            let cgroup = parent.create(&name, container.bytes())?;
            let log = logs.join(format!("{name}.log"));

            let mut process = Process { child: None, cgroup, member, log };
            process.start()?;
            processes.push(process);
        }
        Ok(Members { processes, peak_bytes: 0, _directory: directory })
    }

    pub(super) fn kill(&mut self, index: usize) {
        self.processes[index].kill();
    }

    /// Starts a member that was killed. Its log begins anew.
    pub(super) fn start(&mut self, index: usize) -> Result<()> {
        self.processes[index].start()
    }

    pub(super) fn set_limit(&self, limit_bytes: usize) -> Result<()> {
        self.processes.iter().try_for_each(|process| process.cgroup.set_limit(limit_bytes))
    }

    /// The most anonymous memory that one member has now.
    pub(super) fn used_bytes(&self) -> Result<u64> {
        let used = self.processes.iter().map(|process| process.cgroup.anonymous_bytes());
        Ok(used.collect::<Result<Vec<u64>>>()?.into_iter().max().unwrap_or(0))
    }

    pub(super) async fn wait_until_ready(&mut self) -> Result<()> {
        self.wait_until_ready_within(PATIENCE).await
    }

    pub(super) async fn wait_until_ready_within(&mut self, patience: Duration) -> Result<()> {
        let started = Instant::now();
        while !self.processes.iter().all(|process| process.log().contains(READY)) {
            self.sample()?;
            ensure!(started.elapsed() < patience, "a member is not ready after {patience:?}");
            sleep(SAMPLE_INTERVAL).await;
        }
        Ok(())
    }

    /// Samples the memory until a member ends.
    pub(super) async fn monitor(&mut self) -> Error {
        loop {
            if let Err(error) = self.sample() {
                return error;
            }
            sleep(SAMPLE_INTERVAL).await;
        }
    }

    pub(super) fn sample(&mut self) -> Result<()> {
        for (index, process) in self.processes.iter_mut().enumerate() {
            self.peak_bytes = self.peak_bytes.max(process.cgroup.anonymous_bytes()?);
            if let Some(status) = process.end()? {
                ensure!(process.cgroup.oom_kills()? == 0, "m{index} was killed: out of memory");
                let log = process.log();
                bail!("m{index} ended with {status}: {}", log.lines().last().unwrap_or_default());
            }
        }
        Ok(())
    }

    /// The number of members that the kernel has killed, or that have ended for another reason.
    pub(super) fn kills(&mut self) -> Result<usize> {
        let mut kills = 0;
        for process in &mut self.processes {
            kills += usize::from(process.cgroup.oom_kills()? > 0 || process.end()?.is_some());
        }
        Ok(kills)
    }

    /// The most anonymous memory that one member has had.
    pub(super) fn peak_bytes(&self) -> u64 {
        self.peak_bytes
    }

    /// The same since the last call.
    pub(super) fn take_peak_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.peak_bytes)
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.processes.iter().map(|process| process.member.client).collect()
    }
}

fn setup(cell: Cell, options: &Options) -> Result<Setup> {
    let etcd = options.etcd.as_ref().filter(|_| cell.server == Server::Etcd);
    let binary = etcd.unwrap_or(&options.server);
    let binary = binary.canonicalize().with_context(|| format!("find {}", binary.display()))?;

    let cores = cell.container.cores;
    let setup = Setup::of(binary);
    let setup = match cell.server {
        Server::Etcd => setup.envs([("GOMAXPROCS", cores.to_string())]),
        Server::Default => setup,
        Server::Memory => setup.flags(["--engine=memory"]),
        Server::Rocksdb => setup.flags(["--engine=rocksdb"]),
    };

    let prefix = if etcd.is_some() { String::new() } else { cores::command_prefix(cores)? };
    Ok(entering_cgroup(setup, &prefix))
}

/// The member enters the cgroup in `$CGROUP_PROCS`. The program in `prefix` does not, so the memory
/// of `strace` does not count.
pub(super) fn entering_cgroup(setup: Setup, prefix: &str) -> Setup {
    let enter = r#"echo $$ >"$CGROUP_PROCS" && exec "$0" "$@""#;
    setup.after_shell_line(&format!(r#"exec {prefix} sh -c '{enter}' "$0" "$@""#))
}

impl Process {
    fn start(&mut self) -> Result<()> {
        let log = &self.log;
        let file = File::create(log).with_context(|| format!("create {}", log.display()))?;

        let mut command = self.member.command();
        command.env("CGROUP_PROCS", self.cgroup.processes_file());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(file);
        self.child = Some(command.spawn().context("start a member")?);
        Ok(())
    }

    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Errors mean that the process has ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// How it has ended by itself, if it has.
    fn end(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.as_mut().map(Child::try_wait).transpose()?.flatten())
    }

    fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
