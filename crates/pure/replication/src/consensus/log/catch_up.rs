//! Sends followers that are behind old entries from the log on disk, or a snapshot.
//!
//! ```text
//! raft ─▶ Fetch ──────────▶ disk ─────▶ Fetched ─────────▶ the entries
//!      └▶ SnapshotWanted ─▶ applier ──▶ SnapshotReady ───▶ SendSnapshot ─▶ transport ─▶ SnapshotSent
//! ```
//!
//! [`retention`](super::retention) decides how old the entries in the log are.

use raft::SnapshotStatus;
use state::mutants::{self, Mutant};
use state::{LogIndex, MemberId};

use crate::messages::{ConsensusOutput, EntryId, Fatal};
use crate::wal::{self, LogRange};

use crate::consensus::raft_adapter::raft_storage::OutgoingSnapshot;
use crate::consensus::raft_adapter::wire;
use crate::consensus::{Consensus, Emit};

/// Bytes of old entries read from disk at once for a member that is behind: several messages, because one read is answered
/// before the next begins.
const FETCH_BYTES_MAX: u64 = 4 << 20;
/// The same for a leader that is short of memory: one message.
const FETCH_BYTES_MIN: u64 = 1 << 20;

/// The longest log that a member without entries applies from its beginning. A snapshot has no more data than the whole log, and
/// is installed faster.
const WHOLE_LOG_BYTES_MAX: u64 = 16 << 20;

impl Consensus {
    /// Passes on what raft wants to read from disk, and whether it needs a snapshot.
    pub(in crate::consensus) fn request_old_entries(&mut self, emit: Emit<'_>) {
        let storage = self.raw.mut_store();
        if storage.take_snapshot_wanted() && self.snapshot_transfers.ask() {
            emit(ConsensusOutput::SnapshotWanted);
        }
        for wanted in self.raw.mut_store().take_wanted() {
            if wanted.low == 1 && self.whole_log_bytes() > WHOLE_LOG_BYTES_MAX {
                // As if the first entry were gone.
                self.fetched(wanted.low, Vec::new());
                continue;
            }
            if !self.flow.begin_fetch(&self.raw.raft, wanted.low) {
                self.send_no_entries(wanted.low);
                continue;
            }
            emit(ConsensusOutput::Fetch(LogRange {
                low: wanted.low,
                high: wanted.high,
                bytes_max: (self.config.backlog_bytes_max / 4)
                    .clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX),
                segments: self.writer.segments_from(wanted.low),
                terms: self.raw.raft.store().terms().clone(),
            }));
        }
    }

    /// Lets raft go on as if the log ended before `low`.
    fn send_no_entries(&mut self, low: u64) {
        if let Some(context) = self.raw.mut_store().begin_fetched(low, Vec::new()) {
            self.raw.on_entries_fetched(context);
        }
        self.raw.mut_store().end_fetched();
    }

    /// An estimate: segments are large, and entries are counted only since the startup.
    fn whole_log_bytes(&self) -> u64 {
        self.log_bytes_after(LogIndex(0)).max(self.raw.raft.store().appended_bytes())
    }

    /// The disk has read entries that a follower needs.
    pub(in crate::consensus) fn fetched(&mut self, low: u64, entries: Vec<wal::Entry>) {
        let is_empty = entries.is_empty();
        let entries = (low..).zip(entries).map(|(index, entry)| wire::from_log(index, entry));
        let context = self.raw.mut_store().begin_fetched(low, entries.collect());
        if is_empty {
            // They have gone meanwhile, or are damaged. The next heartbeat asks for a snapshot.
            self.raw.mut_store().remove_from_disk(low);
        }
        if let Some(context) = context.filter(|_| !is_empty) {
            self.raw.on_entries_fetched(context);
        }
        self.raw.mut_store().end_fetched();
    }

    pub(in crate::consensus) fn snapshot_ready(
        &mut self,
        entry: EntryId,
        conf_state: &[u8],
    ) -> Result<(), Fatal> {
        self.snapshot_transfers.prepared();
        let mut members = wire::decode_conf_state(conf_state).map_err(|error| {
            Fatal::Consensus(format!("decode the membership at {}: {error}", entry.index))
        })?;
        if mutants::is(Mutant::SnapshotWithoutLearners) {
            members.learners.clear();
        }
        let storage = self.raw.mut_store();
        let time = storage.time_at(entry.index.0);
        storage.set_outgoing_snapshot(Some(OutgoingSnapshot { entry, members, time }));
        Ok(())
    }

    pub(in crate::consensus) fn snapshot_sent(
        &mut self,
        to: MemberId,
        is_complete: bool,
        emit: Emit<'_>,
    ) {
        let status = if is_complete { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        if is_complete || !mutants::is(Mutant::LostSnapshotIgnored) {
            self.raw.report_snapshot(to.0, status);
        }
        if is_complete {
            self.note_state_sent(to);
        }
        if self.snapshot_transfers.end() {
            self.drop_snapshot(emit);
        }
    }

    /// Lets go of the state for other members, which keeps old versions alive.
    pub(in crate::consensus) fn drop_snapshot(&mut self, emit: Emit<'_>) {
        if self.raw.raft.store().has_outgoing_snapshot() {
            self.raw.mut_store().set_outgoing_snapshot(None);
            emit(ConsensusOutput::SnapshotUnneeded);
        }
    }
}
