//! Checks that the member has the memory for a write, before that enters the log.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use state::apply_memory;
use state::command::Operation;
use state::memory_planner::MemoryStatus;
use state::outcome::{AlarmMember, AlarmType};
use tokio::time::{Instant, sleep};

use crate::access::authorize::Authorized;
use crate::access::store::ApplyMemory;
use crate::error::{deletion_too_large, no_memory, too_large_for_memory};
use crate::{EtcdError, KeyspaceApi, Result};

/// How long new data waits for memory: longer than the alarm takes, and shorter than etcdctl waits.
const WAIT_MAX: Duration = Duration::from_millis(2500);
const WAIT_POLL: Duration = Duration::from_millis(10);

impl KeyspaceApi {
    /// Lets new data wait while memory is scarce, which a sweep or a flush mostly ends soon.
    ///
    /// # Errors
    /// The data fills the memory, or the wait was in vain.
    pub(crate) fn wait_for_memory(&self) -> BoxFuture<'_, Result<()>> {
        let is_no_space = |it: AlarmMember| it.alarm == AlarmType::NO_SPACE;
        let deadline = Instant::now() + WAIT_MAX;

        Box::pin(async move {
            loop {
                // Clients list the alarms after this error. A member without a vote raises none.
                let has_alarm =
                    self.store.inspect_cluster(|it| it.tables.alarms.iter().any(is_no_space));
                match self.shared.admission.memory_for_data() {
                    MemoryStatus::Enough => return Ok(()),
                    MemoryStatus::Full if has_alarm || self.store.is_standby() => {
                        return Err(EtcdError::NoSpace);
                    }
                    MemoryStatus::Full | MemoryStatus::Scarce if Instant::now() < deadline => {}
                    _ => return Err(no_memory()),
                }
                sleep(WAIT_POLL).await;
            }
        })
    }

    /// Whether the member rejects new data, and that will not pass by itself.
    pub fn lacks_memory(&self) -> bool {
        matches!(self.shared.admission.memory_status(), MemoryStatus::Full | MemoryStatus::Stuck)
    }

    /// Deletions of single keys add up too, but the reserve has space for them until the next
    /// sample.
    pub(crate) fn needs_apply_memory(&self, operation: &Operation) -> bool {
        apply_memory::may_be_large(operation)
            || self.shared.admission.memory_for_data() != MemoryStatus::Enough
                && apply_memory::may_delete(operation)
    }

    /// Once in the log, a command that does not fit would end all members, and each restart too.
    pub(crate) fn reserve_for_applier(
        &self,
        operation: &Authorized<Operation>,
    ) -> BoxFuture<'_, Result<ApplyMemory>> {
        let budget = &self.shared.admission.applying;
        let estimate = budget.prices().map(|prices| self.store.apply_cost(operation, prices));

        Box::pin(async move {
            let Some(estimate) = estimate else { return Ok(None) };
            let cost = match self.read_at_once(|budget, _| estimate(budget)) {
                Some(cost) => cost?,
                None => self.shared.readers.run_boxed(estimate).await??,
            };

            let deadline = Instant::now() + WAIT_MAX;
            loop {
                let refusal = match budget.take(cost) {
                    Ok(reservation) => return Ok(Some(Arc::new(reservation))),
                    Err(refusal) => refusal,
                };

                let may_pass = refusal.may_pass || self.store.inspect_cluster(|it| it.has_garbage);
                if !may_pass || Instant::now() >= deadline {
                    return Err(match cost.deleted_keys {
                        0 if refusal.may_pass => no_memory(),
                        0 => too_large_for_memory(),
                        _ => deletion_too_large(refusal.fitting_keys),
                    });
                }
                sleep(WAIT_POLL).await;
            }
        })
    }
}
