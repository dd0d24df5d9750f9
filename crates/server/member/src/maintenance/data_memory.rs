//! Compares the data of a running member with its [capacity](crate::capacity).
//!
//! A member that serves only warns. All members reach the capacity with the same entry, and would convert at the same time.

use std::time::Duration;

use config::Engine;
use conventions::size;
use futures_util::future::BoxFuture;
use telemetry::metrics::METRICS;
use telemetry::metrics::data::signed;
use tokio::time::sleep;

use crate::capacity::{Capacity, DataSize, TooLarge};
use crate::handle::MemberHandle;

/// The bounds of the time between two comparisons.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Between them, it is the time in which the data would reach the next threshold at this rate.
const GROWTH_BYTES_PER_MS: u64 = 256 << 10;

/// Updates the metrics, and warns long before writes are rejected.
pub fn run(handle: MemberHandle) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (engine, capacity) = (handle.config().engine, Capacity::new(&handle.config()));
        METRICS.data.engine.in_use.with_label_values(&[engine.name()]).set(1);
        METRICS.data.data_memory_max_bytes.set(signed(capacity.bytes));
        let remedy = match engine == Engine::Memory {
            true => "compact, raise the memory limit, or restart with --engine=rocksdb",
            false => "compact, or raise the memory limit",
        };
        let (threshold, mut has_warned) = (capacity.warning_bytes(), false);
        loop {
            let needed = data_size(&handle).memory_bytes(engine);
            METRICS.data.data_memory_bytes.set(signed(needed));
            if needed > threshold && !has_warned {
                let (needed, capacity) = (size(needed), size(capacity.bytes));
                tracing::warn!(needed, capacity, "the data is outgrowing the memory: {remedy}");
            }
            // Otherwise the warning would return after each compaction.
            has_warned = needed > if has_warned { threshold / 4 * 3 } else { threshold };
            pause(needed, threshold).await;
        }
    })
}

/// Tells the admission how much memory is used. Where that cannot be measured, an estimate counts.
pub async fn report_use(handle: MemberHandle) {
    let (engine, capacity) = (handle.config().engine, Capacity::new(&handle.config()));
    let estimate = || data_size(&handle).memory_bytes(engine) + capacity.overhead_bytes;
    handle.admission().watch_memory(|| capacity.measure().unwrap_or_else(estimate)).await;
}

/// Waits for `catching_up`, unless the entries of the leader outgrow the memory engine meanwhile.
///
/// # Errors
/// They do.
pub async fn unless_too_large<T>(
    handle: &MemberHandle,
    catching_up: impl Future<Output = T>,
) -> Result<T, TooLarge> {
    let mut capacity = Capacity::new(&handle.config());
    let mut catching_up = std::pin::pin!(catching_up);
    loop {
        let bytes = handle.reader().published().size.total_bytes;
        capacity.check_growing(bytes, || handle.reader().engine_view())?;
        if let Ok(done) = tokio::time::timeout(PAUSE_MIN, &mut catching_up).await {
            return capacity.check(data_size(handle)).map(|()| done);
        }
    }
}

fn data_size(handle: &MemberHandle) -> DataSize {
    DataSize::of(&*handle.reader().engine_view())
}

async fn pause(needed: u64, threshold: u64) {
    let time = Duration::from_millis(needed.abs_diff(threshold) / GROWTH_BYTES_PER_MS);
    sleep(time.clamp(PAUSE_MIN, PAUSE_MAX)).await;
}
