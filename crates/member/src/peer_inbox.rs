//! Charges the messages of other members that wait for the consensus or the applier.
//!
//! Above the budget, a message is dropped as if the network had lost it. Each machine has its own account, so that a stalled
//! applier costs no heartbeats.

use admission::{Budget, Reservation};
use node::peer::PeerMessage;

/// Charged for each message on top of its own bytes: its place in the channels.
const MESSAGE_OVERHEAD_BYTES: usize = 256;

pub(crate) struct PeerInbox {
    consensus: Budget,
    applier: Budget,
}

impl PeerInbox {
    pub(crate) fn new(peers: &Budget) -> PeerInbox {
        PeerInbox { consensus: peers.child(), applier: peers.child() }
    }

    /// Returns `None` if the message must be dropped. An empty inbox takes one of any size.
    pub(crate) fn reserve(&self, message: &PeerMessage, bytes: usize) -> Option<Reservation> {
        let budget = match message {
            PeerMessage::Consensus(_) => &self.consensus,
            PeerMessage::Applier(_) | PeerMessage::Traced(_) => &self.applier,
        };
        budget.overdraw((bytes + MESSAGE_OVERHEAD_BYTES) as u64)
    }
}

#[test]
fn a_stalled_applier_loses_messages_and_the_consensus_does_not() {
    use node::messages::Query;
    use node::peer::{ToApplier, ToConsensus};

    let inbox = PeerInbox::new(&Budget::new(1 << 20));
    let query = ToApplier::Query { request: state::RequestId(1), query: Query::Leases };
    let query = PeerMessage::Applier(query);
    let waiting: Vec<_> = (0..1 << 20).map_while(|_| inbox.reserve(&query, 0)).collect();
    assert!(inbox.reserve(&query, 0).is_none());
    let raft = PeerMessage::Consensus(ToConsensus::Raft("".into()));
    assert!(inbox.reserve(&raft, 100 << 20).is_some());
    drop(waiting);
    assert!(inbox.reserve(&query, 0).is_some());
}
