//! Lets a member have a repair beyond the budget, and writes each repair to the audit log.

use std::sync::Arc;

use config::AuditLevel;
use member::status::member_name;
use metastore_proto::metastore::v1::RepairAllowRequest;
use state::command::Operation;
use state::repair::AllowRepair;
use state::{FormatLevel, MemberId};

use crate::access::permissions::Maintenance;
use crate::audit::log::Action;
use crate::{Caller, ClusterApi, KeyspaceApi, Reply, Result};

impl ClusterApi {
    /// Allows one repair of a member that waits for it, or is down.
    pub async fn repair_allow(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: RepairAllowRequest,
    ) -> Result<Reply<()>> {
        let _ = keyspace.authorize(caller, Maintenance::REPAIRS).await?;
        self.require_level(FormatLevel::REPAIR).await?;
        let allow = Operation::AllowRepair(AllowRepair { member: request.id });
        Ok(Reply { header: keyspace.propose(caller, allow, 0).await?.header, outcome: () })
    }

    /// Records the repairs that this run learns of. Every member does, because the repaired one may have lost its audit log.
    pub async fn audit_repairs(self: Arc<Self>) {
        let Some(audit) = &self.default.shared.audit else { return };
        let (mut changes, mut recorded) =
            (self.store.recorded_repairs(), self.store.committed_at_start().0);
        loop {
            let (tables, after) = (Arc::clone(&self.store.published().tables), recorded);
            for repair in tables.repairs.recent.iter().filter(|it| it.index > after) {
                let action = Action::new(AuditLevel::Admin, "Repair").on([
                    format!("{:x}", repair.member),
                    member_name(&tables, MemberId(repair.member)),
                    format!("cause {}", repair.cause().name()),
                    format!("entry {}", repair.index),
                ]);
                audit.record(action, None, None, Ok(self.store.header().revision));
                recorded = repair.index;
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}
