//! Decides about watchers whose next revision is compacted.
//!
//! ```text
//! next < compacted ─▶ FindChanges ─▶ hub ─▶ NextChanges ─┬▶ its next change is still stored: it continues there
//!                                                        └▶ otherwise it is canceled
//! ```
//!
//! A watcher that needs compacted revisions from before its creation is canceled without that question, as in etcd.
//! The stream reads no history while it waits for the answer. Its live watchers go on.

use super::WatchStream;
use crate::encode::Control;
use crate::history::History;
use crate::hub::{HubInput, HubRequestId};
use crate::outbox::Outbox;
use crate::quiet::NeededChanges;
use crate::watchers::{BehindWatcher, WatcherState};
use state::mutants::{self, Mutant};
use state::types::Revision;

/// The watchers in one question, which the applier answers within a turn.
const CHECKED_WATCHERS_MAX: usize = 1024;

/// A [`HubInput::FindChanges`] that the hub has not answered.
#[derive(Debug)]
pub(super) struct CompactionCheck {
    request_id: HubRequestId,
    compacted: Revision,
    slots: Vec<u32>,
}

impl WatchStream {
    /// Cancels the watchers that may have lost a change. Returns whether the history has all that the others need.
    pub(super) fn cancel_compacted(&mut self, history: &dyn History, out: &mut Outbox) -> bool {
        if self.compaction_check.is_some() {
            return false;
        }
        let Some(compacted) = history.compacted() else { return true };
        let kept_from = history.kept_from().map_or(compacted, |it| it.min(compacted));

        while let Some(BehindWatcher { next, slot }) = self.watchers.farthest_behind() {
            if next >= kept_from {
                break;
            }
            if out.is_full() {
                return false;
            }
            if !self.is_older_than_watcher(slot) && !mutants::is(Mutant::QuietWatcherCanceled) {
                self.ask_for_changes(next, kept_from);
                return false;
            }
            self.cancel(slot, compacted, out);
        }
        if kept_from == compacted {
            return true;
        }

        // A hold serves only the watchers that were there before.
        for slot in self.watchers.behind_between(kept_from, compacted.skipping(-1)) {
            if out.is_full() {
                return false;
            }
            if self.is_older_than_watcher(slot) {
                self.cancel(slot, compacted, out);
            }
        }
        true
    }

    /// Whether a watcher needs a revision below [`Watcher::skips_from`](crate::watchers::Watcher).
    fn is_older_than_watcher(&self, slot: u32) -> bool {
        let watcher = self.watchers.get(slot).expect("one that is behind exists");
        matches!(watcher.state(), WatcherState::Behind { next } if next < watcher.skips_from)
    }

    fn cancel(&mut self, slot: u32, compact_revision: Revision, out: &mut Outbox) {
        let watch_id = self.watchers.get(slot).expect("one that is behind exists").id;
        if let Some(range) = self.watchers.set_compacted(slot) {
            self.to_hub.push(HubInput::Unwatch { stream: self.config.stream, range });
        }

        let canceled = Control { watch_id, canceled: true, compact_revision, ..Control::default() };
        // etcd leaves the revision of this header at 0.
        self.control(canceled, Revision(0), out);
    }

    fn ask_for_changes(&mut self, first: Revision, compacted: Revision) {
        let needed_by = |slot: u32| {
            let watcher = self.watchers.get(slot)?;
            let WatcherState::Behind { next: from } = watcher.state() else { return None };
            let (puts, deletes) = (!watcher.no_put, !watcher.no_delete);
            let needed = NeededChanges { range: watcher.range.clone(), from, puts, deletes };
            (from >= watcher.skips_from).then_some((slot, needed))
        };
        let behind = self.watchers.behind_between(first, Revision(compacted.0 - 1));
        let (slots, needed): (Vec<u32>, Vec<NeededChanges>) =
            behind.into_iter().filter_map(needed_by).take(CHECKED_WATCHERS_MAX).unzip();
        let request_id = self.next_request_id();
        self.compaction_check = Some(CompactionCheck { request_id, compacted, slots });
        self.to_hub.push(HubInput::FindChanges { stream: self.config.stream, needed, request_id });
    }

    /// Moves each watcher of the question to its next change. The next step cancels those that are still below the compaction.
    pub(super) fn skip_to_changes(&mut self, request_id: HubRequestId, revisions: Vec<Revision>) {
        let check = self.compaction_check.take_if(|check| check.request_id == request_id);
        let Some(CompactionCheck { compacted, slots, .. }) = check else { return };
        // It may have begun below the compaction.
        self.search = None;
        for (slot, next) in slots.into_iter().zip(revisions) {
            // The watcher may be live by now, or gone, and a later one in its slot.
            if let Some(watcher) = self.watchers.get_mut(slot)
                && watcher.request_id < request_id
                && matches!(watcher.state(), WatcherState::Behind { .. })
            {
                watcher.skips_from = compacted;
                self.watchers.set_behind(slot, next);
                self.set_live_if_caught_up(slot);
            }
        }
    }
}
