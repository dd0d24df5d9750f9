//! `metastore snapshot restore STORE` and `metastore snapshot list STORE`: what scheduled backups contain.
//!
//! ```text
//! /backups  --revision 600      full ─▶ increment ─▶ increment, up to revision 600
//! /backups  --time 2026-…Z      the last backup at or before this time
//! s3://bucket/path              the newest state; the backups are copied beside the new data directory
//! ```

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail};
use config::{StoreTimeouts, chain};
use state::{ClusterId, Revision};
use storage::archive::{ArchivedState, BackupName, Moment, Plan, restorable};
use storage::encryption::MasterKeys;
use storage::restore::{Backup, BackupFormat, Progress};
use tokio::runtime::{Builder, Runtime};

use super::arguments::{Arguments, BadArguments};
use super::opened::{Copies, Opened};
use crate::archive::store::{BackupFolder, BackupStore};

/// A moment in a store of scheduled backups.
#[derive(Debug)]
pub(super) struct Archive {
    address: String,
    /// Necessary if the store has backups of several clusters.
    cluster: Option<ClusterId>,
    moment: Moment,
    timeouts: StoreTimeouts,
}

impl Archive {
    pub(super) fn new(address: &str, arguments: &Arguments) -> Result<Archive, BadArguments> {
        let moment = match (arguments.get("revision"), arguments.get("time")) {
            (None, None) => Moment::Newest,
            (Some(text), None) => match text.parse() {
                Ok(revision) if revision > 0 => Moment::Revision(Revision(revision)),
                _ => return Err(BadArguments(format!("--revision is a number, not {text:?}"))),
            },
            (None, Some(text)) => Moment::Time(time_ms(text)?),
            (Some(_), Some(_)) => {
                return Err(BadArguments("--revision and --time are both set".to_owned()));
            }
        };
        let (cluster, timeouts) = (cluster(arguments)?, timeouts(arguments)?);
        Ok(Archive { address: address.to_owned(), cluster, moment, timeouts })
    }

    /// Reads and checks everything that the moment needs.
    pub(super) fn open(
        &self,
        master: Option<&MasterKeys>,
        data_dir: &Path,
        report: &mut dyn FnMut(Progress),
    ) -> Result<Opened> {
        let runtime = runtime()?;
        let store = BackupStore::open(&self.address, self.timeouts)?;
        let folder = store.folder(runtime.block_on(self.find_cluster(&store))?);
        let backups = runtime.block_on(folder.list())?;
        let plan = Plan::new(&backups, self.moment)?;
        let mut names = plan.history.clone();
        names.push(plan.tables);
        names.sort();
        names.dedup();
        let sizes = names.iter().map(|name| runtime.block_on(folder.size_bytes(name)));
        let size_bytes = sizes.sum::<Result<u64>>()?;
        let copies = match folder.file(&plan.tables) {
            Some(_) => None,
            None => {
                let report = counter("copy", size_bytes, report);
                Some(runtime.block_on(copy(&folder, &names, data_dir, report))?)
            }
        };
        let path = |name: &BackupName| match &copies {
            Some(Copies(copies)) => copies.join(name.to_string()),
            None => folder.file(name).unwrap_or_default(),
        };
        let mut report = counter("check", size_bytes, report);
        let view = Arc::new(ArchivedState::open(&plan, &path, master, &mut report)?);
        let format = BackupFormat::MetaStore;
        let backup = Backup { format, view, etcd: None, size_bytes, stored_as: None };
        let as_of = (plan.revision == plan.tables.revision).then(|| time(plan.tables.time_ms));
        let newest = backups.iter().max().map(|name| name.revision);
        Ok(Opened { _copies: copies, as_of, newest, ..Opened::new(backup) })
    }

    async fn find_cluster(&self, store: &BackupStore) -> Result<ClusterId> {
        if let Some(cluster) = self.cluster {
            return Ok(cluster);
        }
        match &store.clusters().await?[..] {
            [cluster] => Ok(*cluster),
            [] => bail!("{} has no scheduled backups", self.address),
            several => {
                let ids: Vec<String> = several.iter().map(|id| format!("{:016x}", id.0)).collect();
                let ids = ids.join(", ");
                bail!(
                    "{} has backups of several clusters, choose with --from-cluster: {ids}",
                    self.address
                )
            }
        }
    }
}

