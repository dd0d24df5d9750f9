//! Executes the operation of a command in one keyspace.

use bytes::Bytes;
use prost::Message;

use super::Keyspace;
use crate::alarms;
use crate::auth::needs;
use crate::command::{
    Alarm, Compact, Downgrade, LeaseExpire, LeaseGrant, LeaseRenew, MemberUpdate, Operation,
    Principal, Publish,
};
use crate::engine::EngineError;
use crate::format_level::FormatLevel;
use crate::lease::{self, LeaseRow};
use crate::limits::LEASE_TTL_MAX_S;
use crate::members::{self, Member};
use crate::mutants::{self, Mutant};
use crate::mvcc::write::{Change, Steps};
use crate::outcome::{AlarmMember, AlarmType, CommandResult, Outcome, Refusal};
use crate::schema::{Table, meta};
use crate::types::{LeaseId, MemberId, Revision, Term};
use crate::view::Tables;

impl Keyspace {
    /// Refuses what an alarm forbids, or what the principal may not do. `cluster` are the tables of `default`.
    pub(crate) fn admit(
        &self,
        cluster: &Tables,
        principal: &Principal,
        operation: &Operation,
    ) -> Result<(), Refusal> {
        self.tables.check_alarms(operation)?;
        self.admit_while_following(operation)?;
        needs::permit(&self.tables.rights(cluster, principal), &self.leases, operation)
    }

    pub(crate) fn apply_operation(
        &mut self,
        term: Term,
        operation: Operation,
        steps: &mut Steps<'_>,
    ) -> Result<CommandResult, EngineError> {
        Ok(match operation {
            Operation::Put(put) => match self.check_put(&put) {
                Err(refusal) => Err(refusal),
                Ok(()) => {
                    let outcome =
                        self.change(steps, |keyspace, change| keyspace.put(change, &put))?;
                    Ok(Outcome::Put(outcome))
                }
            },
            Operation::DeleteRange(delete) => {
                let outcome =
                    self.change(steps, |keyspace, change| keyspace.delete_range(change, &delete))?;
                Ok(Outcome::DeleteRange(outcome))
            }
            Operation::Txn(txn) => {
                self.change(steps, |keyspace, change| keyspace.txn(change, &txn))?.map(Outcome::Txn)
            }
            Operation::Replay(replay) => match self.check_replayed(replay.revision) {
                Err(refusal) => Err(refusal),
                Ok(()) => {
                    let txn = replay.txn.expect("decoding refuses a replay without a change");
                    self.change(steps, |keyspace, change| keyspace.txn(change, &txn))?
                        .map(Outcome::Txn)
                }
            },
            Operation::Range(_) => Ok(Outcome::Done),
            // The caller executes these where they are allowed.
            Operation::InKeyspace(_)
            | Operation::Keyspace(_)
            | Operation::DeleteInSteps(_)
            | Operation::DeleteStep(_) => Err(Refusal::PermissionDenied),
            Operation::Compact(compact) => self.apply_compact(&compact),
            Operation::LeaseGrant(grant) => self.apply_grant(&grant),
            Operation::LeaseRevoke(revoke) => self.apply_revoke(LeaseId(revoke.id), steps)?,
            Operation::LeaseExpire(expire) => self.apply_expire(term, &expire, steps)?,
            Operation::LeaseRenew(renew) => self.apply_renew(&renew),
            Operation::Alarm(alarm) => self.apply_alarm(&alarm),
            Operation::Publish(publish) => self.apply_publish(publish),
            Operation::MemberUpdate(update) => self.apply_member_update(update),
            Operation::Downgrade(downgrade) => Ok(self.apply_downgrade(downgrade)),
            Operation::Placement(placement) => Ok(self.apply_placement(placement)),
            Operation::AllowRepair(allow) => self.allow_repair(allow),
            Operation::Auth(command) => self.apply_auth(command),
            Operation::RaiseLevel(raise) => Ok(self.raise_level(FormatLevel(raise.level))),
            Operation::ClusterVersion(decided) => {
                let version = Bytes::from(decided.version.clone());
                self.set_row(Table::Meta, Bytes::from_static(meta::CLUSTER_VERSION), version);
                std::sync::Arc::make_mut(&mut self.tables).cluster_version = Some(decided.version);
                Ok(Outcome::Done)
            }
        })
    }

