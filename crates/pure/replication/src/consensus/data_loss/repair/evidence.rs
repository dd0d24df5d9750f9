//! What each raft message says about its sender's directory and history, and whether raft may see the message.
//!
//! A handshake would not be enough: two members with one history can get two while they are connected. The evidence is encoded as a
//! field in front of raft's own.

use bytes::{Buf as _, BufMut as _, Bytes};

use state::mutants::{self, Mutant};
use state::repair::{DirectoryId, Registration};
use state::terms::TermId;
use state::{EntryId, LogIndex, MemberId, Term};

use super::Repair;
use super::notes::note_of;
use crate::consensus::data_loss::log_view::LogView;
use crate::consensus::raft_adapter::wire::{Message, MessageType};
use crate::history::{History, LastEntry, Origin, Relation, compare, differ};
use crate::repair::Wait;

/// Eight numbers, and a byte of flags.
const CONTENT_BYTES: u8 = 65;
/// The key of the field 100, and its length.
const HEAD: [u8; 3] = [0xa2, 0x06, CONTENT_BYTES];
pub(crate) const EVIDENCE_BYTES: usize = HEAD.len() + CONTENT_BYTES as usize;
/// Stands for a term id that the sender cannot tell.
const UNKNOWN: u64 = u64::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Evidence {
    /// The sender's directory. The index is 0 unless the sender has applied its registration.
    pub(super) sender: Registration,
    /// The directory that the message is for; all 0 if the sender knows none.
    receiver: Registration,
    /// The sender's last committed entry.
    pub(super) committed: EntryId,
    committed_id: Option<TermId>,
    /// Of the entry that an append follows, or that a heartbeat commits.
    named_id: Option<TermId>,
    pub(crate) is_fenced: bool,
    /// All members continue from the sender's log.
    is_resuming: bool,
    /// The message has waited for the disk, and the sender has reached a later term meanwhile.
    is_of_later_term: bool,
}

impl Evidence {
    /// Of a fenced directory without entries.
    pub(super) fn of_applicant(directory: Registration) -> Evidence {
        Evidence {
            sender: Registration { index: 0, ..directory },
            receiver: Registration::default(),
            committed: EntryId::default(),
            committed_id: None,
            named_id: None,
            is_fenced: true,
            is_resuming: false,
            is_of_later_term: false,
        }
    }

    /// The sender's log up to its last committed entry.
    fn committed_log(&self) -> LastEntry {
        let term = Some(self.committed.term.0).filter(|term| *term != 0);
        LastEntry { index: self.committed.index.0, origin: Origin { term, id: self.committed_id } }
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_slice(&HEAD);
        for registration in [self.sender, self.receiver] {
            bytes.put_u64(registration.directory);
            bytes.put_u64(registration.index);
        }
        bytes.put_u64(self.committed.index.0);
        bytes.put_u64(self.committed.term.0);
        for id in [self.committed_id, self.named_id] {
            bytes.put_u64(id.map_or(UNKNOWN, |id| id.0));
        }
        let [encrypted, fenced, resuming, later] =
            [self.sender.is_encrypted, self.is_fenced, self.is_resuming, self.is_of_later_term]
                .map(u8::from);
        bytes.put_u8(encrypted | fenced << 1 | resuming << 2 | later << 3);
    }

    /// Takes it from the front of a message; `None` if the message has none.
    pub(crate) fn take(bytes: &mut Bytes) -> Option<Evidence> {
        if bytes.len() < EVIDENCE_BYTES || !bytes.starts_with(&HEAD) {
            return None;
        }
        bytes.advance(HEAD.len());
        let [sender, receiver] = [(); 2].map(|()| Registration {
            directory: bytes.get_u64(),
            index: bytes.get_u64(),
            is_encrypted: false,
        });
        let committed = EntryId { index: LogIndex(bytes.get_u64()), term: Term(bytes.get_u64()) };
        let [committed_id, named_id] =
            [(); 2].map(|()| Some(TermId(bytes.get_u64())).filter(|id| id.0 != UNKNOWN));
        let flags = bytes.get_u8();
        let [is_encrypted, is_fenced, is_resuming, is_of_later_term] =
            [1, 2, 4, 8].map(|flag| flags & flag != 0);
        let sender = Registration { is_encrypted, ..sender };
        Some(Evidence {
            sender,
            receiver,
            committed,
            committed_id,
            named_id,
            is_fenced,
            is_resuming,
            is_of_later_term,
        })
    }

    /// Whether the sender has reached the format level for repairs.
    pub(crate) fn has_repair_level(&self) -> bool {
        self.sender.directory != DirectoryId::MISSING.0
    }
}

/// Whether the directory of `registered` has taken the place of `directory`. A member that lags behind knows only an earlier one.
fn replaces(registered: Registration, directory: Registration) -> bool {
    registered.directory != directory.directory
        && registered.index > directory.index
        && !mutants::is(Mutant::DirectoryIdIgnored)
}

/// The log of this member.
struct OwnLog<'a>(&'a Repair, LogView<'a>);

