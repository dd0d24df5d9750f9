//! Tells a waiting request that keys may have changed. The request then reads them, with the rights of its caller.

use std::future::poll_fn;
use std::sync::Arc;

use member::requests::watch_queue::{QueueItem, WatchQueue};
use state::{KeyRange, Revision};
use watch::{HubInput, HubRequestId, StreamInput};

use crate::access::subscription::HubSubscription;
use crate::{KeyspaceApi, Result};

/// The changes of a range of keys, without their content.
pub(crate) struct RangeChanges {
    queue: Arc<WatchQueue>,
    hub: HubSubscription,
    /// The last request to the hub.
    request_id: HubRequestId,
}

impl RangeChanges {
    pub(crate) fn watch(api: &KeyspaceApi, range: KeyRange) -> Result<RangeChanges> {
        let queue = Arc::new(WatchQueue::of_current_thread());
        let hub = api.open_watch(Arc::clone(&queue))?;
        let (stream, request_id) = (hub.stream(), HubRequestId(1));
        hub.send(HubInput::Watch { stream, range, from: Revision::MAX, request_id })?;
        Ok(RangeChanges { queue, hub, request_id })
    }

    /// Returns once at the start, and then after changes of the keys or of permissions. Every change is followed by a return, but one return may stand for
    /// several changes.
    pub(crate) async fn next(&mut self) -> Result<()> {
        let item = poll_fn(|context| self.queue.poll_pop(context)).await;
        if let QueueItem::Input(StreamInput::Lagged { .. }) = item {
            self.request_id.0 += 1;
            let (stream, request_id) = (self.hub.stream(), self.request_id);
            self.hub.send(HubInput::Rejoin { stream, request_id })?;
        }
        Ok(())
    }
}
