//! Progress notifications: "you have received everything up to revision R".
//!
//! The stream does not know R: deliveries may be in its queue. So it asks the hub, and the answer comes
//! through the same queue, after everything up to R and before everything later:
//!
//! ```text
//! client: progress?  →  hub   …   queue: events 7, events 9, Reached 9  →  { watch_id −1, rev 9 }
//! ```
//!
//! If a watcher is behind when the answer comes, the client gets no notification and has to ask again.
//! At most one request to the hub is pending; clients' requests that arrive meanwhile share the next
//! one.

use super::job::{Job, Recipients};
use super::{StreamState, WatchStream};
use crate::encode::Control;
use crate::history::History;
use crate::hub::{HubInput, HubRequestId};
use crate::outbox::Outbox;
use crate::request::NO_WATCH_ID;
use crate::watchers::WatcherState;
use state::mutants::{self, Mutant};
use state::types::Revision;

/// Requests of a client that wait for one answer of the hub. More are dropped: the protocol does not
/// guarantee an answer.
const REQUESTS_WAITING_MAX: u32 = 128;

/// The pending requests and the timer.
#[derive(Debug)]
pub(crate) struct Progress {
    /// The pending request to the hub.
    asked: Option<HubRequestId>,
    /// Requests of the client that its answer answers.
    requests_asked: u32,
    /// Requests of the client that came after it was sent.
    requests_next: u32,
    period_ms: u64,
    next_tick_ms: u64,
}

impl Progress {
    pub(crate) fn new(now_ms: u64, period_ms: u64) -> Progress {
        assert!(period_ms > 0, "a progress period of 0 ms never ends");
        Progress {
            asked: None,
            requests_asked: 0,
            requests_next: 0,
            period_ms,
            next_tick_ms: now_ms.saturating_add(period_ms),
        }
    }

    /// Deliveries were lost, and maybe the answer: drops all requests.
    pub(crate) fn forget(&mut self) {
        self.asked = None;
        self.requests_asked = 0;
        self.requests_next = 0;
    }
}

impl WatchStream {
    /// A client asks for the revision that its stream has reached.
    pub(crate) fn request_progress(&mut self, history: &dyn History) {
        if self.watchers.len() == 0 || !self.may_answer_soon(history.revision()) {
            return;
        }
        if mutants::is(Mutant::ProgressNotOrdered) && self.job.is_none() {
            let (revision, recipients) = (history.revision(), Recipients::new(Vec::new()));
            self.job = Some(Job::Progress { revision, requests: 1, recipients });
            return;
        }
        if self.progress.requests_next < REQUESTS_WAITING_MAX {
            self.progress.requests_next += 1;
        }
        self.ask_hub();
    }

    /// Whether an answer is possible as far as known. Watchers that are behind do not prevent it: they may
    /// only wait for an answer of the hub, which comes before the one requested now. If one is still
    /// behind then, the request is dropped.
    fn may_answer_soon(&self, revision: Revision) -> bool {
        matches!(self.state, StreamState::Joined { .. })
            && self.watchers.iter().all(|watcher| match watcher.state() {
                WatcherState::Live { .. } | WatcherState::Behind { .. } => {
                    watcher.start <= revision
                }
                WatcherState::Compacted => false,
            })
    }

    fn ask_hub(&mut self) {
        if self.progress.asked.is_some() {
            return;
        }
        let request_id = self.next_request_id();
        self.progress.asked = Some(request_id);
        self.progress.requests_asked = std::mem::take(&mut self.progress.requests_next);
        self.to_hub.push(HubInput::Progress { stream: self.config.stream, request_id });
    }

    /// When [`WatchStream::tick`] has something to do; `None` if no watcher wants notifications.
    pub fn next_tick_ms(&self) -> Option<u64> {
        (self.watchers.progress_notify_count() > 0).then_some(self.progress.next_tick_ms)
    }

    /// Must be called at `now_ms`. Once a period, watchers that want notifications and were sent nothing
    /// in that period are due for one.
    pub fn tick(&mut self, now_ms: u64) {
        if now_ms < self.progress.next_tick_ms {
            return;
        }
        self.progress.next_tick_ms = now_ms.saturating_add(self.progress.period_ms);
        let mut due = false;
        for (_, watcher) in self.watchers.iter_mut() {
            let idle = !std::mem::take(&mut watcher.active);
            watcher.due = watcher.progress_notify && idle && watcher.is_live();
            due |= watcher.due;
        }
        if due {
            self.ask_hub();
        }
    }

    /// Notifies every live watcher, even one that has not asked for it. A client resumes after the
    /// last revision that it has heard of, which for a quiet watcher may long be compacted.
    pub fn notify_all(&mut self) {
        for (_, watcher) in self.watchers.iter_mut() {
            watcher.active = false;
            watcher.due = watcher.is_live();
        }

        if self.watchers.live_count() > 0 {
            self.ask_hub();
        }
    }

    /// Whether notifications wait for the hub, or for space in the outbox.
    pub fn owes_progress(&self) -> bool {
        self.progress.asked.is_some() || matches!(self.job, Some(Job::Progress { .. }))
    }

    /// The hub has answered a request, maybe the one for progress.
    pub(crate) fn answer_progress(&mut self, request_id: HubRequestId, revision: Revision) {
        if self.progress.asked != Some(request_id) {
            return;
        }
        self.progress.asked = None;
        let requests = std::mem::take(&mut self.progress.requests_asked);
        let due: Vec<u32> = self
            .watchers
            .iter_mut()
            .filter_map(|(slot, watcher)| watcher.due.then_some(slot))
            .collect();
        if requests > 0 || !due.is_empty() {
            self.job = Some(Job::Progress { revision, requests, recipients: Recipients::new(due) });
        }
        if self.progress.requests_next > 0 {
            self.ask_hub();
        }
    }

    /// Sends the notifications that are still true, until `out` is full.
    pub(crate) fn send_progress(
        &mut self,
        revision: Revision,
        requests: &mut u32,
        recipients: &mut Recipients,
        out: &mut Outbox,
    ) -> bool {
        while *requests > 0 {
            if out.is_full() {
                return false;
            }
            // Checked when it is sent: a watcher may have been created since the hub answered.
            if !self.whole_stream_has_reached(revision) {
                *requests = 0;
                break;
            }
            *requests -= 1;
            self.control(Control { watch_id: NO_WATCH_ID, ..Control::default() }, revision, out);
        }
        let header = self.config.sender.header(revision);
        while !recipients.is_done() {
            if out.is_full() {
                return false;
            }
            let Some(slot) = recipients.take() else { break };
            let Some(watcher) = self.watchers.get_mut(slot) else { continue };
            let is_due = std::mem::take(&mut watcher.due) && !watcher.active;
            if is_due && watcher.is_live() && watcher.start <= revision {
                let progress = Control { watch_id: watcher.id, ..Control::default() };
                out.push(0, |out| progress.write(&header, out));
            }
        }
        true
    }

    fn whole_stream_has_reached(&self, revision: Revision) -> bool {
        self.watchers.len() > 0
            && self.watchers.iter().all(|watcher| {
                watcher.start <= revision
                    && match watcher.state() {
                        WatcherState::Live { .. } => true,
                        WatcherState::Behind { next } => next > revision,
                        WatcherState::Compacted => false,
                    }
            })
    }
}