impl History for OwnLog<'_> {
    fn last_index(&self) -> u64 {
        self.1.last_index()
    }

    fn origin_of(&self, index: u64) -> Origin {
        Origin { term: self.1.term_at(index), id: self.0.term_id_at(self.1, index) }
    }
}

impl Repair {
    pub(crate) fn evidence_for_message(&self, log: LogView<'_>, message: &Message) -> Evidence {
        let named_id = match message.get_msg_type() {
            // It may have waited for the disk while the log was replaced.
            _ if message.term != log.term() => None,
            MessageType::MsgAppend => self.term_id_at(log, message.index),
            MessageType::MsgHeartbeat => self.term_id_at(log, message.commit),
            _ => None,
        };
        let is_of_later_term = message.term < log.term();
        Evidence { named_id, is_of_later_term, ..self.evidence_for(log, MemberId(message.to)) }
    }

    pub(super) fn evidence_for(&self, log: LogView<'_>, to: MemberId) -> Evidence {
        let committed = log.committed();
        let term = Term(log.term_at(committed).unwrap_or(0));
        Evidence {
            sender: self.own_directory(log),
            receiver: self.registration_of(log, to).unwrap_or_default(),
            committed: EntryId { index: LogIndex(committed), term },
            committed_id: self.term_id_at(log, committed),
            named_id: None,
            is_fenced: self.is_fenced(),
            is_resuming: !self.resumed.is_empty(),
            is_of_later_term: false,
        }
    }

    fn own_directory(&self, log: LogView<'_>) -> Registration {
        let index = self.directory.registered_at.0;
        Registration { index, ..self.own_registration(log).unwrap_or_default() }
    }

    /// Whether raft may see a message of this member's lineage.
    pub(crate) fn accepts(
        &mut self,
        log: LogView<'_>,
        message: &Message,
        evidence: Option<&Evidence>,
    ) -> bool {
        use MessageType as M;
        let (from, kind) = (MemberId(message.from), message.get_msg_type());
        let asks_for_vote = matches!(kind, M::MsgRequestVote | M::MsgRequestPreVote);
        if asks_for_vote && log.abstains() {
            return false;
        }
        let Some(evidence) = evidence else { return !self.is_fenced() };
        if kind == M::MsgAppend && self.has_twin_entry(log, message, evidence) {
            self.object(from, evidence, Wait::OtherHistory);
        }
        // A ReadIndex request has no term, and the response to a pre-vote may have that of its request.
        let is_senders_term =
            message.term != 0 && kind != M::MsgRequestPreVoteResponse && !evidence.is_of_later_term;
        let term = is_senders_term.then_some(message.term);
        if !self.examine(log, from, term, evidence) {
            return false;
        }
        let is_vote = matches!(kind, M::MsgRequestVoteResponse | M::MsgRequestPreVoteResponse);
        if mutants::is(Mutant::FencedMemberVotes) && (is_vote || asks_for_vote) {
            return true;
        }
        let is_counted = is_vote
            || matches!(kind, M::MsgAppendResponse | M::MsgHeartbeatResponse | M::MsgReadIndex);
        if self.is_replaced_by(log, evidence) {
            // A member without entries sends nothing by itself, and would never get its verdict.
            self.respond_to(from);
        }
        if !self.is_addressed(log, evidence)
            || !self.is_registered(log, from, evidence)
            || is_counted && self.is_being_replaced(log, from, evidence.sender)
            || is_vote && !message.reject && self.must_not_win(log)
        {
            return false;
        }
        if self.is_fenced() {
            self.caught_up_at.get_or_insert(evidence.committed.index.0);
            // The candidate has applied the registration of this directory, or has seen the logs of all members.
            let is_recovered = log.waits_for_recovery()
                || log.last_index() == 0 && evidence.committed.term.is_of_recovery();
            return !asks_for_vote || evidence.is_resuming || is_recovered;
        }
        true
    }

    /// Draws the conclusions from the evidence of a member in this term. Returns `false` if it has another history.
    pub(super) fn examine(
        &mut self,
        log: LogView<'_>,
        from: MemberId,
        term: Option<u64>,
        evidence: &Evidence,
    ) -> bool {
        let index = evidence.committed.index.0;
        // A leader has every entry that was committed up to its term.
        let must_have = log.is_leader() && term.is_some_and(|term| term <= log.term());
        // Within one history, a later entry never has an earlier term.
        let is_of_earlier_term = evidence.committed.term.0 != 0
            && Some(evidence.committed.term.0) < log.committed_term();
        let is_comparable = must_have || is_of_earlier_term || index <= log.committed();
        if is_comparable && self.lacks_committed_entry(log, evidence) {
            self.object(from, evidence, Wait::OtherHistory);
        }
        if self.has_other_history(from, evidence) {
            return false;
        }
        if self.is_registered(log, from, evidence) {
            self.note_directory(from, evidence);
        } else if is_comparable && !evidence.is_fenced && self.resumed.is_empty() {
            self.object(from, evidence, Wait::Replaced);
        }
        true
    }