    /// Runs one operation that may change keys, all at the next revision.
    fn change<T>(
        &mut self,
        steps: &mut Steps<'_>,
        run: impl FnOnce(&mut Keyspace, &mut Change<'_, '_>) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        let events_before = self.events.len();
        let mut change = Change::new(self.revision.next(), steps);
        let outcome = run(self, &mut change)?;

        self.write_step(&mut change)?;
        self.revision = change.revision();
        self.leave_unread(change.reads);
        if mutants::is(Mutant::EventsTwice) {
            self.events.extend_from_within(events_before..);
        }
        Ok(outcome)
    }

    fn apply_compact(&mut self, compact: &Compact) -> CommandResult {
        // Before the first compaction 0 is accepted once, as in etcd, where the mark starts at -1.
        if compact.revision <= self.compacted.map_or(-1, |compacted| compacted.0) {
            return Err(Refusal::Compacted);
        }
        if compact.revision > self.revision.0 {
            return Err(Refusal::FutureRevision);
        }
        self.compact(Revision(compact.revision));
        Ok(Outcome::Compact)
    }

    pub(crate) fn apply_grant(&mut self, grant: &LeaseGrant) -> CommandResult {
        if grant.ttl_s > LEASE_TTL_MAX_S {
            return Err(Refusal::LeaseTtlTooLarge);
        }
        let id = LeaseId(grant.id);
        if self.leases.contains(id) {
            return Err(Refusal::LeaseExists);
        }
        let ttl_s = grant.ttl_s.max(grant.ttl_min_s);
        self.leases.insert(id, ttl_s, lease::deadline(self.time, ttl_s));
        self.last_changes.leases = self.entry.index;
        self.write_lease(id);
        Ok(Outcome::LeaseGrant { id, ttl_s })
    }

    fn write_lease(&mut self, id: LeaseId) {
        let lease = self.leases.get(id).expect("the caller has just changed it");
        let row = LeaseRow {
            ttl_s: lease.ttl_s,
            deadline_ms: lease.deadline.0,
            runs_out: lease.runs_out,
            has_window: lease.has_window,
        };
        self.set_row(Table::Lease, lease::row_key(id), Bytes::from(row.encode_to_vec()));
    }

    fn apply_revoke(
        &mut self,
        id: LeaseId,
        steps: &mut Steps<'_>,
    ) -> Result<CommandResult, EngineError> {
        let Some(lease) = self.leases.remove(id) else { return Ok(Err(Refusal::LeaseNotFound)) };
        self.last_changes.leases = self.entry.index;
        self.delete_row(Table::Lease, lease::row_key(id));
        self.change(steps, |keyspace, change| {
            keyspace.delete_keys(change, lease.keys.into_iter())
        })?;
        Ok(Ok(Outcome::LeaseRevoke))
    }

    /// An expiry of a former leader is refused: the present one may have renewed the lease.
    fn apply_expire(
        &mut self,
        term: Term,
        expire: &LeaseExpire,
        steps: &mut Steps<'_>,
    ) -> Result<CommandResult, EngineError> {
        if expire.term != term.0 && !mutants::is(Mutant::ExpiryWithoutTerm) {
            return Ok(Err(Refusal::StaleTerm));
        }
        for id in expire.ids.iter().copied().map(LeaseId) {
            if self.leases.get(id).is_some_and(|lease| lease.deadline <= self.time) {
                // Revoking fails only if there is no such lease.
                let _ = self.apply_revoke(id, steps)?;
            }
        }
        Ok(Ok(Outcome::Done))
    }

    fn apply_renew(&mut self, renew: &LeaseRenew) -> CommandResult {
        for (id, at_ms) in renew.ids.iter().zip(&renew.at_ms) {
            let id = LeaseId(*id);
            if self
                .leases
                .renew(id, crate::types::ClusterTime(*at_ms), renew.opens_windows)
                .is_some()
            {
                self.write_lease(id);
            }
        }
        Ok(Outcome::Done)
    }

    /// Gives a lease its whole lifetime from now on.
    pub(crate) fn renew_now(&mut self, id: LeaseId) {
        let has_window = self.leases.get(id).is_some_and(|lease| lease.has_window);
        if self.leases.renew(id, self.time, has_window).is_some() {
            self.write_lease(id);
        }
    }

