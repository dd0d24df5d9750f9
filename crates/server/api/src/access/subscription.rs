//! The connection of one watch stream to the hub, and the count of its watchers.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use admission::TenantAccount;
use member::handle::MemberHandle;
use member::requests::messages::{ApplierMessage, CoreInput};
use state::view::Reader;
use telemetry::metrics::METRICS;
use watch::{HubInput, StreamId};

use crate::{EtcdError, Result};

/// The subscription of one watch stream to the hub. Dropping it ends the subscription. `reader` checks no permission:
/// the range of each watcher was authorized when it was created.
pub(crate) struct HubSubscription {
    member: MemberHandle,
    stream: StreamId,
    /// How many watchers the stream has, and how many all streams have.
    watches: usize,
    all_watches: Arc<AtomicUsize>,
    tenant: Option<Arc<TenantAccount>>,
}

impl HubSubscription {
    pub(crate) fn new(
        member: MemberHandle,
        stream: StreamId,
        all_watches: Arc<AtomicUsize>,
        tenant: Option<Arc<TenantAccount>>,
    ) -> HubSubscription {
        HubSubscription { member, stream, watches: 0, all_watches, tenant }
    }

    /// Whether there may be one more watcher. The limit of a tenant does not apply to its host.
    ///
    /// # Errors
    /// [`EtcdError::TooManyWatches`]
    pub(crate) fn check_limits(&self, is_host: bool) -> Result<()> {
        let limits = self.member.config().limits;
        let free = limits.watches.saturating_sub(self.all_watches.load(Ordering::Relaxed));
        let has_space = |tenant: &Arc<TenantAccount>| {
            let own_max = self
                .member
                .inspect(|it| it.definition.as_ref().map_or(0, |it| it.settings.watches_max));
            TenantAccount::has_space(tenant.watches.load(Ordering::Relaxed), own_max, free)
        };
        if self.watches < limits.stream_watches
            && free > 0
            && (is_host || self.tenant.as_ref().is_none_or(has_space))
        {
            return Ok(());
        }
        METRICS.refused("watches");
        Err(EtcdError::TooManyWatches)
    }

    /// Counts the watchers that the stream has now.
    pub(crate) fn set_watches(&mut self, count: usize) {
        if count != self.watches {
            // Wraps around for a smaller number, and so subtracts.
            for watches in
                self.tenant.iter().map(|tenant| &tenant.watches).chain([&*self.all_watches])
            {
                watches.fetch_add(count.wrapping_sub(self.watches), Ordering::Relaxed);
            }
            self.watches = count;
        }
    }

    pub(crate) fn stream(&self) -> StreamId {
        self.stream
    }

    /// Tells the hub what the stream is interested in.
    ///
    /// # Errors
    /// The member is stopping.
    pub(crate) fn send(&self, input: HubInput) -> Result<()> {
        Ok(self
            .member
            .send(CoreInput::Applier(ApplierMessage::Watch(self.member.keyspace(), input)))?)
    }

    /// Opens views of the history.
    pub(crate) fn reader(&self) -> &Reader {
        self.member.reader()
    }
}

impl Drop for HubSubscription {
    fn drop(&mut self) {
        self.set_watches(0);
        // A core thread that is gone has no hub either.
        let _ = self.send(HubInput::Leave { stream: self.stream });
    }
}