    /// Whether this log is known not to have the sender's last committed entry.
    fn lacks_committed_entry(&self, log: LogView<'_>, evidence: &Evidence) -> bool {
        evidence.committed.index.0 > log.last_index()
            || compare(&evidence.committed_log(), &OwnLog(self, log)) == Relation::Different
    }

    /// Whether this log is proved to have all committed entries of the sender.
    pub(super) fn has_history_of(&self, log: LogView<'_>, evidence: &Evidence) -> bool {
        compare(&evidence.committed_log(), &OwnLog(self, log)).is_contained()
    }

    /// Whether raft would take an entry of an append for one of this log, although another leader has written it.
    fn has_twin_entry(&self, log: LogView<'_>, append: &Message, evidence: &Evidence) -> bool {
        let is_twin =
            |index, term, id| log.has_entry(index, term) && differ(self.term_id_at(log, index), id);
        let (mut term, mut id) = (append.log_term, evidence.named_id);
        let mut overlap = append.entries.iter().take_while(|entry| entry.index <= log.last_index());
        // A restored state counts as the first entry of term 1. Only a bootstrap writes further ones in that term.
        let is_of_bootstrap =
            append.entries.iter().any(|entry| entry.term == 1 && entry.index > log.last_index());
        is_of_bootstrap && self.is_just_restored(log)
            || is_twin(append.index, term, id)
            || overlap.any(|entry| {
                let named = note_of(entry).map_or(TermId::MISSING, |note| TermId(note.term_id));
                if named != TermId::MISSING || entry.term != term {
                    (term, id) = (entry.term, Some(named));
                }
                is_twin(entry.index, term, id)
            })
    }

    /// Whether a heartbeat commits an entry that this member has acknowledged, and in whose place it has an older one.
    pub(crate) fn commits_lost_entry(
        &self,
        log: LogView<'_>,
        message: &Message,
        evidence: &Evidence,
    ) -> bool {
        message.get_msg_type() == MessageType::MsgHeartbeat
            && message.term >= log.term()
            && differ(self.term_id_at(log, message.commit), evidence.named_id)
    }

    /// Whether the sender means this directory. What a leader knows about the log of another one would commit wrong entries here.
    fn is_addressed(&self, log: LogView<'_>, evidence: &Evidence) -> bool {
        let own = self.own_directory(log);
        match self.is_fenced() {
            _ if !self.resumed.is_empty() => true,
            true => {
                own.directory != DirectoryId::MISSING.0
                    && evidence.receiver.directory == own.directory
            }
            false => !replaces(evidence.receiver, own),
        }
    }

    /// Whether the sender knows a later directory of this member, which still votes with this one.
    pub(super) fn is_replaced_by(&self, log: LogView<'_>, evidence: &Evidence) -> bool {
        !self.is_fenced() && replaces(evidence.receiver, self.own_directory(log))
    }

    /// Whether the sender's directory speaks for its member.
    pub(super) fn is_registered(
        &self,
        log: LogView<'_>,
        from: MemberId,
        evidence: &Evidence,
    ) -> bool {
        match self.registration_of(log, from) {
            _ if evidence.is_resuming => evidence.receiver.directory == self.directory.id.0,
            Some(registered) if evidence.is_fenced => {
                registered.directory == evidence.sender.directory
            }
            Some(registered) => !replaces(registered, evidence.sender),
            None => !evidence.is_fenced,
        }
    }

    /// Whether the log registers another directory. That entry may be committed.
    fn is_being_replaced(
        &self,
        log: LogView<'_>,
        member: MemberId,
        directory: Registration,
    ) -> bool {
        self.resumed.is_empty()
            && self
                .logged_registration_of(log, member)
                .is_some_and(|logged| replaces(logged, directory))
    }

    /// Whether an election of this member would count its own replaced directory, or would drop a committed entry.
    fn must_not_win(&self, log: LogView<'_>) -> bool {
        let (member, own) = (log.member(), self.own_directory(log));
        self.must_not_lead()
            || self.is_being_replaced(log, member, own)
            || self.registration_of(log, member).is_some_and(|registered| replaces(registered, own))
            || self.newer_members(log).next().is_some()
            || self.yields_first_election(log)
    }
}

#[test]
fn evidence_is_read_back_and_skipped_by_older_releases() {
    use crate::consensus::raft_adapter::wire;
    let evidence = Evidence {
        sender: Registration { directory: 1, index: 2, is_encrypted: true },
        receiver: Registration { directory: 3, index: 4, is_encrypted: false },
        committed: EntryId { index: LogIndex(5), term: Term(6) },
        committed_id: Some(TermId(7)),
        named_id: None,
        is_fenced: false,
        is_resuming: true,
        is_of_later_term: true,
    };
    let message = Message { term: 9, ..Message::default() };
    let mut bytes = wire::encode(&evidence, &message).slice(1..);
    assert_eq!(wire::decode(&bytes).expect("an unknown field").term, 9);
    assert_eq!(Evidence::take(&mut bytes.slice(..EVIDENCE_BYTES - 1)), None);
    assert_eq!(Evidence::take(&mut bytes), Some(evidence));
    assert_eq!(wire::decode(&bytes).expect("the rest"), message);
}