    pub(crate) fn apply_alarm(&mut self, request: &Alarm) -> CommandResult {
        const LIST: i32 = 0;
        const RAISE: i32 = 1;
        const CLEAR: i32 = 2;
        let kind = AlarmType::from_number(request.alarm);
        if request.action == LIST {
            let matches = |active: &AlarmMember| request.alarm == 0 || Some(active.alarm) == kind;
            return Ok(Outcome::Alarm(self.tables.alarms.iter().filter(matches).collect()));
        }
        if request.action != RAISE && request.action != CLEAR {
            return Err(Refusal::UnknownAlarmAction);
        }
        let Some(kind) = kind else { return Ok(Outcome::Alarm(Vec::new())) };
        let alarm = AlarmMember { member: MemberId(request.member), alarm: kind };
        let tables = std::sync::Arc::make_mut(&mut self.tables);
        if request.action == RAISE {
            if tables.alarms.insert(alarm, request.is_member_full) {
                let row = if request.is_member_full { alarms::FULL_MEMBER_ROW } else { b"" };
                self.set_row(Table::Alarm, alarms::row_key(alarm), Bytes::from_static(row));
            }
            return Ok(Outcome::Alarm(vec![alarm]));
        }
        let was_following = tables.alarms.is_following();
        // The quota may have been reached since the member proposed this. Below format level 4, either alarm is cleared.
        let is_other = request.is_member_full
            && tables.format_level >= FormatLevel::REPAIR
            && !tables.alarms.full_members().contains(&alarm.member);
        if is_other || !tables.alarms.remove(alarm) {
            return Ok(Outcome::Alarm(Vec::new()));
        }
        let is_following = tables.alarms.is_following();
        self.delete_row(Table::Alarm, alarms::row_key(alarm));
        if was_following && !is_following {
            self.renew_all_leases();
        }
        Ok(Outcome::Alarm(vec![alarm]))
    }

    fn apply_publish(&mut self, publish: Publish) -> CommandResult {
        // A member that has been removed meanwhile stays removed.
        if let Some(member) = self.tables.members.get(MemberId(publish.member)) {
            let (name, client_urls) = (publish.name, publish.client_urls);
            let applied = publish.applied.max(member.applied);
            self.set_member(Member { name, client_urls, applied, ..member.clone() });
        }
        Ok(Outcome::Done)
    }

    fn apply_member_update(&mut self, update: MemberUpdate) -> CommandResult {
        let id = MemberId(update.member);
        let members = &self.tables.members;
        let member = members.get(id).cloned().ok_or(Refusal::MemberNotFound)?;
        members.check_urls(id, &update.peer_urls)?;
        self.set_member(Member { peer_urls: update.peer_urls, ..member });
        Ok(self.members_outcome())
    }

    fn apply_downgrade(&mut self, downgrade: Downgrade) -> Outcome {
        let key = Bytes::from_static(meta::DOWNGRADE_TARGET);
        let target = Some(downgrade.target_version).filter(|version| !version.is_empty());
        match &target {
            Some(version) => self.set_row(Table::Meta, key, Bytes::from(version.clone())),
            None => self.delete_row(Table::Meta, key),
        }
        std::sync::Arc::make_mut(&mut self.tables).downgrade_target = target;
        Outcome::Done
    }

    pub(crate) fn raise_level(&mut self, level: FormatLevel) -> Outcome {
        if level > self.tables.format_level {
            self.set_number(meta::FORMAT_LEVEL, level.0);
            std::sync::Arc::make_mut(&mut self.tables).format_level = level;
        }
        Outcome::Done
    }

    pub(crate) fn set_conf_state(&mut self, conf_state: Bytes) {
        if !mutants::is(Mutant::MembershipNotSaved) {
            self.set_row(Table::Meta, Bytes::from_static(meta::CONF_STATE), conf_state);
        }
    }

    pub(crate) fn set_member(&mut self, member: Member) {
        let key = members::row_key(member.member_id());
        self.set_row(Table::Member, key, Bytes::from(member.encode_to_vec()));
        std::sync::Arc::make_mut(&mut self.tables).members.insert(member);
    }

    pub(crate) fn members_outcome(&self) -> Outcome {
        Outcome::Members(self.tables.members.iter().cloned().collect())
    }
}