/// The timeouts of S3, with the flags and the defaults of a member.
fn timeouts(arguments: &Arguments) -> Result<StoreTimeouts, BadArguments> {
    let loaded = arguments.config(&StoreTimeouts::FLAGS, &[]);
    let loaded = loaded.map_err(|error| BadArguments(chain(&error)))?;
    StoreTimeouts::read(&loaded.settings).map_err(|error| BadArguments(chain(&error)))
}

/// `metastore snapshot list`: what can be restored, cluster by cluster.
pub(super) fn list(arguments: &Arguments) -> Result<String> {
    let store = BackupStore::open(arguments.only_file("snapshot list")?, timeouts(arguments)?)?;
    let runtime = runtime()?;
    let clusters = match cluster(arguments)? {
        Some(cluster) => vec![cluster],
        None => runtime.block_on(store.clusters())?,
    };
    let mut text = String::new();
    for cluster in clusters {
        let backups = runtime.block_on(store.folder(cluster).list())?;
        let fulls = backups.iter().filter(|name| name.is_full()).count();
        let increments = backups.len() - fulls;
        writeln!(
            text,
            "cluster {:016x}: {fulls} full backups, {increments} increments",
            cluster.0
        )?;
        for range in restorable(&backups) {
            writeln!(text, "  revisions {range}")?;
        }
        let times = backups.iter().map(|name| name.time_ms);
        if let (Some(first), Some(last)) = (times.clone().min(), times.max()) {
            let format = |ms| humantime::format_rfc3339_seconds(time(ms));
            writeln!(text, "  from {} to {}", format(first), format(last))?;
        }
    }
    Ok(text)
}

fn runtime() -> Result<Runtime> {
    Builder::new_current_thread().enable_all().build().context("start the runtime")
}

async fn copy(
    folder: &BackupFolder,
    names: &[BackupName],
    data_dir: &Path,
    mut report: impl FnMut(u64),
) -> Result<Copies> {
    let mut target = data_dir.as_os_str().to_owned();
    target.push(".copied-backups");
    let target = PathBuf::from(target);
    // A restore that was killed leaves it.
    if target.exists() {
        let removed = std::fs::remove_dir_all(&target);
        removed.with_context(|| format!("remove {}", target.display()))?;
    }
    std::fs::create_dir(&target).with_context(|| format!("create {}", target.display()))?;
    let copies = Copies(target);
    for name in names {
        folder.download(name, &copies.0.join(name.to_string()), &mut report).await?;
    }
    Ok(copies)
}

/// Takes the bytes of each part, and reports their sum.
fn counter(
    step: &'static str,
    total_bytes: u64,
    report: &mut dyn FnMut(Progress),
) -> impl FnMut(u64) {
    let mut done_bytes = 0;
    move |bytes| {
        done_bytes += bytes;
        report(Progress { step, done_bytes, total_bytes });
    }
}

fn cluster(arguments: &Arguments) -> Result<Option<ClusterId>, BadArguments> {
    let Some(text) = arguments.get("from-cluster") else { return Ok(None) };
    let invalid = |_| BadArguments(format!("--from-cluster is a hexadecimal number, not {text:?}"));
    Ok(Some(ClusterId(u64::from_str_radix(text, 16).map_err(invalid)?)))
}

/// Milliseconds since 1970 of a time such as `2026-12-22T05:07:33Z`.
fn time_ms(text: &str) -> Result<u64, BadArguments> {
    let time = humantime::parse_rfc3339(text).ok().and_then(|time| {
        let since = time.duration_since(UNIX_EPOCH).ok()?;
        u64::try_from(since.as_millis()).ok()
    });
    time.ok_or_else(|| {
        BadArguments(format!("--time is a time such as 2026-12-22T05:07:33Z, not {text:?}"))
    })
}

fn time(ms: u64) -> SystemTime {
    // Only a name that somebody has invented contains a later one.
    UNIX_EPOCH.checked_add(Duration::from_millis(ms)).unwrap_or(UNIX_EPOCH)
}

#[test]
fn the_timeouts_of_a_store_can_be_set() {
    let seconds = |words: &[&str]| {
        let arguments = Arguments::parse(&[&["snapshot", "list"], words].concat())?;
        let StoreTimeouts { answer, retry } = timeouts(&arguments)?;
        Ok::<_, BadArguments>((answer.as_secs(), retry.as_secs()))
    };
    assert_eq!(seconds(&[]), Ok((60, 60)));
    assert_eq!(seconds(&["--backup-request-timeout=5s", "--backup-retry-timeout=0s"]), Ok((5, 0)));
    seconds(&["--backup-request-timeout=soon"]).expect_err("it is no duration");
}
