//! The position from which a recovery is planned, and the entry that begins it.

use prost::Message as _;
use raft::RawNode;
use state::members::MembershipEntry;
use state::recovery::Recovery;
use state::view::Tables;
use state::{EntryId, LogIndex, MemberId, Term};

use super::recovery::spare_directory;
use crate::consensus::Consensus;
use crate::consensus::raft_adapter::raft_storage::RaftStorage;
use crate::consensus::raft_adapter::wire::{self, ConfState, Message, MessageType};
use crate::messages::MembershipChange;
use crate::recovery::Position;
use crate::wal::{self, EntryKind};

/// The request of the entry, for which no client waits. Stored entries have this number.
const REQUEST: u64 = 1;

impl Consensus {
    /// What a plan needs to know about this member.
    pub fn position(&self) -> Position {
        let (raft, log) = (&self.raw.raft, &self.raw.raft.raft_log);
        let members = raft.prs().conf().to_conf_state();
        let leaderless_ms = self.liveness.leaderless_ms(self.config.tick_ms);
        let mut terms = raft.store().terms().clone();
        terms.remove_before(log.committed);
        Position {
            member: self.config.member.0,
            term: raft.term,
            committed: log.committed,
            last: log.last_index(),
            terms: terms.first_entries().collect(),
            voters: members.voters,
            learners: members.learners,
            alive: self.liveness.alive(raft),
            hears_leader: self.view().hears_leader(),
            leaderless_ms,
            is_leaving: self.membership.is_retired() || self.view().has_own_removal(),
            is_installing: self.view().lacks_state(),
            epoch: self.tables.as_ref().map_or(0, |tables| tables.recoveries.epoch()),
            directory: self.repair.own_registration(self.view()),
            is_fenced: self.repair.is_fenced(),
            other_histories: self
                .repair
                .other_histories(self.view())
                .iter()
                .map(|member| member.0)
                .collect(),
            can_rehearse: true,
            encrypted: self.tables.as_deref().map(encrypted_members).unwrap_or_default(),
            plan: self.recovering.stage().map(|(plan, _)| plan),
            stage: self.recovering.stage().map_or(0, |(_, stage)| stage.into()),
            fork: self.recovering.fork(self.view()),
            contacts: Vec::new(),
            term_ids: self.repair.term_ids(self.view()),
            spare_directory: Some(spare_directory(self.view())),
            proved: self.repair.proved_members(self.view()),
            verdicts: self.repair.verdicts(),
            lacks_mount: false,
            can_store: Some(self.can_store()),
        }
    }

    /// A full disk may be unable to apply its own alarm, and full memory shows only in the alarm.
    /// A disk that hangs causes no lag if it keeps the whole cluster from committing.
    fn can_store(&self) -> bool {
        let has_alarm =
            |tables: &Tables| tables.alarms.full_members().contains(&self.config.member);
        !self.disk_room.is_used_up()
            && !self.is_disk_hanging()
            && !self.tables.as_deref().is_some_and(has_alarm)
    }

    /// Raft takes the entry as if a leader had sent it, so it is written and applied like any other.
    pub(super) fn append_recovery(&mut self, recovery: &Recovery) {
        let (member, mut last, term) = (self.config.member, self.last_entry(), recovery.term);
        let log = &self.raw.raft.raft_log;
        if Term(recovery.agreed_term).is_of_recovery()
            && log.match_term(log.committed, recovery.agreed_term)
        {
            // The later entries are from the leader of an expired attempt. Their commit would confirm it, although this one may fail.
            last = EntryId { index: LogIndex(log.committed), term: Term(recovery.agreed_term) };
        }
        let context = MembershipEntry {
            id: member.0,
            recovery: Some(recovery.clone()),
            request: REQUEST,
            ..MembershipEntry::default()
        };
        let data = wire::encode_conf_change(MembershipChange::Voter(member));
        let entry = wal::Entry {
            term,
            kind: EntryKind::ConfChange,
            data,
            context: context.encode_to_vec().into(),
        };
        let mut append = Message::default();
        append.set_msg_type(MessageType::MsgAppend);
        (append.from, append.to, append.term) = (member.0, member.0, term);
        (append.index, append.log_term, append.commit) =
            (last.index.0, last.term.0, last.index.0 + 1);
        append.set_entries(vec![wire::from_log(append.commit, entry)].into());
        let raft = &mut self.raw.raft;
        raft.become_follower(term, 0);
        // It may have asked for a snapshot, and would then take no entries.
        raft.pending_request_snapshot = 0;
        let sent = raft.msgs.len();
        raft.handle_append_entries(&append);
        raft.msgs.truncate(sent);
    }
}

fn encrypted_members(tables: &Tables) -> Vec<u64> {
    let is_encrypted =
        |id: &u64| tables.repairs.registration(MemberId(*id)).is_some_and(|it| it.is_encrypted);
    tables.members.iter().map(|member| member.id).filter(is_encrypted).collect()
}

/// Makes voters of the survivors among `members`, and removes the others. The source is a voter already.
pub(crate) fn keep_survivors(
    raw: &mut RawNode<RaftStorage>,
    mut members: ConfState,
    recovery: &Recovery,
) -> ConfState {
    let all: Vec<u64> = members.voters.iter().chain(&members.learners).copied().collect();
    for id in all.into_iter().map(MemberId) {
        let change = match recovery.agreed_index(id) {
            Some(_) => MembershipChange::Voter(id),
            None => MembershipChange::Removed(id),
        };
        // Raft refuses only to remove the last voter, and does that on every member.
        members = raw.apply_conf_change(&wire::conf_change(change)).unwrap_or(members);
    }
    members
}
