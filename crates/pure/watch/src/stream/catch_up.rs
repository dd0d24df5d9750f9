//! Reads history for watchers that are behind, one bounded slice at a time.
//!
//! ```text
//! history       4 5 6 7 8 9 10 11 12        position 12
//! watcher a         ^ next 6
//! watcher b               ^ next 9
//! slice             6 … 10                  both share it; afterwards both need 11
//! ```
//!
//! A slice starts at the watcher that is farthest behind and covers whole revisions. Every watcher
//! that needs a revision of the slice gets its events in one response, and then needs the revision after
//! the slice.
//!
//! Between slices only the next revision of each watcher is kept. A watcher of few keys gets its slices from a
//! [search of the index](super::search) instead.

use super::WatchStream;
use super::job::{Job, Recipients, Slice, Window};
use super::read::Read;
use super::search::{IndexSearch, SearchStep, versions_in};
use crate::history::History;
use crate::outbox::Outbox;
use crate::send::Sending;
use crate::watchers::{BehindWatcher, WatcherState};
use state::engine::EngineError;
use state::types::{KeyRange, Revision};

/// For up to so many watchers, a scan keeps only the changes of their keys: thousands of streams may hold a slice at once.
const FILTERED_WATCHERS_MAX: usize = 8;

impl WatchStream {
    /// Plans the read of the next slice of history for the watchers that need it, if there are any.
    pub(crate) fn catch_up(&mut self, history: &dyn History, out: &mut Outbox) {
        let target = self.target(history);
        self.position = target;
        if !self.cancel_compacted(history, out) {
            return;
        }
        let Some(farthest) = self.watchers.farthest_behind() else { return };
        let first = farthest.next;
        if first > target || out.is_full() || self.search_index(farthest, target, history) {
            return;
        }
        let slots = self.watchers.behind_between(first, target);
        let watchers = || slots.iter().filter_map(|slot| self.watchers.get(*slot));
        let ranges = (self.watchers.behind_count() <= FILTERED_WATCHERS_MAX)
            .then(|| watchers().map(|it| it.range.clone()).collect::<Vec<KeyRange>>());
        let with_previous = watchers().any(|watcher| watcher.prev_kv);
        let window = Window { first, last: target, target, request_id: self.last_request_id };
        self.plan(Read::Scan { window, ranges, with_previous, config: self.config });
    }

    /// Continues the search, or begins one for the watcher that is `farthest` behind. Returns false if the history must be scanned.
    fn search_index(
        &mut self,
        farthest: BehindWatcher,
        target: Revision,
        history: &dyn History,
    ) -> bool {
        let running = self.search.take().and_then(|search| {
            let watcher = self.watchers.get(search.slot)?;
            let WatcherState::Behind { next } = watcher.state() else { return None };
            (watcher.request_id == search.request_id).then_some((search, next))
        });
        let Some(index) = history.index().filter(|index| index.revision() >= target) else {
            return false;
        };
        let begin = || {
            let BehindWatcher { next, slot } = farthest;
            let (watcher, sharers) = (self.watchers.get(slot)?, self.watchers.behind_count());
            let revisions = (next > self.scans_through).then_some((next, target))?;
            Some((IndexSearch::begin(&index, (slot, watcher), revisions, sharers)?, next))
        };
        let Some((mut search, first)) = running.or_else(begin) else { return false };
        let step = search.step(&index, &self.config);
        // Of the compacted revision itself, only the history has all changes. The scan also notices a watcher that is below it.
        if history.compacted().is_some_and(|compacted| compacted >= first) {
            return false;
        }
        match step {
            SearchStep::Unfinished => {}
            SearchStep::Slice { versions, last } => {
                let window = Window { first, last, target, request_id: search.request_id };
                if versions.is_empty() {
                    let recipients = Recipients::new(vec![search.slot]);
                    self.job = Some(Job::CatchUp { slice: Slice::Empty, window, recipients });
                } else {
                    self.plan(Read::Versions { window, slot: search.slot, versions });
                }
            }
            SearchStep::Large(last) => {
                let window = Window { first, last, target, request_id: search.request_id };
                let recipients = Recipients::new(vec![search.slot]);
                self.job = Some(Job::CatchUp { slice: Slice::Large, window, recipients });
            }
            SearchStep::GivenUp => {
                self.scans_through = target;
                return false;
            }
        }
        self.search = Some(search).filter(|search| !search.is_finished());
        true
    }

    /// Sends a slice to the watchers that need it, until `out` is full.
    pub(crate) fn send_window(
        &mut self,
        slice: &Slice,
        window: Window,
        recipients: &mut Recipients,
        history: &dyn History,
        out: &mut Outbox,
    ) -> Result<bool, EngineError> {
        let mut sending = Sending {
            header: self.config.sender.header(window.target),
            history,
            compacted: history.oldest_kept(),
            fragment_bytes: self.config.fragment_bytes,
        };
        while !recipients.is_done() {
            if out.is_full() {
                return Ok(false);
            }
            let Some(slot) = recipients.take() else { break };
            let Some(watcher) = self.watchers.get_mut(slot) else { continue };
            let WatcherState::Behind { next } = watcher.state() else { continue };
            if next < window.first || next > window.last || watcher.request_id > window.request_id {
                continue;
            }
            if let Slice::Large = slice
                && let Some(versions) = versions_in(history, watcher, window.last)
            {
                sending.header = self.config.sender.header(window.last);
                let response = sending.large(watcher, versions, None)?;
                if history.kept_from().is_some_and(|kept_from| kept_from > window.last) {
                    // The next step checks the watchers below the compaction.
                    self.search = None;
                    break;
                }
                watcher.active = true;
                out.push_large(response);
            }
            if let Slice::Batch(batch) = slice {
                batch.select_all(&watcher.range, &mut self.selected);
                self.selected.retain(|&index| {
                    let event = batch.event(index);
                    event.revision() >= next && watcher.wants(event.is_put())
                });
                if let Some(&last) = self.selected.last() {
                    if window.last < window.target {
                        // A client may resume after the revision in the header.
                        sending.header = self.config.sender.header(batch.event(last).revision());
                    }
                    watcher.active = true;
                    sending.several(watcher, batch, &self.selected, out)?;
                }
            }
            self.watchers.set_behind(slot, window.last.next());
            self.set_live_if_caught_up(slot);
        }
        Ok(true)
    }
}
