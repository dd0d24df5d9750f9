//! Commands that the member proposes itself: its alarm, renewals and expiries of leases, the time.
//!
//! ```text
//! member or quota is full ──▶ Alarm ─── applied ─▶ the replies that waited for it are sent
//! lease due, renewal asked ─▶ lessor ─▶ LeaseExpire, LeaseRenew
//! leases, and an idle log ──▶ empty LeaseRenew: it carries the time
//! ```
//!
//! Such a command may get lost when the leader changes or the queue of the log is full: each is
//! proposed again until it has taken effect. No client waits for its reply. Commands about leases
//! and time are never forwarded to another leader.

use bytes::Bytes;
use prost::Message;
use state::command::{Alarm, Command, LeaseRenew, Operation};
use state::mutants::{self, Mutant};
use state::outcome::AlarmType;
use state::{ClusterTime, RequestId};

use super::{Applier, ApplierOutputs};
use crate::limits::{
    LEASE_TIME_MARK_MS_MAX, LEASE_TIME_MARK_MS_MIN, OWN_COMMAND_PAUSE_MS, OWN_COMMAND_RETRY_MS,
};
use crate::messages::{ApplierOutput, ConsensusInput};

/// The shortest interval right after an election.
const LEASE_TIME_MARK_MS_FIRST: u64 = 200;

/// Time after which the end of the alarm of a full member is proposed again. Writes are rejected
/// until it is applied.
const CLEAR_RETRY_MS: u64 = 1000;

/// This member's alarm, proposed and not applied.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingAlarm {
    pub(super) request: RequestId,
    /// See [`Alarm::is_member_full`].
    pub(super) is_member_full: bool,
    /// When to propose it again.
    retry: ClusterTime,
}

impl Applier {
    /// Whether the quota, the disk and the memory of this member concern the cluster. They do not
    /// if it has no vote, or if it applies entries from before it was added.
    pub(super) fn raises_alarms(&self) -> bool {
        let members = &self.state.tables().members;
        let is_voter = members.get(self.member).is_some_and(|own| !own.is_learner);
        is_voter || members.iter().next().is_none() || mutants::is(Mutant::LearnerRaisesAlarm)
    }

    pub(super) fn raise_nospace(
        &mut self,
        is_member_full: bool,
        now: ClusterTime,
        outputs: &mut dyn ApplierOutputs,
    ) {
        let alarm = AlarmType::NO_SPACE.number();
        let raise = Alarm { action: 1, member: self.member.0, alarm, is_member_full };
        let request = self.propose(Operation::Alarm(raise), outputs);
        let retry = ClusterTime(now.0.saturating_add(OWN_COMMAND_RETRY_MS));
        self.alarm = Some(PendingAlarm { request, is_member_full, retry });
    }

    pub(super) fn clear_full_alarm(&mut self, now: ClusterTime, outputs: &mut dyn ApplierOutputs) {
        let is_active = self.state.tables().alarms.full_members().contains(&self.member);
        if is_active && self.alarm.is_none() && !self.lacks_snapshot && now >= self.clear_retry {
            let alarm = AlarmType::NO_SPACE.number();
            let clear = Alarm { action: 2, member: self.member.0, alarm, is_member_full: true };
            self.propose(Operation::Alarm(clear), outputs);
            self.clear_retry = ClusterTime(now.0.saturating_add(CLEAR_RETRY_MS));
        }
    }

    /// The log refused one of the member's own commands. It is proposed again after a pause. Without
    /// the pause it would be proposed and refused in a loop, which never reads the report of the disk
    /// that makes room.
    pub(super) fn refused(&mut self, request: RequestId, now: ClusterTime) {
        match &mut self.alarm {
            Some(alarm) if alarm.request == request => {
                alarm.retry = ClusterTime(now.0.saturating_add(OWN_COMMAND_PAUSE_MS));
            }
            _ => {
                self.time_proposed = now;
                self.lessor.refused(now);
                self.tenants.refused();
            }
        }
    }

    pub(super) fn propose_due(&mut self, now: ClusterTime, outputs: &mut dyn ApplierOutputs) {
        if let Some(alarm) = self.alarm.filter(|alarm| alarm.retry <= now) {
            self.raise_nospace(alarm.is_member_full, now, outputs);
        }
        let mut due = Vec::new();
        self.lessor.due(self.state.leases(), now, |operation| due.push(operation));
        self.due_in_tenants(now, &mut due);
        if due.is_empty() && self.is_time_due(now) {
            self.time_proposed = now;
            due.push(Operation::LeaseRenew(LeaseRenew::default()));
        }
        for operation in due {
            // The state checks the term of an expiry, which only matters if the expiry can outlive its term.
            if mutants::is(Mutant::ExpiryWithoutTerm)
                && matches!(operation, Operation::LeaseExpire(_))
            {
                self.propose(operation, outputs);
                continue;
            }
            let (term, (request, command)) = (self.status.term, self.own_command(operation));
            let proposal = ConsensusInput::ProposeAsLeader { term, request, command };
            outputs.emit(ApplierOutput::Consensus(proposal));
        }
    }

    /// Whether the last entry is so old that a restart would prolong leases and tokens by too much: time after it is lost.
    fn is_time_due(&mut self, now: ClusterTime) -> bool {
        let Some(leads_for_ms) = self.lessor.leads_for_ms(now) else { return false };
        let newest = self.state.time().max(self.time_proposed);
        let idle_ms = now.0.saturating_sub(newest.0);
        let returned = self.status.returned_members;
        let has_returned = std::mem::replace(&mut self.returned_members, returned) != returned;
        if idle_ms < LEASE_TIME_MARK_MS_FIRST {
            return false;
        }

        // It visits all keyspaces, and changes only with an entry.
        let applied = self.state.applied();
        self.first_deadline.take_if(|(index, _)| *index != applied);
        let (_, deadline) =
            *self.first_deadline.get_or_insert_with(|| (applied, self.state.first_deadline()));
        let Some(deadline) = deadline else { return false };

        // A member that was away has not counted the time since the last entry, and may be elected.
        let halfway_ms = if has_returned { 0 } else { deadline.0.saturating_sub(newest.0) / 2 };
        let interval_ms = halfway_ms.clamp(LEASE_TIME_MARK_MS_MIN, LEASE_TIME_MARK_MS_MAX);
        // A member that is elected right after its start loses this time, and restarts come in
        // series. So a new leader logs it more often.
        idle_ms >= interval_ms.min(leads_for_ms / 2)
    }

    pub(super) fn propose(
        &mut self,
        operation: Operation,
        outputs: &mut dyn ApplierOutputs,
    ) -> RequestId {
        let (request, command) = self.own_command(operation);
        outputs.emit(ApplierOutput::Consensus(ConsensusInput::Propose { request, command }));
        request
    }

    fn own_command(&mut self, operation: Operation) -> (RequestId, Bytes) {
        self.own_commands += 1;
        let request = self.request_ids.of_member(self.own_commands);
        (request, Bytes::from(Command::of_member(request, operation).encode_to_vec()))
    }
}
