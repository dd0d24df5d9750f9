//! Logs repairs, and publishes them for handlers. Both work while the member is not ready.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use replication::consensus::Consensus;
use replication::repair::RepairStatus;
use state::MemberId;
use state::repair::Cause;
use state::view::Tables;
use telemetry::flight;

use super::SharedStatus;

impl SharedStatus {
    /// A fenced member has lost data, and neither votes nor serves until it is repaired. Its
    /// listeners open before the first turn of the consensus, and must know that by then.
    pub(crate) fn start_reports(&self, consensus: &Consensus) {
        self.committed_at_start.store(consensus.status().committed.0, Ordering::Release);
        let status = consensus.repair_status();
        if status.is_fenced {
            self.set_repair(status);
        }
    }

    /// Publishes the status, and logs what has changed.
    pub(crate) fn set_repair(&self, new: RepairStatus) {
        // Each request reads this copy, which needs no lock.
        self.is_fenced.store(new.is_fenced, Ordering::Release);
        let old = self.repair.send_replace(new.clone());

        for member in new.other_histories.iter().filter(|it| !old.other_histories.contains(it)) {
            tracing::error!(
                %member,
                "a member has another history than this one: they exchange no entries, and both keep their data; see docs/repair.md"
            );
        }

        if (old.cause, old.wait) == (new.cause, new.wait) {
            return;
        }
        let (cause, text) = (new.cause.map(Cause::name), new.to_string());
        match new.wait {
            Some(wait) if wait.needs_person() => tracing::error!(cause, "this member {text}"),
            Some(_) => tracing::warn!(cause, "this member {text}"),
            None => tracing::info!("this member {text}"),
        }
        flight::decided(text);
    }

    /// Every member logs the repairs of all.
    pub(crate) fn report_repairs(&self, old: &Tables, new: &Tables) {
        if Arc::ptr_eq(&old.repairs, &new.repairs) {
            return;
        }
        for repair in new.repairs.recent.iter().filter(|it| !old.repairs.recent.contains(it)) {
            let (member, cause) = (MemberId(repair.member), repair.cause());
            let (name, index) = (member_name(new, member), repair.index);
            let verb = if repair.is_complete { "repaired" } else { "began to repair" };
            tracing::warn!(%member, name, cause = cause.name(), index, "{verb} a member: {cause}");
        }
        for id in
            new.repairs.over_budget.keys().filter(|id| !old.repairs.over_budget.contains_key(id))
        {
            let (member, name) = (MemberId(*id), member_name(new, MemberId(*id)));
            tracing::error!(
                %member,
                "the budget for repairs is used up: check the volume and the release of {name}, then run `metastorectl repair allow {name}`"
            );
        }
        self.recorded_repairs.send_replace(());
    }
}

/// Its name, or its id if these tables have no name for it.
pub fn member_name(tables: &Tables, id: MemberId) -> String {
    let member = tables.members.get(id).filter(|member| member.has_started());
    member.map_or_else(|| format!("{:x}", id.0), |member| member.name.clone())
}
