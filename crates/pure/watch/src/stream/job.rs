//! The unfinished work of a stream, which continues when the transport has space.
//!
//! | job | made by | one response per |
//! |---|---|---|
//! | `Deliver` | a delivery of the hub | revision and interested live watcher |
//! | `CatchUp` | a slice of history | interested watcher that is behind |
//! | `Progress` | the hub's answer, after a tick | idle watcher that asked for it |
//!
//! A job holds the slots of its recipients. Requests may arrive in between: a recipient may be gone or
//! another watcher may have its slot, so each is checked again before something is sent to it.

use std::sync::Arc;

use super::WatchStream;
use crate::batch::EventBatch;
use crate::history::History;
use crate::hub::HubRequestId;
use crate::outbox::Outbox;
use crate::send::Sending;
use crate::watchers::WatcherState;
use state::engine::EngineError;
use state::mutants::{self, Mutant};
use state::types::{Revision, Version};

/// Something that is partly sent.
#[derive(Debug)]
pub(crate) enum Job {
    /// A turn, revision by revision.
    Deliver {
        batch: Arc<EventBatch>,
        /// The group of the next revision, or of the current one if there are recipients left.
        group: usize,
        recipients: Recipients,
    },
    /// A slice of history.
    CatchUp { slice: Slice, window: Window, recipients: Recipients },
    /// Progress notifications: first the answers to requests.
    Progress { revision: Revision, requests: u32, recipients: Recipients },
}

/// The changes in a [`Window`].
#[derive(Debug)]
pub(crate) enum Slice {
    Empty,
    Batch(Arc<EventBatch>),
    /// Only the last revision has any, and they are too large for a batch.
    Large,
}

/// The revisions of a slice of history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    pub(super) first: Revision,
    pub(super) last: Revision,
    /// The last revision of the pass over history.
    pub(super) target: Revision,
    /// The slice may lack the keys of watchers that were created after this request.
    pub(super) request_id: HubRequestId,
}

/// The slots of watchers, visited one after the other.
#[derive(Debug, Default)]
pub(crate) struct Recipients {
    slots: Vec<u32>,
    done: usize,
}

impl Recipients {
    pub(crate) fn new(slots: Vec<u32>) -> Recipients {
        Recipients { slots, done: 0 }
    }

    pub(crate) fn take(&mut self) -> Option<u32> {
        let slot = self.slots.get(self.done).copied();
        self.done += usize::from(slot.is_some());
        slot
    }

    pub(crate) fn is_done(&self) -> bool {
        self.done == self.slots.len()
    }
}

impl Job {
    pub(crate) fn deliver(batch: Arc<EventBatch>) -> Job {
        Job::Deliver { batch, group: 0, recipients: Recipients::default() }
    }
}

impl WatchStream {
    /// Continues the job until it is done, `out` is full, or a previous value is on disk.
    pub(crate) fn work(
        &mut self,
        history: &dyn History,
        out: &mut Outbox,
    ) -> Result<(), EngineError> {
        let Some(mut job) = self.job.take() else { return Ok(()) };
        let done = match &mut job {
            Job::Deliver { batch, group, recipients } => {
                self.deliver(batch, group, recipients, history, out)
            }
            Job::CatchUp { slice, window, recipients } => {
                self.send_window(slice, *window, recipients, history, out)
            }
            Job::Progress { revision, requests, recipients } => {
                Ok(self.send_progress(*revision, requests, recipients, out))
            }
        };
        if matches!(done, Err(EngineError::Interrupted))
            && let Job::Deliver { recipients, .. } | Job::CatchUp { recipients, .. } = &mut job
        {
            // The last recipient has got nothing.
            recipients.done -= 1;
            self.plan_previous_values(&job);
            self.job = Some(job);
        } else if !done? {
            self.job = Some(job);
        }
        Ok(())
    }

    fn deliver(
        &mut self,
        batch: &Arc<EventBatch>,
        group: &mut usize,
        recipients: &mut Recipients,
        history: &dyn History,
        out: &mut Outbox,
    ) -> Result<bool, EngineError> {
        let compacted = history.compacted();
        while *group < batch.group_count() {
            if recipients.slots.is_empty() {
                self.find_recipients(batch, *group, &mut recipients.slots);
            }
            let sending = Sending {
                header: self.config.sender.header(batch.group_revision(*group)),
                history,
                compacted,
                fragment_bytes: self.config.fragment_bytes,
            };
            while !recipients.is_done() {
                if out.is_full() && !mutants::is(Mutant::OutboxUnlimited) {
                    return Ok(false);
                }
                if let Some(slot) = recipients.take() {
                    self.deliver_to(slot, batch, *group, &sending, out)?;
                }
            }
            recipients.slots.clear();
            recipients.done = 0;
            *group += 1;
        }
        self.position = batch.last();
        Ok(true)
    }

    fn find_recipients(&mut self, batch: &EventBatch, group: usize, slots: &mut Vec<u32>) {
        let mut search = self.watchers.interested();
        let mut sets = 0;
        for event in batch.group_events(group) {
            search.key(event.key(), &mut |subscribers| {
                sets += 1;
                slots.extend_from_slice(subscribers);
            });
        }
        // Each watcher is in one set and each set is visited once: no slot comes twice.
        if sets > 1 {
            slots.sort_unstable();
        }
    }

    fn deliver_to(
        &mut self,
        slot: u32,
        batch: &Arc<EventBatch>,
        group: usize,
        sending: &Sending<'_>,
        out: &mut Outbox,
    ) -> Result<(), EngineError> {
        let Some(watcher) = self.watchers.get_mut(slot) else { return Ok(()) };
        match watcher.state() {
            WatcherState::Live { from } if from <= batch.group_revision(group) => {}
            _ => return Ok(()),
        }
        let bytes_max = self.config.catch_up_bytes_max;
        let is_small = batch.memory_bytes() <= bytes_max;
        if let [event] = batch.group_events(group)
            && is_small
        {
            if watcher.range.contains(event.key()) && watcher.wants(event.is_put()) {
                watcher.active = true;
                sending.one(watcher, event, out)?;
            }
            return Ok(());
        }
        batch.select_in_group(group, &watcher.range, &mut self.selected);
        self.selected.retain(|&index| watcher.wants(batch.event(index).is_put()));
        if self.selected.is_empty() {
            return Ok(());
        }
        watcher.active = true;

        let sizes = self.selected.iter().map(|at| batch.event(*at).wire_bytes(watcher.prev_kv));
        if is_small || sizes.sum::<usize>() <= bytes_max {
            return sending.several(watcher, batch, &self.selected, out);
        }

        let revision = batch.group_revision(group);
        let versions = Version::first_of(revision)..Version::first_of(revision.next());
        out.push_large(sending.large(watcher, versions, Some(Arc::clone(batch)))?);
        Ok(())
    }
}
