//! The only file that knows the protobuf version of the `raft` crate: its messages to and from
//! bytes, its entries to and from those of the log.

use std::collections::BTreeSet;

use bytes::Bytes;
use protobuf::Message as _;
use state::MemberId;

use crate::consensus::data_loss::repair::evidence::{EVIDENCE_BYTES, Evidence};
use crate::messages::MembershipChange;
use crate::{peer, wal};

pub(crate) use raft::eraftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState, Message, MessageType,
    Snapshot,
};

/// Bytes of a peer or of the engine cannot be decoded.
pub(crate) type WireError = protobuf::ProtobufError;

/// Encodes a message as [`PeerMessage`](crate::peer::PeerMessage) does, without copying it once more.
pub(crate) fn encode(evidence: &Evidence, message: &Message) -> Bytes {
    let message_bytes = usize::try_from(message.compute_size()).expect("the length of a message");
    // The library doubles a buffer that it has filled to the last byte.
    let mut bytes = peer::begin_raft(EVIDENCE_BYTES + message_bytes + 1);
    evidence.encode(&mut bytes);

    let mut stream = protobuf::CodedOutputStream::vec(&mut bytes);
    let written = message.write_to_with_cached_sizes(&mut stream).and_then(|()| stream.flush());
    written.expect("all fields are optional and lengths fit");
    drop(stream);
    Bytes::from(bytes)
}

pub(crate) fn decode(bytes: &Bytes) -> Result<Message, WireError> {
    let mut message = Message::default();
    message.merge_from_bytes(bytes)?;
    Ok(message)
}

/// Encodes a membership. Raft lists its members in the order of a hash table, which depends on what it held before. All members
/// must store the same bytes.
pub(crate) fn encode_conf_state(conf_state: &ConfState) -> Bytes {
    let mut sorted = conf_state.clone();
    sorted.voters.sort_unstable();
    sorted.learners.sort_unstable();
    Bytes::from(sorted.write_to_bytes().expect("all fields are optional and lengths fit"))
}

pub(crate) fn decode_conf_state(bytes: &[u8]) -> Result<ConfState, WireError> {
    let mut conf_state = ConfState::default();
    conf_state.merge_from_bytes(bytes)?;
    Ok(conf_state)
}

/// Whether a member can have written this membership: each id is there once, none is 0, and no joint consensus is under way.
/// Raft panics on others.
pub(crate) fn is_valid_conf_state(members: &ConfState) -> bool {
    let is_joint = members.auto_leave
        || !members.voters_outgoing.is_empty()
        || !members.learners_next.is_empty();
    let mut seen = BTreeSet::new();
    let mut ids = members.voters.iter().chain(&members.learners);
    !is_joint && ids.all(|id| *id != 0 && seen.insert(id))
}

pub(crate) fn decode_conf_change(bytes: &[u8]) -> Result<ConfChange, WireError> {
    let mut change = ConfChange::default();
    change.merge_from_bytes(bytes)?;
    Ok(change)
}

/// The data of an entry that changes the membership.
pub(crate) fn encode_conf_change(change: MembershipChange) -> Bytes {
    Bytes::from(conf_change(change).write_to_bytes().expect("two numbers fit"))
}

pub(crate) fn conf_change(change: MembershipChange) -> ConfChange {
    let kind = match change {
        MembershipChange::Voter(_) => ConfChangeType::AddNode,
        MembershipChange::Learner(_) | MembershipChange::Demoted(_) => {
            ConfChangeType::AddLearnerNode
        }
        MembershipChange::Removed(_) => ConfChangeType::RemoveNode,
    };
    let mut conf_change = ConfChange::default();
    conf_change.set_change_type(kind);
    conf_change.node_id = change.member().0;
    conf_change
}

/// A message that puts one entry into the log.
pub(crate) fn proposal(from: MemberId, kind: EntryType, data: Bytes, context: Bytes) -> Message {
    let mut entry = Entry::default();
    entry.set_entry_type(kind);
    entry.data = data;
    entry.context = context;
    let mut message = Message::default();
    message.set_msg_type(MessageType::MsgPropose);
    message.from = from.0;
    message.set_entries(vec![entry].into());
    message
}

pub(crate) fn to_log(entry: &Entry) -> wal::Entry {
    let kind = match entry.get_entry_type() {
        EntryType::EntryNormal => wal::EntryKind::Normal,
        EntryType::EntryConfChange => wal::EntryKind::ConfChange,
        EntryType::EntryConfChangeV2 => wal::EntryKind::ConfChangeV2,
    };
    let (data, context) = (entry.data.clone(), entry.context.clone());
    wal::Entry { term: entry.term, kind, data, context }
}

pub(crate) fn from_log(index: u64, logged: wal::Entry) -> Entry {
    let mut entry = Entry::default();
    entry.set_entry_type(match logged.kind {
        wal::EntryKind::Normal => EntryType::EntryNormal,
        wal::EntryKind::ConfChange => EntryType::EntryConfChange,
        wal::EntryKind::ConfChangeV2 => EntryType::EntryConfChangeV2,
    });
    entry.index = index;
    entry.term = logged.term;
    entry.data = logged.data;
    entry.context = logged.context;
    entry
}

pub(crate) fn hard_to_log(hard: &HardState) -> wal::HardState {
    wal::HardState { term: hard.term, vote: hard.vote, commit: hard.commit }
}

pub(crate) fn hard_from_log(logged: wal::HardState) -> HardState {
    let wal::HardState { term, vote, commit } = logged;
    HardState { term, vote, commit, ..HardState::default() }
}

#[test]
fn the_same_members_have_the_same_bytes_in_any_order() {
    let members = |voters: [u64; 3], learners: [u64; 2]| {
        let (voters, learners) = (voters.to_vec(), learners.to_vec());
        encode_conf_state(&ConfState { voters, learners, ..ConfState::default() })
    };
    assert_eq!(members([1, 2, 3], [4, 5]), members([3, 1, 2], [5, 4]));
}
