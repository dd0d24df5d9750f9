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

use std::ops::ControlFlow;

use super::WatchStream;
use super::job::{Job, Recipients, Window};
use super::search::{IndexSearch, SearchStep};
use crate::batch::EventBatch;
use crate::encode::Control;
use crate::history::History;
use crate::hub::HubInput;
use crate::outbox::Outbox;
use crate::send::Sending;
use crate::watchers::{BehindWatcher, WatcherState};
use state::engine::EngineError;
use state::outcome::Event;
use state::types::Revision;

impl WatchStream {
    /// Prepares the next slice of history for the watchers that need it, if there are any.
    pub(crate) fn catch_up(
        &mut self,
        history: &dyn History,
        out: &mut Outbox,
    ) -> Result<(), EngineError> {
        let target = self.target(history);
        self.position = target;
        self.cancel_compacted(history, out);
        let Some(BehindWatcher { next: first, slot }) = self.watchers.farthest_behind() else {
            return Ok(());
        };
        if first > target || out.is_full() {
            return Ok(());
        }
        if self.search_index(BehindWatcher { next: first, slot }, target, history, out)? {
            return Ok(());
        }
        let (events, last) = self.read_slice(first, target, history)?;
        if history.compacted().is_some_and(|compacted| first < compacted) {
            // Compacted while it was being read: changes may be missing. The next step cancels.
            return Ok(());
        }
        let recipients = Recipients::new(self.watchers.behind_between(first, last));
        let batch = (!events.is_empty()).then(|| EventBatch::new(events));
        self.job = Some(Job::CatchUp { batch, window: Window { first, last, target }, recipients });
        Ok(())
    }

    /// Continues the search, or begins one for the watcher that is `farthest` behind. Returns false if the history must be scanned.
    fn search_index(
        &mut self,
        farthest: BehindWatcher,
        target: Revision,
        history: &dyn History,
        out: &mut Outbox,
    ) -> Result<bool, EngineError> {
        let running = self.search.take().and_then(|search| {
            let watcher = self.watchers.get(search.slot)?;
            let WatcherState::Behind { next } = watcher.state() else { return None };
            (watcher.request_id == search.request_id).then_some((search, next))
        });
        let Some(index) = history.index().filter(|index| index.revision() >= target) else {
            return Ok(false);
        };
        let begin = || {
            let BehindWatcher { next, slot } = farthest;
            let (watcher, sharers) = (self.watchers.get(slot)?, self.watchers.behind_count());
            let revisions = Some((next, target)).filter(|_| next > self.scans_through)?;
            Some((IndexSearch::begin(&index, (slot, watcher), revisions, sharers)?, next))
        };
        let Some((mut search, first)) = running.or_else(begin) else { return Ok(false) };
        let step = search.step(&index, &self.config);
        let records = match &step {
            SearchStep::Slice { versions, .. } => history.records(versions)?,
            SearchStep::Unfinished | SearchStep::GivenUp => None,
        };
        // Of the compacted revision itself, only the history has all changes. The scan also cancels a watcher that is below it.
        if history.compacted().is_some_and(|compacted| compacted >= first) {
            return Ok(false);
        }
        match (step, records) {
            (SearchStep::Unfinished, _) => {}
            (SearchStep::Slice { last, .. }, Some(records)) => {
                let events = records.into_iter().map(|record| Event { record, previous: None });
                let batch = (events.len() > 0).then(|| EventBatch::new(events.collect()));
                let (window, slots) = (Window { first, last, target }, vec![search.slot]);
                // This must not become a job: another watcher could take the slot, and the batch lacks its keys.
                let is_sent = self.send_window(
                    batch.as_ref(),
                    window,
                    &mut Recipients::new(slots),
                    history,
                    out,
                )?;
                assert!(is_sent, "the outbox has room for one watcher");
            }
            (SearchStep::GivenUp, _) | (SearchStep::Slice { .. }, None) => {
                self.scans_through = target;
                return Ok(false);
            }
        }
        self.search = Some(search).filter(|search| !search.is_finished());
        Ok(true)
    }

    /// Returns whole revisions from `first` on, and the last revision that is covered.
    fn read_slice(
        &self,
        first: Revision,
        target: Revision,
        history: &dyn History,
    ) -> Result<(Vec<Event>, Revision), EngineError> {
        let (mut events, mut bytes, mut revisions) = (Vec::<Event>::new(), 0, 0);
        let mut last = target;
        history.scan(first, target, &mut |record| {
            let revision = record.revision();
            let begins = events.last().is_none_or(|event| event.record.revision() < revision);
            if begins && self.config.is_slice_full(revisions, bytes) {
                last = Revision(revision.0 - 1);
                return ControlFlow::Break(());
            }
            revisions += usize::from(begins);
            bytes += record.bytes().len();
            events.push(Event { record: record.clone(), previous: None });
            ControlFlow::Continue(())
        })?;
        Ok((events, last))
    }

    /// Cancels watchers whose next revision is compacted.
    fn cancel_compacted(&mut self, history: &dyn History, out: &mut Outbox) {
        let Some(compacted) = history.compacted() else { return };
        while let Some(BehindWatcher { next, slot }) = self.watchers.farthest_behind() {
            if next >= compacted || out.is_full() {
                return;
            }
            let watch_id = self.watchers.get(slot).expect("one that is behind exists").id;
            if let Some(range) = self.watchers.set_compacted(slot) {
                let stream = self.config.stream;
                self.to_hub.push(HubInput::Unwatch { stream, range });
            }
            let canceled = Control {
                watch_id,
                canceled: true,
                compact_revision: compacted,
                ..Control::default()
            };
            // etcd leaves the revision of this header at 0.
            self.control(canceled, Revision(0), out);
        }
    }

    /// Sends a slice to the watchers that need it, until `out` is full.
    pub(crate) fn send_window(
        &mut self,
        batch: Option<&EventBatch>,
        window: Window,
        recipients: &mut Recipients,
        history: &dyn History,
        out: &mut Outbox,
    ) -> Result<bool, EngineError> {
        let sending = Sending {
            header: self.config.sender.header(window.target),
            history,
            compacted: history.compacted(),
            fragment_bytes: self.config.fragment_bytes,
        };
        while !recipients.is_done() {
            if out.is_full() {
                return Ok(false);
            }
            let Some(slot) = recipients.take() else { break };
            let Some(watcher) = self.watchers.get_mut(slot) else { continue };
            let WatcherState::Behind { next } = watcher.state() else { continue };
            if next < window.first || next > window.last {
                continue;
            }
            if let Some(batch) = batch {
                batch.select_all(&watcher.range, &mut self.selected);
                self.selected.retain(|&index| {
                    let event = batch.event(index);
                    event.revision() >= next && watcher.wants(event.is_put())
                });
                if !self.selected.is_empty() {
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
