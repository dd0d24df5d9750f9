//! Checks messages of peers before they reach raft, which panics on some invalid messages and accepts others.
//!
//! The server checks that a message comes from the member that it names: it knows the connection.

use raft::{Raft, StateRole};

use super::raft_storage::RaftStorage;
use super::wire::{self, Message, MessageType};

/// Greater numbers in messages of peers are invalid. No sum of two smaller ones overflows.
const PEER_NUMBER_MAX: u64 = 1 << 62;

/// Why a message does not reach raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Inadmissible {
    #[error("meant for another member")]
    Receiver,
    #[error("of a kind that peers do not send")]
    Kind,
    #[error("numbers out of range")]
    Number,
    #[error("a term that does not fit its kind")]
    Term,
    #[error("names entries beyond the log")]
    BeyondLog,
    #[error("names entries that this member had acknowledged")]
    LogLost,
    #[error("replaces committed entries")]
    Committed,
    #[error("entries that do not follow one another")]
    Entries,
    #[error("a snapshot without an index or with an invalid membership")]
    Snapshot,
    #[error("a vote while entries are on their way to disk")]
    StaleVote,
}

/// Checks a message before raft sees it.
pub(crate) fn admit(raft: &Raft<RaftStorage>, message: &Message) -> Result<(), Inadmissible> {
    use MessageType as M;
    let kind = message.get_msg_type();
    if message.to != raft.id || message.from == 0 || message.from == raft.id {
        return Err(Inadmissible::Receiver);
    }
    let numbers = [
        message.term,
        message.index,
        message.log_term,
        message.commit,
        message.commit_term,
        message.reject_hint,
        message.request_snapshot,
    ];
    if !numbers.into_iter().all(is_valid_number) {
        return Err(Inadmissible::Number);
    }
    match kind {
        M::MsgHup | M::MsgBeat | M::MsgUnreachable | M::MsgSnapStatus | M::MsgCheckQuorum => {
            return Err(Inadmissible::Kind);
        }
        // Raft panics if it is forwarded twice: a transfer is requested at the leader. Commands are forwarded as such: an
        // entry would carry the sender's clock into the log.
        M::MsgTransferLeader | M::MsgPropose => return Err(Inadmissible::Kind),
        M::MsgReadIndex => {
            if message.term != 0 {
                return Err(Inadmissible::Term);
            }
            let [entry] = &*message.entries else { return Err(Inadmissible::Entries) };
            if entry.data.is_empty() {
                return Err(Inadmissible::Entries);
            }
        }
        _ if message.term == 0 => return Err(Inadmissible::Term),
        _ => {}
    }
    let last = raft.raft_log.last_index();
    match kind {
        // The leader got this number from this member, which has therefore acknowledged entries that it no longer has.
        M::MsgHeartbeat
            if message.commit > last
                && message.term >= raft.term
                && raft.prs().get(message.from).is_some() =>
        {
            Err(Inadmissible::LogLost)
        }
        M::MsgHeartbeat if message.commit > last => Err(Inadmissible::BeyondLog),
        M::MsgAppend => admit_append(raft, message),
        M::MsgSnapshot => admit_snapshot(message),
        M::MsgAppendResponse if message.index > last || message.request_snapshot > last => {
            Err(Inadmissible::BeyondLog)
        }
        // Winning now would make a leader whose own log is not durable, on which raft panics. This member asks for votes when its
        // log is durable, and takes no entries until the election is decided: so only a broken peer sends this.
        M::MsgRequestVoteResponse | M::MsgRequestPreVoteResponse
            if raft.raft_log.persisted != last && raft.state != StateRole::Leader =>
        {
            Err(Inadmissible::StaleVote)
        }
        M::MsgReadIndexResp if message.entries.len() != 1 => Err(Inadmissible::Entries),
        _ => Ok(()),
    }
}

pub(crate) fn is_valid_number(number: u64) -> bool {
    number <= PEER_NUMBER_MAX
}

fn admit_append(raft: &Raft<RaftStorage>, message: &Message) -> Result<(), Inadmissible> {
    // Term 0 "matches" any index beyond the log.
    if message.log_term == 0 && message.index > 0 {
        return Err(Inadmissible::Entries);
    }
    let (mut index, mut term) = (message.index, message.log_term);
    for entry in message.entries.iter() {
        if entry.index != index + 1 || entry.term < term || entry.term > message.term {
            return Err(Inadmissible::Entries);
        }
        (index, term) = (entry.index, entry.term);
    }
    if term > message.term {
        return Err(Inadmissible::Entries);
    }
    let log = &raft.raft_log;
    if message.term >= raft.term
        && message.index >= log.committed
        && log.match_term(message.index, message.log_term)
    {
        // Raft panics on it.
        let conflict = log.find_conflict(&message.entries);
        if conflict != 0 && conflict <= log.committed {
            return Err(Inadmissible::Committed);
        }
    }
    Ok(())
}

fn admit_snapshot(message: &Message) -> Result<(), Inadmissible> {
    let metadata = message.get_snapshot().get_metadata();
    let members = metadata.get_conf_state();
    let placed = (1..=PEER_NUMBER_MAX).contains(&metadata.index)
        && (1..=message.term).contains(&metadata.term);
    if !placed || members.voters.is_empty() || !wire::is_valid_conf_state(members) {
        return Err(Inadmissible::Snapshot);
    }
    Ok(())
}
