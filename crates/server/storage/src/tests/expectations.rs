//! What a member must still contain after a crash.
//!
//! While the member runs, the test records which entries were acknowledged, which entries the
//! engine reported as durable, and what the state and the engine contained after each entry.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::ControlFlow;

use state::engine::memory::MemoryEngine;
use state::engine::{ContentSize, Engine, EngineView, SectionSize};
use state::mvcc::hash::{HashKv, hash_kv};
use state::schema::Table;
use state::{LogIndex, Revision, State, Version};

/// A summary of a state.
#[derive(Clone, Debug, PartialEq, Eq)]
struct StateSummary {
    revision: Revision,
    hash: HashKv,
    leases: usize,
}

/// What must survive.
#[derive(Clone, Copy, Debug, Default)]
struct Durable {
    /// The newest entry that a client got an answer for.
    acknowledged: LogIndex,
    /// The newest entry that the engine reported as durable.
    saved: LogIndex,
}

/// The same from a certain call on.
#[derive(Clone, Copy, Debug)]
struct DurableSince {
    /// The number of calls that had been made to the disk.
    calls: usize,
    durable: Durable,
}

/// What an engine contained when a member opened it.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenedEngine {
    pub(super) applied: LogIndex,
    pub(super) digest: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Expectations {
    /// Before the first recorded call.
    base: Durable,
    since: Vec<DurableSince>,
    states: BTreeMap<LogIndex, StateSummary>,
    /// The digests that the engine may have with this entry as its last one. There are several if
    /// old history was removed before the next entry.
    digests: BTreeMap<LogIndex, Vec<u64>>,
}

impl Expectations {
    /// What must survive a crash after this many calls.
    pub(super) fn after(&self, calls: usize) -> Expectations {
        let count = self.since.partition_point(|since| since.calls <= calls);
        let last = count.checked_sub(1).map(|last| self.since[last].durable);
        let base = last.unwrap_or(self.base);
        let (states, digests) = (self.states.clone(), self.digests.clone());
        Expectations { base, since: Vec::new(), states, digests }
    }

    pub(super) fn acknowledged(&self) -> LogIndex {
        self.durable().acknowledged
    }

    /// Checks a member that was opened after a crash. `last_index` was the last entry in its engine
    /// or its log, and `engine` what its engine contained.
    pub(super) fn check(
        &self,
        last_index: LogIndex,
        engine: OpenedEngine,
        state: &State,
    ) -> Result<(), String> {
        let Durable { acknowledged, saved } = self.durable();
        if last_index < acknowledged {
            return Err(format!(
                "the member ends at {last_index}, and acknowledged {acknowledged}"
            ));
        }
        let OpenedEngine { applied, digest } = engine;
        if applied < saved {
            return Err(format!("the engine ends at {applied}, and reported {saved} as durable"));
        }
        let is_empty = applied == LogIndex(0) && digest == empty_digest()?;
        let known = self.digests.get(&applied);
        if !is_empty && !known.is_some_and(|digests| digests.contains(&digest)) {
            return Err(format!("the engine at {applied} has contents that it never had there"));
        }
        // The first entry of a leader follows, but it changes nothing.
        let (now, before) = (summary(state)?, self.states.get(&last_index));
        if before.is_some_and(|before| *before != now) {
            return Err(format!("the state at {last_index} was {before:?} and is {now:?}"));
        }
        Ok(())
    }

    /// Records the state after an entry.
    pub(super) fn record_entry(&mut self, state: &State) -> Result<(), String> {
        let index = state.applied();
        self.states.insert(index, summary(state)?);
        self.digests.insert(index, Vec::new());
        self.record_engine(state)
    }

    /// Records the contents of the engine after the removal of history, which happens between two
    /// entries.
    pub(super) fn record_engine(&mut self, state: &State) -> Result<(), String> {
        let digest = digest(&*state.reader().engine_view())?;
        self.digests.entry(state.applied()).or_default().push(digest);
        Ok(())
    }

    /// Records that an entry was acknowledged, after this many calls.
    pub(super) fn record_acknowledged(&mut self, calls: usize, index: LogIndex) {
        let durable = self.durable();
        let acknowledged = durable.acknowledged.max(index);
        self.since.push(DurableSince { calls, durable: Durable { acknowledged, ..durable } });
    }

    /// Records that the engine reported an entry as durable, after this many calls.
    pub(super) fn record_saved(&mut self, calls: usize, index: LogIndex) {
        let durable = self.durable();
        let saved = durable.saved.max(index);
        self.since.push(DurableSince { calls, durable: Durable { saved, ..durable } });
    }

    fn durable(&self) -> Durable {
        self.since.last().map_or(self.base, |since| since.durable)
    }
}

fn summary(state: &State) -> Result<StateSummary, String> {
    let hash = hash_kv(state.reader(), 0).map_err(|error| error.to_string())?;
    Ok(StateSummary { revision: state.revision(), hash, leases: state.leases().len() })
}

/// A hash of everything in an engine. Fails if scans, look-ups and counts disagree.
pub(super) fn digest(view: &dyn EngineView) -> Result<u64, String> {
    let (mut hasher, mut counted) = (DefaultHasher::new(), ContentSize::default());
    let mut difference = None;
    let (first, last) = (Version::default(), Version { main: Revision::MAX, sub: u32::MAX });
    let scanned = view.scan_history(first, last, &mut |record| {
        let version = record.version();
        (version.main.0, version.sub, record.is_put(), record.bytes()).hash(&mut hasher);
        counted.history.add(record.wire_bytes());
        match view.record(version) {
            Ok(Some(found)) if found.bytes() == record.bytes() => ControlFlow::Continue(()),
            found => {
                difference = Some(format!("a scan finds {version:?}, a look-up returns {found:?}"));
                ControlFlow::Break(())
            }
        }
    });
    scanned.map_err(|error| format!("{error:?}"))?;
    for table in Table::ALL {
        let size: &mut SectionSize = &mut counted.tables[table.position()];
        let scanned = view.scan(table, b"", &mut |key, value| {
            (table.position(), key, value).hash(&mut hasher);
            size.add((key.len() + value.len()) as u64);
            ControlFlow::Continue(())
        });
        scanned.map_err(|error| format!("{error:?}"))?;
    }
    let size = view.content_size();
    if size != counted {
        difference = Some(format!("the engine reports {size:?}, scans count {counted:?}"));
    }
    difference.map_or(Ok(hasher.finish()), Err)
}

fn empty_digest() -> Result<u64, String> {
    digest(&*MemoryEngine::new().view())
}
