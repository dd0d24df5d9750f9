//! Writes the responses for the events of a watcher.
//!
//! If the client accepts fragments and the response is large, it is split into consecutive fragments:
//!
//! ```text
//! events e1 e2 e3, limit 2 MiB   →   { e1 e2, fragment } { e3 }
//! ```

use std::ops::Range;
use std::sync::Arc;

use crate::batch::{BatchEvent, EventBatch};
use crate::encode::{self, HeaderBytes, WireEvent};
use crate::history::History;
use crate::large_response::LargeResponse;
use crate::outbox::Outbox;
use crate::watchers::Watcher;
use state::engine::EngineError;
use state::types::{Revision, Version};

/// What the responses of one revision, or of one slice of history, have in common. A call that fails has written nothing.
pub(crate) struct Sending<'a> {
    pub(crate) header: HeaderBytes,
    pub(crate) history: &'a dyn History,
    pub(crate) compacted: Option<Revision>,
    pub(crate) fragment_bytes: usize,
}

impl Sending<'_> {
    /// Sends one event.
    pub(crate) fn one(
        &self,
        watcher: &Watcher,
        event: &BatchEvent,
        out: &mut Outbox,
    ) -> Result<(), EngineError> {
        // A single event is never split, whatever its size.
        let event = self.wire_event(watcher, event)?;
        self.response(watcher, &[event], false, out);
        Ok(())
    }

    /// Sends the `selected` events of `batch`, of which there is at least one.
    pub(crate) fn several(
        &self,
        watcher: &Watcher,
        batch: &EventBatch,
        selected: &[u32],
        out: &mut Outbox,
    ) -> Result<(), EngineError> {
        assert!(!selected.is_empty(), "a response without events is a progress notification");
        let events = selected
            .iter()
            .map(|&index| self.wire_event(watcher, batch.event(index)))
            .collect::<Result<Vec<WireEvent<'_>>, EngineError>>()?;
        if !watcher.fragment || self.response_bytes(watcher, &events, false) < self.fragment_bytes {
            self.response(watcher, &events, false, out);
            return Ok(());
        }
        let mut rest = &events[..];
        while !rest.is_empty() {
            let (fragment, after) = rest.split_at(self.fragment_len(watcher, rest));
            self.response(watcher, fragment, !after.is_empty(), out);
            rest = after;
        }
        Ok(())
    }

    /// The response for some `versions` of a large revision.
    pub(crate) fn large(
        &self,
        watcher: &Watcher,
        versions: Range<Version>,
        batch: Option<Arc<EventBatch>>,
    ) -> Result<LargeResponse, EngineError> {
        LargeResponse::new(self.header, self.fragment_bytes, self.history, watcher, versions, batch)
    }

    /// How many of `events` fit into a fragment: at least one.
    fn fragment_len(&self, watcher: &Watcher, events: &[WireEvent<'_>]) -> usize {
        let mut bytes = encode::events_head_bytes(&self.header, watcher.id, true);
        for (count, event) in events.iter().enumerate() {
            bytes += event.wire_bytes();
            if count > 0 && bytes >= self.fragment_bytes {
                return count;
            }
        }
        events.len()
    }

    fn response_bytes(&self, watcher: &Watcher, events: &[WireEvent<'_>], fragment: bool) -> usize {
        let head = encode::events_head_bytes(&self.header, watcher.id, fragment);
        head + events.iter().map(WireEvent::wire_bytes).sum::<usize>()
    }

    fn response(
        &self,
        watcher: &Watcher,
        events: &[WireEvent<'_>],
        fragment: bool,
        out: &mut Outbox,
    ) {
        out.push(self.response_bytes(watcher, events, fragment), |out| {
            encode::write_events_head(&self.header, watcher.id, fragment, out);
            for event in events {
                event.write(out);
            }
        });
        out.add_events(events.len());
    }

    fn wire_event<'e>(
        &self,
        watcher: &Watcher,
        event: &'e BatchEvent,
    ) -> Result<WireEvent<'e>, EngineError> {
        let previous =
            if watcher.prev_kv { event.previous(self.history, self.compacted)? } else { None };
        Ok(WireEvent::new(event.record(), previous))
    }
}
