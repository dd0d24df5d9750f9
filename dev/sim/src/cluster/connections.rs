//! Members connect to each other, exchange handshakes, and ask each other for reports before they start.

use replication::messages::ConsensusInput;
use replication::roster::{ClusterReport, ConnectionRejected, Envelope, Handshake};
use start_plan::{Flags, Founder, Reason, check_join};
use state::repair::DirectoryId;
use state::{FormatLevel, LogIndex, MemberId, Term};

use super::member::Member;
use super::settings::{CLUSTER, LEARNERS_MAX};
use super::{Cluster, Event, Run};
use crate::checks::Violation;

/// Time between two attempts to connect.
const RECONNECT_MS: u64 = 500;
/// Time between two attempts of a new member to start.
const JOIN_MS: u64 = 300;

impl Member {
    /// Its report, if it runs.
    pub(super) fn report(&self) -> Option<ClusterReport> {
        let running = self.running.as_ref()?;
        let state = running.applier.state();
        Some(running.roster.report_at(state.applied(), state.tables()))
    }

    /// What it sends when it connects to another member.
    pub(super) fn handshake(&self, to: MemberId) -> Handshake {
        let report = self.report().filter(|_| self.highest_level > FormatLevel::FIRST);
        report.map(|report| report.handshake(self.id, to)).unwrap_or_default()
    }

    /// What `from` learns when it connects to this member: a report, that it was expelled, or nothing.
    pub(super) fn respond(&self, envelope: Envelope) -> Response {
        let (Some(running), Some(report)) = (&self.running, self.report()) else {
            return Response::Nothing;
        };
        match running.roster.admit(envelope) {
            Ok(()) => {
                let handshake = report.handshake(self.id, envelope.from);
                Response::Admitted(ConsensusInput::Connected { from: self.id, handshake })
            }
            Err(ConnectionRejected::Removed(_)) => {
                let is_recorded = self.highest_level > FormatLevel::FIRST;
                Response::Rejected(ConsensusInput::Expelled { by: self.id, is_recorded })
            }
            Err(ConnectionRejected::OtherCluster(_) | ConnectionRejected::OtherMember(_)) => {
                Response::Nothing
            }
        }
    }
}

/// The outcome of a connection, with the input for the member that has opened it.
pub(super) enum Response {
    Admitted(ConsensusInput),
    Rejected(ConsensusInput),
    Nothing,
}

impl Cluster {
    /// A member connects to another one, or tries it again later.
    pub(super) fn connect_members(&mut self, run: Run, to: MemberId) -> Result<(), Violation> {
        let from = run.member;
        if !self.can_connect(from, to) {
            self.after(RECONNECT_MS, Event::Connect(run, to));
            return Ok(());
        }
        match self.members[&to].respond(Envelope { cluster: CLUSTER, from, to }) {
            Response::Admitted(report) => {
                let handshake = self.members[&from].handshake(to);
                self.consensus(to, ConsensusInput::Connected { from, handshake })?;
                // A report may be outdated when it arrives.
                let delay = self.delay(self.settings.network.late_ms);
                let recoveries = self.tables_of(to).map(|tables| tables.recoveries.clone());
                if let Some(recoveries) = recoveries.filter(|all| all.epoch() > 0) {
                    let input = ConsensusInput::Recoveries { from: to, recoveries };
                    self.after(delay, Event::Report(run, input));
                }
                self.after(delay, Event::Report(run, report));
                Ok(())
            }
            Response::Rejected(expelled) => self.consensus(from, expelled),
            Response::Nothing => Ok(()),
        }
    }

    pub(super) fn can_connect(&self, from: MemberId, to: MemberId) -> bool {
        !self.network.is_cut(from, to) && !self.network.is_cut(to, from)
    }

    /// The report of a member, if `asking` gets it now.
    pub(super) fn report_of(&self, asking: MemberId, member: MemberId) -> Option<ClusterReport> {
        let responds = self.can_connect(asking, member) && !self.is_paused(member);
        self.members[&member].report().filter(|_| responds)
    }

    /// The reports that a member gets from all others.
    pub(super) fn reports_for(&self, asking: MemberId) -> Vec<ClusterReport> {
        let others = self.members.keys().filter(|other| **other != asking);
        others.filter_map(|other| self.report_of(asking, *other)).collect()
    }

    /// Whether a member may start. A new one looks first whether the cluster knows it, and tries again later.
    pub(super) fn may_start(&mut self, id: MemberId) -> Result<bool, Violation> {
        if id.0 <= self.settings.members || self.members[&id].run > 0 {
            return Ok(true);
        }
        let mut running = self.members.values().filter_map(|member| member.running.as_ref());
        if running.any(|running| running.applier.state().tables().members.was_removed(id)) {
            self.member(id).is_retired = true;
            return Ok(false);
        }
        let reports = self.reports_for(id);
        let Some(report) = reports.iter().find(|report| report.member(id).is_some()) else {
            self.after(JOIN_MS, Event::Start(id));
            return Ok(false);
        };
        let joined = check_join(id, self.members[&id].highest_level, LEARNERS_MAX, report);
        joined.map(|()| true).map_err(|error| format!("{id} does not join: {error}"))
    }

    /// A member that has all its data must never be taken for an older copy. Returns whether it starts.
    pub(super) fn check_restart(&mut self, id: MemberId) -> Result<bool, Violation> {
        let member = &self.members[&id];
        let consensus = &member.running.as_ref().expect("it has just started").consensus;
        let (last, term) = (consensus.last_entry().index, consensus.status().term);
        let check = |report| member.check_restart(last, term, report);
        let checked = self.reports_for(id).iter().try_for_each(check);
        match checked {
            Ok(()) => Ok(true),
            Err(Reason::Superseded(proof)) => self.superseded(&proof).map(|()| false),
            Err(error) => Err(format!("{id} does not start: {error}")),
        }
    }
}

impl Member {
    /// Without repairs, so that every proof against its directory is an error.
    pub(super) fn check_restart(
        &self,
        last: LogIndex,
        term: Term,
        report: &ClusterReport,
    ) -> Result<(), Reason> {
        let flags =
            Flags::new(Founder { cluster: self.cluster, member: self.id }, DirectoryId::MISSING);
        let flags = Flags { highest_level: self.highest_level, auto_repair: false, ..flags };
        start_plan::check_restart(&flags, self.cluster, self.id, (last, term), report)
    }
}
