//! Reads the files of an etcd member that does not run, as etcd itself does at its next startup.
//!
//! ```text
//! member/snap/db, or a newer one from the leader ─▶ the entries of its log after it ─▶ data and members
//! ```
//!
//! All entries are applied, also those after the commit index: etcd does not sync that, so they may have been acknowledged. That is
//! right for the newest log of a majority. For any other log, [`EtcdMember::warning`] says what is at stake.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail};
use config::Config;
use state::LogIndex;
use state::checkpoint::CheckpointHeader;
use storage::etcd::{EtcdDatabase, EtcdDir, EtcdLog, EtcdMembers, LogError};
use storage::restore::{Backup, Digest, Progress};
use takeover_plan::{Stage, Status};

use super::opened::Opened;
use super::replay::{replay, with_logged_version};

/// How often the log of a running etcd is read before it counts as damaged.
const LIVE_LOG_ATTEMPTS: usize = 10;

/// What the files say about the member and its cluster.
#[derive(Clone, Debug)]
pub(crate) struct EtcdMember {
    pub(crate) status: Status,
    /// With those that were removed.
    pub(crate) members: EtcdMembers,
    /// The last entry in the database or the log.
    pub(crate) index: LogIndex,
    /// The last entry that is known to be committed.
    pub(crate) commit: LogIndex,
    /// The revision at the commit index. Above it, the data of sound members may differ.
    pub(crate) committed_revision: i64,
    /// Requests in the log after its commit index.
    uncommitted_count: usize,
}

/// The settings of etcd that decide what an entry of its log does.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EtcdSettings {
    learners_max: usize,
    /// Follows from the election timeout. The log has the TTL that the client asked for.
    lease_ttl_min_s: i64,
}

impl EtcdSettings {
    /// For an import: learners make no difference to the data, and the TTL is that of the default timeout.
    pub(crate) const UNKNOWN: EtcdSettings =
        EtcdSettings { learners_max: usize::MAX, lease_ttl_min_s: 2 };

    pub(crate) fn of(config: &Config) -> EtcdSettings {
        let lease_ttl_min_s = config.raft.lease_ttl_min_s();
        EtcdSettings { learners_max: config.max_learners, lease_ttl_min_s }
    }
}

/// Reads all data. The caller holds the lock.
pub(crate) fn open(
    etcd: EtcdDir<'_>,
    settings: EtcdSettings,
    report: &mut dyn FnMut(Progress),
) -> Result<(Opened, EtcdMember)> {
    let (mut backup, mut database) = open_database(&etcd.database(), report)?;
    let mut log = EtcdLog::read(database.applied_index(), &etcd.log())?;
    if log.snapshot.index.0 > database.applied_index() {
        let received = etcd.received_database(log.snapshot.index.0);
        // Otherwise the database is merely behind, and the log may still have the entries.
        if received.exists() {
            (backup, database) = open_database(&received, report)?;
        }
    }
    let applied = database.applied_index();
    log.entries.retain(|entry| entry.index > applied);
    log.check_after(applied)?;
    let index = log.entries.last().map_or(applied, |entry| entry.index);
    if index < log.snapshot.index.0 {
        bail!(LogError::Gap { applied: index, first: log.snapshot.index.0.saturating_add(1) });
    }
    continue_with_log(etcd, backup, log, settings, report)
}

/// Reads the database of an etcd that runs, without the entries after it.
pub(crate) fn open_live(etcd: EtcdDir<'_>, settings: EtcdSettings) -> Result<(Opened, EtcdMember)> {
    let backup = Backup::open_live(&etcd.database())?;
    let read = || EtcdLog::read(u64::MAX, &etcd.log());
    // A record that is written at this moment looks damaged.
    let log = (1..LIVE_LOG_ATTEMPTS).fold(read(), |log, _| log.or_else(|_| read()))?;
    continue_with_log(etcd, backup, log, settings, &mut |_| {})
}

