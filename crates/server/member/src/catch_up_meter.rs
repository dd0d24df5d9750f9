//! How far this member is with a catch-up. It only informs: no decision about data depends on it.
//!
//! ```text
//! none ─┬▶ receiving ─▶ installing ─┬▶ log ─▶ none
//!       └───────────────────────────┘
//! ```

use std::time::{Duration, Instant};

use metastore_proto::metastore::v1::CatchUp;
use metastore_proto::metastore::v1::catch_up::Phase;
use parking_lot::Mutex;

/// A transfer without new bytes for so long may have been abandoned: another leader may still have the entries.
const TRANSFER_SILENCE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct CatchUpMeter(Mutex<Reading>);

#[derive(Debug, Default)]
struct Reading {
    catch_up: Option<CatchUp>,
    received_at: Option<Instant>,
}

impl Reading {
    fn phase(&self) -> Option<Phase> {
        self.catch_up.map(|it| it.phase())
    }
}

fn in_phase(phase: Phase, done_bytes: u64, total_bytes: u64) -> Option<CatchUp> {
    Some(CatchUp { phase: phase.into(), done_bytes, total_bytes, entries_behind: 0 })
}

impl CatchUpMeter {
    /// Without [`CatchUp::entries_behind`], which only other members know.
    pub(crate) fn read(&self) -> Option<CatchUp> {
        self.0.lock().catch_up
    }

    /// So much of a snapshot has arrived. `total_bytes` is 0 if the sender has not said it.
    pub(crate) fn received(&self, done_bytes: u64, total_bytes: u64) {
        let mut reading = self.0.lock();
        if reading.phase() != Some(Phase::Installing) {
            reading.catch_up = in_phase(Phase::Receiving, done_bytes, total_bytes);
            reading.received_at = Some(Instant::now());
        }
    }

    pub(crate) fn begin_installation(&self) {
        let catch_up = &mut self.0.lock().catch_up;
        *catch_up = in_phase(Phase::Installing, 0, catch_up.map_or(0, |it| it.done_bytes));
    }

    /// So many more bytes of the snapshot are in the new engine.
    pub(crate) fn loaded(&self, bytes: u64) {
        if let Some(it) = &mut self.0.lock().catch_up {
            it.done_bytes = it.done_bytes.saturating_add(bytes).min(it.total_bytes);
        }
    }

    /// A snapshot that was not installed is sent again.
    pub(crate) fn end_installation(&self, is_installed: bool) {
        let phase = if is_installed { Phase::Log } else { Phase::Receiving };
        self.0.lock().catch_up = in_phase(phase, 0, 0);
    }

    /// Takes the result of a comparison with the leader.
    pub(crate) fn compared(&self, is_behind: bool) {
        let mut reading = self.0.lock();
        let is_silent = reading.received_at.is_none_or(|at| at.elapsed() > TRANSFER_SILENCE_MAX);
        reading.catch_up = match reading.phase() {
            None | Some(Phase::Log) if is_behind => in_phase(Phase::Log, 0, 0),
            None | Some(Phase::Log) => None,
            Some(Phase::Receiving) if is_silent && !is_behind => None,
            Some(Phase::Receiving | Phase::Installing) => return,
        };
    }
}

#[test]
fn a_catch_up_ends_only_after_its_installation() {
    let meter = CatchUpMeter::default();
    meter.received(70, 0);
    meter.begin_installation();
    meter.loaded(30);
    meter.received(1, 90);
    meter.compared(false);
    assert_eq!(meter.read(), in_phase(Phase::Installing, 30, 70));
    meter.end_installation(true);
    meter.compared(true);
    assert_eq!(meter.read(), in_phase(Phase::Log, 0, 0));
    meter.compared(false);
    assert_eq!(meter.read(), None);
}
