//! Commands that the member proposes itself: its alarm, renewals and expiries of leases, the time.
//!
//! ```text
//! disk full, quota reached ─▶ Alarm ─── applied ─▶ the replies that waited for it are sent
//! lease due, renewal asked ─▶ lessor ─▶ LeaseExpire, LeaseRenew
//! leases, and an idle log ──▶ empty LeaseRenew: it carries the time
//! ```
//!
//! Such a command may get lost when the leader changes or the log has no room: each is proposed again
//! until it has taken effect. No client waits for its reply. Commands about leases and time are never forwarded to another leader.

use bytes::Bytes;
use prost::Message;
use state::command::{Alarm, Command, LeaseRenew, Operation};
use state::mutants::{self, Mutant};
use state::outcome::AlarmType;
use state::{ClusterTime, RequestId};

use super::{Applier, ApplierOutputs};
use crate::limits::{
    LEASE_RENEWAL_INTERVAL_MS, LEASE_TIME_MARK_MS, OWN_COMMAND_PAUSE_MS, OWN_COMMAND_RETRY_MS,
};
use crate::messages::{ApplierOutput, ConsensusInput};

/// The same for the leader of several members.
const LEASE_TIME_MARK_MS_MAX: u64 = 1000;
/// The same right after its election.
const LEASE_TIME_MARK_MS_MIN: u64 = 200;
/// Between these two, the interval is the age of the term divided by this.
const LEASE_TIME_MARKS_PER_TERM: u64 = 20;

/// How long after a renewal an idle leader logs the time more often. For rarer renewals, that would take more syncs than it saves.
const RENEWALS_EXPECTED_MS: u64 = 60_000;

/// Time after which the end of the disk's alarm is proposed again. Writes are rejected until it is applied.
const CLEAR_RETRY_MS: u64 = 1000;

/// This member's alarm, proposed and not applied.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingAlarm {
    pub(super) request: RequestId,
    /// See [`Alarm::is_disk`].
    pub(super) is_disk: bool,
    /// When to propose it again.
    retry: ClusterTime,
}

impl Applier {
    /// Whether the quota and the disk of this member concern the cluster. They do not if it has no vote, or if it applies entries
    /// from before it was added.
    pub(super) fn raises_alarms(&self) -> bool {
        let members = &self.state.tables().members;
        let is_voter = members.get(self.member).is_some_and(|own| !own.is_learner);
        is_voter || members.iter().next().is_none() || mutants::is(Mutant::LearnerRaisesAlarm)
    }

    pub(super) fn raise_nospace(
        &mut self,
        is_disk: bool,
        now: ClusterTime,
        outputs: &mut dyn ApplierOutputs,
    ) {
        let alarm = AlarmType::NO_SPACE.number();
        let raise = Alarm { action: 1, member: self.member.0, alarm, is_disk };
        let request = self.propose(Operation::Alarm(raise), outputs);
        let retry = ClusterTime(now.0.saturating_add(OWN_COMMAND_RETRY_MS));
        self.alarm = Some(PendingAlarm { request, is_disk, retry });
    }

    pub(super) fn clear_disk_alarm(&mut self, now: ClusterTime, outputs: &mut dyn ApplierOutputs) {
        let is_active = self.state.tables().alarms.full_disks().contains(&self.member);
        if is_active && self.alarm.is_none() && !self.lacks_snapshot && now >= self.clear_retry {
            let alarm = AlarmType::NO_SPACE.number();
            let clear = Alarm { action: 2, member: self.member.0, alarm, is_disk: true };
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
            self.raise_nospace(alarm.is_disk, now, outputs);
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
    fn is_time_due(&self, now: ClusterTime) -> bool {
        let Some(leads_for_ms) = self.lessor.leads_for_ms(now) else { return false };
        // A member that is elected right after its start loses this time, and restarts come in series. So a new leader logs it more often.
        let interval_ms = if self.state.tables().members.iter().count() > 1 {
            // A renewal needs a recent batch to get its response at once.
            let is_renewing = self
                .last_renewal
                .is_some_and(|at| now.0.saturating_sub(at.0) <= RENEWALS_EXPECTED_MS);
            let ms_max =
                if is_renewing { LEASE_RENEWAL_INTERVAL_MS } else { LEASE_TIME_MARK_MS_MAX };
            (leads_for_ms / LEASE_TIME_MARKS_PER_TERM).clamp(LEASE_TIME_MARK_MS_MIN, ms_max)
        } else {
            LEASE_TIME_MARK_MS
        };
        let newest = self.state.time().max(self.time_proposed);
        let late = now.0 >= newest.0.saturating_add(interval_ms);
        late && self.state.has_deadlines()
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
