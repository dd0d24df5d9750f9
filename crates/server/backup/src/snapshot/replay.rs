//! Applies the log of an etcd member to its database, as etcd itself does on its next start.
//!
//! ```text
//! EtcdDatabase ─▶ LayeredEngine ◀─ State ◀─ EtcdReplay ◀─ LogEntry, LogEntry, …
//! ```
//!
//! The state machine of MetaStore gives each change the same revision as etcd. A request that etcd has refused, for example
//! because a lease did not exist, is refused again.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use state::alarms::Quota;
use state::engine::EngineView;
use state::etcd_replay::{EtcdReplay, EtcdVersion};
use state::{LogIndex, State};
use storage::etcd::{LogEntry, source_version, with_source_version};
use storage::restore::{Backup, LayeredEngine, Progress};

use super::log_request;

/// Entries of etcd's log that an import applies before it forgets their events.
const REPLAY_ENTRIES_PER_TURN: usize = 1000;

/// The database with the changes of a log.
pub(crate) struct Replayed {
    pub(crate) view: Arc<dyn EngineView>,
    pub(crate) requests: usize,
    pub(crate) last_entry: u64,
    /// The revision before each request, by the index of its entry.
    pub(crate) revisions: BTreeMap<u64, i64>,
    /// About requests that etcd may have rejected.
    pub(crate) warning: Option<String>,
}

/// Gives the database the last version that these entries set. The etcd of that version has applied all of them.
pub(crate) fn with_logged_version(mut backup: Backup, entries: &[LogEntry]) -> Result<Backup> {
    if let Some(version) = entries.iter().rev().find_map(log_request::cluster_version) {
        backup.view = with_source_version(backup.view, version)?;
    }
    Ok(backup)
}

/// Applies these entries; `None` if none of them changes data.
///
/// # Errors
/// An entry cannot be read, or this release does not know its request.
pub(crate) fn replay(
    database: Arc<dyn EngineView>,
    entries: &[LogEntry],
    lease_ttl_min_s: i64,
    report: &mut dyn FnMut(Progress),
) -> Result<Option<Replayed>> {
    let version = source_version(&*database)?;
    let (mut requests, mut sizes) = (Vec::new(), Vec::new());
    for entry in entries {
        let read = log_request::read(entry, version, lease_ttl_min_s);
        let read = read.with_context(|| format!("read entry {} of etcd's log", entry.index))?;
        if let Some(request) = read {
            requests.push(request);
            sizes.push(entry.request.len() as u64);
        }
    }
    let Some(last) = requests.last() else { return Ok(None) };
    let mut state = State::open(Box::new(LayeredEngine::new(database)?), Quota(None))?;
    let (mut etcd, mut revisions) = (EtcdReplay::new(version), BTreeMap::new());
    let (mut done_bytes, total_bytes) = (0, sizes.iter().sum());
    for (at, request) in requests.iter().enumerate() {
        let (index, later) = (request.entry.index.0, &requests[at + 1..]);
        revisions.insert(index, state.revision().0);
        let applied = etcd.apply(&mut state, request, later);
        applied.with_context(|| format!("apply entry {index} of etcd's log"))?;
        done_bytes += sizes[at];
        if later.len().is_multiple_of(REPLAY_ENTRIES_PER_TURN) {
            state.publish();
            report(Progress { step: "apply the log", done_bytes, total_bytes });
        }
    }
    Ok(Some(Replayed {
        view: state.reader().engine_view(),
        requests: requests.len(),
        last_entry: last.entry.index.0,
        revisions,
        warning: warning(version, &etcd.uncertain),
    }))
}

fn warning(version: EtcdVersion, uncertain: &[LogIndex]) -> Option<String> {
    let (count, first) = (uncertain.len(), uncertain.first()?.0);
    Some(format!(
        "some patch releases of etcd {version} reject {count} of the requests in its log, first in entry {first}: they are applied, \
         because they may have been acknowledged. To let etcd decide, start it on its own files, write a key, and stop it cleanly"
    ))
}
