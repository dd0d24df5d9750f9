//! Limits the bytes of messages of other members that wait for the consensus or the applier.
//!
//! Above the limit, a message is dropped as if the network had lost it. Each machine has its own limit, so that a stalled applier
//! costs no heartbeats.

use std::sync::Arc;

use node::peer::PeerMessage;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes of complete messages of other members that wait for one machine: more than the largest message.
const PEER_INBOX_BYTES_MAX: usize = 260 << 20;

/// Charged for each such message on top of its own bytes: its place in the channels.
const PEER_MESSAGE_OVERHEAD_BYTES: usize = 256;

pub struct PeerInbox {
    consensus: Arc<Semaphore>,
    applier: Arc<Semaphore>,
}

/// The memory of one message, which is released when this is dropped.
pub type InboxReservation = OwnedSemaphorePermit;

impl Default for PeerInbox {
    fn default() -> PeerInbox {
        let budget = || Arc::new(Semaphore::new(PEER_INBOX_BYTES_MAX));
        PeerInbox { consensus: budget(), applier: budget() }
    }
}

impl PeerInbox {
    /// Returns `None` if the message must be dropped.
    pub fn reserve(&self, message: &PeerMessage, message_bytes: usize) -> Option<InboxReservation> {
        let budget = match message {
            PeerMessage::Consensus(_) => &self.consensus,
            PeerMessage::Applier(_) | PeerMessage::Traced(_) => &self.applier,
        };
        let bytes = u32::try_from(message_bytes + PEER_MESSAGE_OVERHEAD_BYTES).ok()?;
        Arc::clone(budget).try_acquire_many_owned(bytes).ok()
    }
}

#[test]
fn a_stalled_applier_loses_messages_and_the_consensus_does_not() {
    use node::messages::Query;
    use node::peer::{ToApplier, ToConsensus};

    let inbox = PeerInbox::default();
    let query = ToApplier::Query { request: state::RequestId(1), query: Query::Leases };
    let query = PeerMessage::Applier(query);
    let waiting = inbox.reserve(&query, PEER_INBOX_BYTES_MAX - PEER_MESSAGE_OVERHEAD_BYTES);
    assert!(inbox.reserve(&query, 0).is_none());
    assert!(inbox.reserve(&PeerMessage::Consensus(ToConsensus::Raft("".into())), 0).is_some());
    drop(waiting);
    assert!(inbox.reserve(&query, 0).is_some());
}