/// `log` has only the entries after the database.
fn continue_with_log(
    etcd: EtcdDir<'_>,
    backup: Backup,
    log: EtcdLog,
    settings: EtcdSettings,
    report: &mut dyn FnMut(Progress),
) -> Result<(Opened, EtcdMember)> {
    let database = backup.etcd.clone().expect("the callers have opened a database of etcd");
    let index = log.entries.last().map_or(database.applied_index(), |entry| entry.index);
    let members = EtcdMembers::read(&database, &log, etcd, settings.learners_max);
    let members = members.context("read the members of etcd")?;
    let backup = with_logged_version(backup, &log.entries)?;
    let replayed =
        replay(Arc::clone(&backup.view), &log.entries, settings.lease_ttl_min_s, report)?;
    let uncommitted = log.entries.iter().filter(|entry| entry.index > log.commit);
    let view = replayed.as_ref().map_or(&backup.view, |replayed| &replayed.view);
    let newest = CheckpointHeader::of(&**view, log.cluster)?.revision.0;
    let mut revisions = replayed.iter().flat_map(|replayed| &replayed.revisions);
    let first_uncommitted = revisions.find(|(index, _)| **index > log.commit);
    let member = EtcdMember {
        commit: LogIndex(log.commit.max(database.applied_index())),
        committed_revision: first_uncommitted.map_or(newest, |(_, before)| *before),
        status: Status {
            cluster: log.cluster,
            member: log.member,
            members: members.rows.iter().filter(|row| !row.is_removed).cloned().collect(),
            is_settled: members.is_settled,
            last: log.last,
            term: log.term.max(log.last.term),
            stage: Stage::Waiting,
            rehearsal: None,
        },
        members,
        index: LogIndex(index.max(log.last.index.0)),
        uncommitted_count: uncommitted.filter(|entry| !entry.request.is_empty()).count(),
    };
    let uncertain = replayed.as_ref().and_then(|replayed| replayed.warning.clone());
    let mut opened = Opened { replayed, warning: member.warning(), ..Opened::new(backup) };
    if let Some(uncertain) = uncertain {
        // A member has a log, and a command prints the warnings.
        tracing::warn!("{uncertain}");
        opened.warn(&uncertain);
    }
    Ok((opened, member))
}

fn open_database(
    file: &Path,
    report: &mut dyn FnMut(Progress),
) -> Result<(Backup, Arc<EtcdDatabase>)> {
    let backup = Backup::open_with(file, Digest::Ignored, None, report)?;
    let database = backup.etcd.clone().with_context(|| {
        format!("{} is a backup of MetaStore: use `metastore snapshot restore`", file.display())
    })?;
    Ok((backup, database))
}

/// Adds what to do if a copy cannot be made because of the log.
pub(crate) fn with_advice(error: anyhow::Error) -> anyhow::Error {
    let advice = match error.downcast_ref() {
        None => return error,
        Some(LogError::Io { .. } | LogError::NoFiles { .. }) => {
            "if etcd had --wal-dir, use `metastore import --from-data-dir` and give that folder as --from-wal-dir"
        }
        Some(_) => "import a snapshot of `metastorectl snapshot save`, or another member",
    };
    anyhow!("{error:#}: {advice}")
}

impl EtcdMember {
    /// For whoever uses this log without comparing it with the others. A sole voter commits all of its log.
    fn warning(&self) -> Option<String> {
        let (voters, last) = (self.status.voters().count(), self.status.last);
        let uncommitted = match self.uncommitted_count {
            0 => String::new(),
            count => format!(
                ", with {count} requests that may be uncommitted: they are applied, although a later leader may have dropped them"
            ),
        };
        (voters > 1).then(|| {
            format!(
                "this is one of {voters} voting members. Its log ends at term {}, index {}{uncommitted}. Only the log with the highest \
                 term, and then the highest index, of a majority has every acknowledged write",
                last.term.0, last.index.0
            )
        })
    }
}
