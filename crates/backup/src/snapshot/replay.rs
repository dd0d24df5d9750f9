//! Applies the log of an etcd member to its database, as etcd itself does on its next start.
//!
//! ```text
//! EtcdDatabase ─▶ LayeredEngine ◀─ State ◀─ commands ◀─ LogEntry, LogEntry, …
//! ```
//!
//! The state machine of MetaStore gives each change the same revision as etcd. A request that etcd has refused, for example
//! because a lease did not exist, is refused again.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use prost::Message as _;
use state::alarms::Quota;
use state::apply::{CommittedEntry, Payload};
use state::command::{begin_batch, push_command};
use state::engine::EngineView;
use state::{ClusterTime, LogIndex, State, Term};
use storage::etcd::LogEntry;
use storage::restore::{LayeredEngine, Progress};

use super::log_request::command;

/// Entries of etcd's log that an import applies before it forgets their events.
const REPLAY_ENTRIES_PER_TURN: usize = 1000;

/// The database with the changes of a log.
pub(crate) struct Replayed {
    pub(crate) view: Arc<dyn EngineView>,
    pub(crate) requests: usize,
    pub(crate) last_entry: u64,
}

/// Applies these entries; `None` if none of them changes data.
///
/// # Errors
/// An entry cannot be read, or this release does not know its request.
pub(crate) fn replay(
    database: Arc<dyn EngineView>,
    entries: &[LogEntry],
    report: &mut dyn FnMut(Progress),
) -> Result<Option<Replayed>> {
    let mut commands = Vec::new();
    for entry in entries {
        let read = command(&entry.request);
        let read = read.with_context(|| format!("read entry {} of etcd's log", entry.index))?;
        commands.extend(read.map(|command| (entry, command)));
    }
    let Some((last, _)) = commands.last() else { return Ok(None) };
    let (last_entry, requests) = (last.index, commands.len());
    let mut state = State::open(Box::new(LayeredEngine::new(database)?), Quota(None))?;
    let total_bytes = commands.iter().map(|(entry, _)| entry.request.len() as u64).sum();
    let mut done_bytes = 0;
    for turn in commands.chunks(REPLAY_ENTRIES_PER_TURN) {
        for (entry, command) in turn {
            // All leases begin anew, so time does not matter.
            let mut batch = begin_batch(ClusterTime(0));
            push_command(&mut batch, &command.encode_to_vec());
            // Entries that change no data are left out, and the state takes no gap.
            let (index, term) = (LogIndex(state.applied().0 + 1), Term(entry.term));
            let payload = Payload::Batch(batch.freeze());
            let applied = state.apply_entry(CommittedEntry { index, term, payload });
            applied.with_context(|| format!("apply entry {} of etcd's log", entry.index))?;
            done_bytes += entry.request.len() as u64;
        }
        state.publish();
        report(Progress { step: "apply the log", done_bytes, total_bytes });
    }
    Ok(Some(Replayed { view: state.reader().engine_view(), requests, last_entry }))
}
