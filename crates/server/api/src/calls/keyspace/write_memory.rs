//! Checks that the member has the memory for a write, before that enters the log.

use std::time::Duration;

use admission::Reservation;
use futures_util::future::BoxFuture;
use state::command::Operation;
use state::memory_room::MemoryRoom;
use state::outcome::{AlarmMember, AlarmType};
use tokio::time::{Instant, sleep};

use crate::access::authorize::Authorized;
use crate::error::{no_memory, too_large_for_memory};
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
        let alarm = AlarmMember { member: self.store.member_id(), alarm: AlarmType::NO_SPACE };
        let deadline = Instant::now() + WAIT_MAX;

        Box::pin(async move {
            loop {
                // Clients list the alarms after this error. A member without a vote raises none.
                let has_alarm = self.store.inspect_cluster(|it| it.tables.alarms.contains(alarm));
                match self.shared.admission.memory_room() {
                    MemoryRoom::Enough => return Ok(()),
                    MemoryRoom::Full if has_alarm || self.store.is_standby() => {
                        return Err(EtcdError::NoSpace);
                    }
                    MemoryRoom::Full | MemoryRoom::Scarce if Instant::now() < deadline => {}
                    _ => return Err(no_memory()),
                }
                sleep(WAIT_POLL).await;
            }
        })
    }

    /// Whether the member rejects new data, and that will not pass by itself.
    pub fn lacks_memory(&self) -> bool {
        matches!(self.shared.admission.memory_room(), MemoryRoom::Full | MemoryRoom::Stuck)
    }

    /// Once in the log, a command that does not fit would end all members, and each restart too.
    pub(crate) fn reserve_for_applier(
        &self,
        operation: &Authorized<Operation>,
    ) -> BoxFuture<'_, Result<Reservation>> {
        let estimate = self.store.apply_bytes(operation);

        Box::pin(async move {
            let bytes = match self.read_at_once(|budget, _| estimate(budget)) {
                Some(bytes) => bytes?,
                None => self.shared.readers.run_boxed(estimate).await??,
            };

            let budget = &self.shared.admission.applying;
            let refusal = || if budget.taken() == 0 { too_large_for_memory() } else { no_memory() };
            budget.take(bytes).ok_or_else(refusal)
        })
    }
}
