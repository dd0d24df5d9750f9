//! A link with a bandwidth. Its connections get equal shares, as with TCP, and each delivers its
//! messages in order. It loses nothing.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use replication::messages::PeerLane;
use state::MemberId;

use super::{Cluster, Event};

#[derive(Debug)]
pub(super) struct Link {
    /// It carries only the entries for this member; otherwise all messages of all members.
    pub(super) entries_for: Option<MemberId>,
    bytes_per_ms: u64,
    /// The time that a message takes after its last byte has left.
    delay_ms: u64,
    /// Only connections with messages are here. While there is one, an [`Event::Link`] is due.
    queues: BTreeMap<Connection, VecDeque<QueuedMessage>>,
    /// Of all messages that it has taken.
    bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Connection {
    from: MemberId,
    to: MemberId,
    lane: PeerLane,
}

#[derive(Debug)]
struct QueuedMessage {
    message: Bytes,
    unsent_bytes: u64,
}

impl Link {
    pub(super) fn new(bytes_per_ms: u64, delay_ms: u64) -> Link {
        Link { entries_for: None, bytes_per_ms, delay_ms, queues: BTreeMap::new(), bytes: 0 }
    }

    fn carries(&self, to: MemberId, lane: PeerLane) -> bool {
        self.entries_for.is_none_or(|member| member == to && lane == PeerLane::Log)
    }

    /// Sends up to `bytes`, and returns the arrivals of the messages that are complete.
    fn send(&mut self, mut bytes: u64) -> Vec<Event> {
        let mut arrivals = Vec::new();
        while bytes > 0 && !self.queues.is_empty() {
            let share = bytes.div_ceil(self.queues.len() as u64);
            self.queues.retain(|&Connection { from, to, .. }, queue| {
                let first = queue.front_mut().expect("empty queues are removed");
                let sent = first.unsent_bytes.min(share).min(bytes);
                first.unsent_bytes -= sent;
                bytes -= sent;

                if let Some(complete) = queue.pop_front_if(|it| it.unsent_bytes == 0) {
                    arrivals.push(Event::Message { from, to, message: complete.message });
                }
                !queue.is_empty()
            });
        }
        arrivals
    }
}

impl Cluster {
    /// Sends a message over the link if that carries it, and otherwise without a limit.
    pub(super) fn send_on(&mut self, from: MemberId, to: MemberId, lane: PeerLane, message: Bytes) {
        let lane = self.settings.planted.lane(lane);
        let Some(link) = self.network.link.as_mut().filter(|it| it.carries(to, lane)) else {
            return self.send(from, to, message);
        };

        let was_idle = link.queues.is_empty();
        let unsent_bytes = message.len() as u64;
        link.bytes += unsent_bytes;
        let queue = link.queues.entry(Connection { from, to, lane }).or_default();
        queue.push_back(QueuedMessage { message, unsent_bytes });

        if was_idle {
            self.after(1, Event::Link);
        }
    }

    /// The link has worked for a millisecond.
    pub(super) fn advance_link(&mut self) {
        let Some(link) = &mut self.network.link else { return };
        let arrivals = link.send(link.bytes_per_ms);
        let delay_ms = link.delay_ms;

        if !link.queues.is_empty() {
            self.after(1, Event::Link);
        }
        arrivals.into_iter().for_each(|arrival| self.after(delay_ms, arrival));
    }

    /// Ends the limit, and returns the bytes that the link has taken.
    pub(super) fn remove_link(&mut self) -> u64 {
        let Some(mut link) = self.network.link.take() else { return 0 };
        for arrival in link.send(u64::MAX) {
            self.after(link.delay_ms, arrival);
        }
        link.bytes
    }
}
