//! The first data of the new member: a snapshot of the source.
//!
//! ```text
//! source ─▶ DIR.migrate-snapshot ─▶ metastore snapshot restore --follow ─▶ DIR ─▶ the operator starts a member
//! ```
//!
//! The program of the new member creates the directory. The member is not started here: it must outlive the command.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::snapshot;
use metastore_client::{Client, Config};
use tokio::time::{Duration, sleep};

use super::newest_revision;
use super::report::Report;

/// The time between two attempts to reach the new member.
const CONNECT_PAUSE: Duration = Duration::from_millis(200);

#[derive(Args, Debug)]
pub(super) struct Seed {
    /// Create the data directory of the new member from a snapshot of the source, unless it has data, and wait for the member.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The new member is etcd: `etcdutl` creates its directory.
    #[arg(long, requires = "data_dir")]
    to_etcd: bool,
    /// Flags for `snapshot restore`, such as --name and --engine.
    #[arg(last = true, value_name = "RESTORE_FLAGS", requires = "data_dir")]
    restore_flags: Vec<OsString>,
}

impl Seed {
    /// The directory, if it must still be created.
    pub(super) fn missing_dir(&self) -> Option<&Path> {
        // A restore creates this path last, so it marks a complete directory.
        let last: &[&str] =
            if self.to_etcd { &["member/wal"] } else { &["member/snap/db/MANIFEST", "MANIFEST"] };
        self.data_dir
            .as_deref()
            .filter(|data_dir| !last.iter().any(|at| data_dir.join(at).exists()))
    }

    /// Where later snapshots are saved: on the disk that has room for the data, if that is known.
    pub(super) fn snapshot_dir(&self) -> Result<PathBuf, Failure> {
        let file = self.data_dir.as_deref().map(snapshot_path).transpose()?;
        Ok(file.as_deref().and_then(Path::parent).map_or_else(std::env::temp_dir, Path::to_owned))
    }

    /// Creates the directory if it is missing, and connects to the new member when it runs.
    pub(super) async fn start(
        &self,
        context: &Context,
        config: Config,
        source: &Cluster,
        to: &[String],
        report: Report,
    ) -> Result<Client, Failure> {
        let Some(data_dir) = &self.data_dir else {
            return Ok(context.open(config).await?.client);
        };
        let file = snapshot_path(data_dir)?;
        let restored = match self.missing_dir() {
            Some(_) => self.create(source, &file, data_dir, report).await,
            None => Ok(()),
        };
        // It contains all secrets of the cluster. A run that was killed may have left it, too.
        let removed = if file.exists() { tokio::fs::remove_file(&file).await } else { Ok(()) };
        restored?;
        removed.map_err(|error| Failure::io(&format!("remove {}", file.display()), &error))?;
        wait_for_member(context, &config, to, data_dir, report).await
    }

    async fn create(
        &self,
        source: &Cluster,
        file: &Path,
        data_dir: &Path,
        report: Report,
    ) -> Result<(), Failure> {
        if let Some(parent) = file.parent() {
            let created = tokio::fs::create_dir_all(parent).await;
            created
                .map_err(|error| Failure::io(&format!("create {}", parent.display()), &error))?;
        }
        snapshot::save(source, file).await?;
        let source_id = super::ends::cluster_id(&source.client).await?;
        self.restore(file, data_dir, source_id, report).await?;
        if self.missing_dir().is_some() {
            let message = format!("{} is no data directory of etcd", data_dir.display());
            let advice =
                "Remove it, and put etcd's own etcdutl into PATH, not a link to MetaStore.";
            return Err(Failure::error(message).advise(advice));
        }
        Ok(())
    }

    async fn restore(
        &self,
        file: &Path,
        data_dir: &Path,
        source_id: u64,
        report: Report,
    ) -> Result<(), Failure> {
        let program = if self.to_etcd { etcd_tool() } else { metastore() };
        let mut command = Command::new(&program);
        command.args(["snapshot", "restore"]).arg(file).arg("--data-dir").arg(data_dir);

        // With the default token, etcd would return with its old id and a lower term, which Patroni
        // rejects. A token among the operator's flags comes later, and counts.
        let token = format!("--initial-cluster-token=after-{source_id:x}");
        command.arg(if self.to_etcd { &token } else { "--follow" }).args(&self.restore_flags);

        let program = program.display();
        command.stdout(report.child_output());
        let status = ctl_core::program::run(&mut command).await.map_err(|error| {
            let advice = format!(
                "Run the command on the machine of the new member, with {program} in PATH."
            );
            Failure::io(&format!("run {program}"), &error).advise(advice)
        })?;
        match status.success() {
            true => Ok(()),
            false => Err(Failure::error(format!("{program} has not restored the snapshot"))),
        }
    }
}

/// etcd 3.4 has no `etcdutl`, and restores with `etcdctl`.
fn etcd_tool() -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let has = |name: &str| std::env::split_paths(&path).any(|folder| folder.join(name).exists());
    PathBuf::from(if !has("etcdutl") && has("etcdctl") { "etcdctl" } else { "etcdutl" })
}

/// The snapshot is saved beside the directory, whose disk has room for the data. The directory itself must be empty.
fn snapshot_path(data_dir: &Path) -> Result<PathBuf, Failure> {
    let whole = std::path::absolute(data_dir);
    let whole = whole.map_err(|error| Failure::io("find --data-dir", &error))?;
    // Without a slash at its end.
    let mut path = whole.components().as_path().as_os_str().to_owned();
    path.push(".migrate-snapshot");
    Ok(path.into())
}

/// The server in the folder of this program, or else that in `PATH`.
fn metastore() -> PathBuf {
    let beside = std::env::current_exe().map(|program| program.with_file_name("metastore"));
    beside.ok().filter(|server| server.is_file()).unwrap_or_else(|| "metastore".into())
}

async fn wait_for_member(
    context: &Context,
    config: &Config,
    to: &[String],
    data_dir: &Path,
    report: Report,
) -> Result<Client, Failure> {
    let (endpoints, data_dir) = (to.join(","), data_dir.display());
    report.note(format_args!("waiting for a member with --data-dir {data_dir} at {endpoints}"))?;
    let mut reported = None;
    loop {
        let answered = async {
            let client = context.open(config.clone()).await?.client;
            newest_revision(&client).await.map(|_| client)
        };
        let failure = match answered.await {
            Err(failure) if failure.is_temporary() => failure,
            result => return result,
        };
        // A wrong certificate, for example, would otherwise look like a member that does not run.
        if let Some(cause) = failure.cause().filter(|cause| reported.as_deref() != Some(*cause)) {
            report.note(format_args!("no answer yet: {cause}"))?;
            reported = Some(cause.to_owned());
        }
        sleep(CONNECT_PAUSE).await;
    }
}

#[test]
fn the_snapshot_is_beside_the_directory() {
    for data_dir in ["/data/new", "/data/new/", "/data/new/."] {
        let path = snapshot_path(Path::new(data_dir)).expect("a path");
        assert_eq!(path, Path::new("/data/new.migrate-snapshot"));
    }
}
