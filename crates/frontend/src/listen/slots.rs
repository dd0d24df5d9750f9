//! How many connections an endpoint may have at the same time.
//!
//! ```text
//! connection ─▶ a slot is free ──────────────────────▶ served
//!            └▶ none is free ─▶ the oldest connection that has sent no request is closed
//! ```
//!
//! So a client that opens connections and sends nothing, or half a request, does not keep others out. A client that has
//! begun its protocol keeps its slot, even if it is idle: see [`opening`](super::opening).

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

/// How long a client may take to begin its protocol. All known clients speak first and at once.
const OPENING_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a connection that waits for a slot looks for others whose clients have not begun.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// The slots of one endpoint. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct ConnectionSlots(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    count: AtomicUsize,
    free: Arc<Semaphore>,
    /// Taken slots that do not become free, because there are fewer now.
    surplus: AtomicUsize,
    /// Connections whose clients have not begun.
    unopened_count: AtomicUsize,
    /// Closes the one that has waited for the longest time.
    close_unopened: Notify,
}

/// The slot of one connection, free again when dropped.
#[derive(Debug)]
pub(super) struct ConnectionSlot {
    slots: ConnectionSlots,
    /// `None` while it is dropped.
    permit: Option<OwnedSemaphorePermit>,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let one_less = |surplus: usize| surplus.checked_sub(1);
        let surplus = &self.slots.0.surplus;
        if surplus.fetch_update(Ordering::AcqRel, Ordering::Acquire, one_less).is_ok()
            && let Some(permit) = self.permit.take()
        {
            permit.forget();
        }
    }
}

impl ConnectionSlots {
    pub(super) fn new(count: usize) -> ConnectionSlots {
        ConnectionSlots(Arc::new(Inner {
            count: AtomicUsize::new(count),
            free: Arc::new(Semaphore::new(count)),
            surplus: AtomicUsize::new(0),
            unopened_count: AtomicUsize::new(0),
            close_unopened: Notify::new(),
        }))
    }

    /// Changes how many there are. If more connections are open than there may be, new ones wait until enough have ended.
    pub(super) fn resize(&self, count: usize) {
        let Inner { count: current, free, surplus, .. } = &*self.0;
        let before = current.swap(count, Ordering::AcqRel);
        if count < before {
            let gone = free.forget_permits(before - count);
            surplus.fetch_add(before - count - gone, Ordering::AcqRel);
        } else {
            let added = count - before;
            let kept = |surplus: usize| Some(surplus.saturating_sub(added));
            let kept = surplus.fetch_update(Ordering::AcqRel, Ordering::Acquire, kept);
            free.add_permits(added - added.min(kept.unwrap_or_default()));
        }
    }

    /// A slot for a connection that has come; waits until there is one.
    pub(super) async fn take(&self) -> ConnectionSlot {
        let Inner { free, unopened_count, close_unopened, .. } = &*self.0;
        let mut permit = pin!(Arc::clone(free).acquire_owned());
        let mut patience = Duration::ZERO;
        loop {
            if let Ok(permit) = tokio::time::timeout(patience, permit.as_mut()).await {
                let permit = permit.expect("the semaphore is never closed");
                return ConnectionSlot { slots: self.clone(), permit: Some(permit) };
            }
            // A notification that nobody waits for would close the next connection at once.
            if unopened_count.load(Ordering::Relaxed) > 0 {
                close_unopened.notify_one();
            }
            patience = RETRY_AFTER;
        }
    }
}

impl ConnectionSlot {
    /// Waits until the client has begun, which `opening` tells. `None` if the connection is to be closed instead.
    pub(super) async fn until_opened<T>(
        &self,
        opening: impl Future<Output = Option<T>>,
        draining: &CancellationToken,
    ) -> Option<T> {
        let Inner { unopened_count, close_unopened, .. } = &*self.slots.0;
        unopened_count.fetch_add(1, Ordering::Relaxed);
        let opened = tokio::select! {
            biased;
            opened = opening => opened,
            () = close_unopened.notified() => None,
            () = draining.cancelled() => None,
            () = tokio::time::sleep(OPENING_TIMEOUT) => None,
        };
        unopened_count.fetch_sub(1, Ordering::Relaxed);
        opened
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::time::{Instant, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_silent_connection_is_closed_after_a_while() {
        let slot = ConnectionSlots::new(1).take().await;
        let draining = CancellationToken::new();
        assert_eq!(slot.until_opened(ready(Some(())), &draining).await, Some(()));
        let begun = Instant::now();
        assert_eq!(slot.until_opened(pending::<Option<()>>(), &draining).await, None);
        assert_eq!(begun.elapsed(), OPENING_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn fewer_slots_are_free_after_enough_connections_have_ended() {
        let slots = ConnectionSlots::new(3);
        let is_full = async || timeout(Duration::from_secs(1), slots.take()).await.is_err();
        let mut taken = Vec::new();
        for _ in 0..3 {
            taken.push(slots.take().await);
        }
        slots.resize(1);
        taken.truncate(1);
        assert!(is_full().await, "one connection is open, and one may be");
        slots.resize(2);
        taken.push(slots.take().await);
        assert!(is_full().await);
        slots.resize(1);
        slots.resize(3);
        taken.push(slots.take().await);
        assert!(is_full().await, "three are open");
        taken.clear();
        assert!(!is_full().await);
    }

    #[tokio::test(start_paused = true)]
    async fn the_longest_silent_connection_makes_room_for_a_new_one() {
        let slots = ConnectionSlots::new(3);
        let busy = slots.take().await;
        let mut silent = Vec::new();
        for _ in 0..2 {
            let slot = slots.take().await;
            silent.push(tokio::spawn(async move {
                slot.until_opened(pending::<Option<()>>(), &CancellationToken::new()).await
            }));
            tokio::task::yield_now().await;
        }
        let begun = Instant::now();
        let third = slots.take().await;
        assert_eq!(begun.elapsed(), Duration::ZERO);
        assert!(silent[0].is_finished() && !silent[1].is_finished());
        let fourth = slots.take().await;
        // Nobody is silent any more: the next one waits.
        timeout(Duration::from_secs(1), slots.take()).await.expect_err("all slots are taken");
        drop(busy);
        let fifth = timeout(Duration::from_secs(1), slots.take()).await.expect("a slot is free");
        drop((third, fourth, fifth));
    }
}
