//! Charges the messages of other members that wait for the consensus or the applier.
//!
//! Above the budget, a message is dropped as if the network had lost it. A stalled applier takes at most half
//! of it.

use admission::{Admission, QueueBudget, Reservation};
use replication::peer::PeerMessage;

/// Charged for each message on top of its own bytes: its place in the channels.
const MESSAGE_OVERHEAD_BYTES: usize = 256;

pub(crate) struct PeerInbox {
    consensus: QueueBudget,
    applier: QueueBudget,
}

impl PeerInbox {
    pub(crate) fn new(admission: &Admission) -> PeerInbox {
        let queue = |all| QueueBudget { all, small: admission.liveness.child() };
        PeerInbox {
            consensus: queue(admission.peers.clone()),
            applier: queue(admission.peers.child()),
        }
    }

    /// Returns `None` if the message must be dropped.
    pub(crate) fn reserve(&self, message: &PeerMessage, bytes: usize) -> Option<Reservation> {
        let budget = match message {
            PeerMessage::Consensus(_) => &self.consensus,
            PeerMessage::Applier(_) | PeerMessage::Traced(_) | PeerMessage::FreeMemory(_) => {
                &self.applier
            }
        };
        budget.take((bytes + MESSAGE_OVERHEAD_BYTES) as u64)
    }
}

#[test]
fn a_stalled_applier_loses_messages_and_the_consensus_does_not() {
    use replication::messages::Query;
    use replication::peer::{ToApplier, ToConsensus};

    let config =
        config::Config::from_flags(&["--max-memory-bytes=10000000"]).expect("valid").config;
    let inbox = PeerInbox::new(&Admission::new(admission::Shares::new(&config.limits)));
    let query = ToApplier::Query { request: state::RequestId(1), query: Query::Leases };
    let query = PeerMessage::Applier(query);
    let waiting: Vec<_> = (0..1 << 20).map_while(|_| inbox.reserve(&query, 0)).collect();
    assert!(inbox.reserve(&query, 0).is_none());
    let raft = PeerMessage::Consensus(ToConsensus::Raft("".into()));
    let entry = inbox.reserve(&raft, 100 << 20).expect("an entry of any size");
    assert!(inbox.reserve(&raft, 50).is_some(), "a heartbeat");
    drop((waiting, entry));
    assert!(inbox.reserve(&query, 0).is_some());
}
