//! Queries that only the owner of the data can answer: about leases, and about removing old versions.
//!
//! ```text
//! not the leader ──▶ the leader answers: see `forwarding`
//! KeepAlive ──▶ lessor ─▶ at once │ when the renewal is in the log │ when the lease is removed
//! TimeToLive, Leases ──▶ at once
//! AwaitSweep ──────────▶ when no superseded version is left: see `sweep`
//! ```
//!
//! A query changes nothing by itself: a renewal goes through the log, as the lessor decides.

use std::collections::BTreeSet;

use state::auth::{Access, needs};
use state::command::Principal;
use state::outcome::Refusal;
use state::{ClusterTime, KeyspaceId, LeaseId, RequestId};

use super::{Applier, ApplierOutputs};
use crate::messages::{LeaseInfo, Query, QueryReply};

impl Applier {
    /// Answers a query, if its client may ask it.
    pub(super) fn check_and_answer(
        &mut self,
        now: ClusterTime,
        request: RequestId,
        principal: &Principal,
        query: Query,
        outputs: &mut dyn ApplierOutputs,
    ) {
        if *principal != Principal::Member && self.state.is_unloaded() {
            // Without the leases, its permission is unknown. It times out, unless the shell has rejected it.
            return;
        }
        match self.permit(principal, &query) {
            Ok(()) => self.answer(now, request, query, outputs),
            Err(refusal) => self.reply(request, QueryReply::Refused(refusal), outputs),
        }
    }

    /// Checks whether a client of this member may ask this. The table of leases is not published, so the server cannot.
    fn permit(&self, principal: &Principal, query: &Query) -> Result<(), Refusal> {
        let (id, query) = query.unwrapped();
        let keyspace = match (self.state.keyspace(id), principal) {
            (Some(keyspace), _) => keyspace,
            // The other member may be ahead of this one. Then this one does not lead, and tells it so.
            (None, Principal::Member) => return Ok(()),
            (None, _) => return Err(Refusal::KeyspaceNotFound),
        };
        let (rights, leases) =
            (keyspace.tables().rights(self.state.tables(), principal), keyspace.leases());
        rights.any_user()?;
        match query {
            Query::KeepAlive(id) => needs::permit_lease(&rights, leases, *id, Access::Write),
            Query::TimeToLive { lease, with_keys: true } => {
                needs::permit_lease(&rights, leases, *lease, Access::Read)
            }
            Query::TimeToLive { with_keys: false, .. } => Ok(()),
            Query::Leases if rights.are_unlimited() => Ok(()),
            Query::Leases => leases
                .by_deadline()
                .try_for_each(|(_, id)| needs::permit_lease(&rights, leases, id, Access::Read)),
            Query::AwaitSweep => rights.root(),
            Query::ChangeMember(_) if id.is_default() => rights.root(),
            Query::ChangeMember(_) | Query::InKeyspace(..) => Err(Refusal::PermissionDenied),
        }
    }

    pub(super) fn answer(
        &mut self,
        now: ClusterTime,
        request: RequestId,
        query: Query,
        outputs: &mut dyn ApplierOutputs,
    ) {
        let (keyspace, unwrapped) = query.unwrapped();
        let answer = match *unwrapped {
            Query::KeepAlive(id) => return self.keep_alive(request, keyspace, id, now, outputs),
            Query::TimeToLive { .. } | Query::ChangeMember(_) if !self.lessor.is_leader() => {
                return self.ask_leader(request, query, now, outputs);
            }
            Query::TimeToLive { lease, with_keys } => {
                QueryReply::TimeToLive(self.lease_info(keyspace, lease, with_keys, now))
            }
            Query::Leases => {
                let leases = self
                    .state
                    .keyspace(keyspace)
                    .into_iter()
                    .flat_map(|it| it.leases().by_deadline());
                QueryReply::Leases(leases.map(|(_, id)| id).collect())
            }
            Query::AwaitSweep => return self.waiting_for_sweep.push((keyspace, request)),
            Query::ChangeMember(ref change) => {
                return self.add_change(request, change.clone(), now);
            }
            Query::InKeyspace(..) => panic!("{query:?} was permitted"),
        };
        self.reply(request, answer, outputs);
    }

    fn lease_info(
        &mut self,
        keyspace: KeyspaceId,
        id: LeaseId,
        keys: bool,
        now: ClusterTime,
    ) -> Option<LeaseInfo> {
        let (lessor, leases) = self.lessor_of(keyspace)?;
        let lease = leases.get(id)?;
        let ends = lessor.ends(id, lease).0.cast_signed();
        // Rounded down as by etcd: a lease that was just granted has one whole second less.
        let remaining_ms = ends.saturating_sub(now.0.cast_signed()).saturating_sub(1);
        let keys = if keys { lease.keys.iter().cloned().collect() } else { Vec::new() };
        Some(LeaseInfo { granted_s: lease.ttl_s, remaining_s: remaining_ms / 1000, keys })
    }

    /// Forgets queries whose clients no longer wait.
    pub(super) fn withdraw(&mut self, requests: &BTreeSet<RequestId>) {
        self.forwarded.withdraw(requests);
        self.keep_alives.withdraw(requests);
        self.withdraw_changes(|pending| requests.contains(&pending.request()));
        self.waiting_for_sweep.retain(|(_, request)| !requests.contains(request));
    }
}
