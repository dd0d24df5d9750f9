//! Checks that the member has the memory for a write, before that enters the log.

use std::time::Duration;

use admission::Reservation;
use futures_util::future::BoxFuture;
use state::command::Operation;
use state::memory_room::MemoryRoom;
use state::outcome::{AlarmMember, AlarmType};
use tokio::time::{Instant, sleep};

use crate::error::{no_memory, too_large_for_memory};
use crate::{EtcdError, KeyspaceApi, Result};

/// How long new data waits for memory: longer than the alarm takes, and shorter than etcdctl waits.
const WAIT_MAX: Duration = Duration::from_millis(2500);
const WAIT_POLL: Duration = Duration::from_millis(10);

/// A command that needs less always passes, so that a full member can delete its keys in parts.
const UNRESERVED_BYTES_MAX: u64 = 1 << 20;

impl KeyspaceApi {
    /// Lets new data wait while memory is scarce, which a sweep or a flush mostly ends soon.
    ///
    /// # Errors
    /// The data fills the memory, or the wait was in vain.
    pub(crate) fn wait_for_memory(&self) -> BoxFuture<'_, Result<()>> {
        let alarm = AlarmMember { member: self.store.member_id(), alarm: AlarmType::NO_SPACE };
        let deadline = Instant::now() + WAIT_MAX;

        Box::pin(async move {
            while self.shared.admission.memory_room() != MemoryRoom::Enough {
                // Clients list the alarms after this error.
                if self.store.inspect_cluster(|cluster| cluster.tables.alarms.contains(alarm)) {
                    return Err(EtcdError::NoSpace);
                }
                if Instant::now() >= deadline || self.lacks_memory() {
                    return Err(no_memory());
                }
                sleep(WAIT_POLL).await;
            }
            Ok(())
        })
    }

    /// Whether the member has rejected new data for long, and no alarm says so.
    pub fn lacks_memory(&self) -> bool {
        self.shared.admission.memory_room() == MemoryRoom::Stuck
    }

    /// Once in the log, a command that does not fit would end all members, and each restart too.
    pub(crate) fn reserve_for_applier(&self, operation: &Operation) -> Result<Option<Reservation>> {
        let bytes = self.store.apply_bytes(operation);
        if bytes <= UNRESERVED_BYTES_MAX {
            return Ok(None);
        }

        let budget = &self.shared.admission.applying;
        let refusal = || if budget.taken() == 0 { too_large_for_memory() } else { no_memory() };
        budget.take(bytes).map(Some).ok_or_else(refusal)
    }
}
