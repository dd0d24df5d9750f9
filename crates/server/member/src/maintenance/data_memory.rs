//! Compares the data of a running member with its [capacity](crate::capacity).
//!
//! A member that serves keeps its engine. All members reach the capacity with the same entry, and would convert at the same time.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use config::Engine;
use conventions::size;
use futures_util::future::BoxFuture;
use state::memory_room::{MemoryPlanner, MemoryUsage};
use state::{Revision, Version};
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

/// The time between two samples of the process is that in which its free memory would be used at
/// this rate: four times that of requests. A sample takes some 20 µs.
const USE_BYTES_PER_MS: u64 = 4 << 20;
/// Its bounds. The shortest one applies while the process grows.
const GROWING_SAMPLE_MIN: Duration = Duration::from_millis(5);
const SAMPLE_MIN: Duration = Duration::from_millis(50);
const SAMPLE_MAX: Duration = Duration::from_secs(1);

/// The estimate for the index of RocksDB covers keys of this length.
const ESTIMATED_KEY_BYTES: u64 = 40;
/// The real length is taken from so many of the newest changes.
const SAMPLED_CHANGES: u32 = 128;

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
    let admission = handle.admission();
    let Some(limit) = admission.shares.limit else { return };
    let reserve = admission.shares.reserve;
    METRICS.data.memory_limit_bytes.set(signed(limit));

    let mut planner = MemoryPlanner::new(limit, reserve);
    let begun = Instant::now();
    let mut keys_bytes = 0;
    let mut keys_sampled = begun;
    let mut grown = begun;
    loop {
        // The estimate visits all keyspaces, and matters only near the limit.
        let measured = capacity.measure();
        let is_near = measured.is_none_or(|used| used > limit - 2 * reserve);
        let data_bytes = if is_near { data_size(&handle).memory_bytes(engine) } else { 0 };
        if is_near && engine != Engine::Memory && keys_sampled.elapsed() >= SAMPLE_MAX {
            keys_bytes = long_keys_bytes(&handle);
            keys_sampled = Instant::now();
        }

        let usage = MemoryUsage {
            used_bytes: measured.unwrap_or(data_bytes + capacity.overhead_bytes),
            traffic_bytes: measured.map_or(0, |_| admission.traffic_bytes()),
            data_bytes,
            is_large: data_bytes + keys_bytes > capacity.warning_bytes(),
            has_garbage: handle.reader().inspect(|published| published.has_garbage),
        };

        let room = planner.plan(begun.elapsed().as_millis().try_into().unwrap_or(u64::MAX), usage);
        if room != admission.memory_room() {
            admission::memory::log_room(room, usage.used_bytes, limit);
        }

        let unused_bytes = limit.saturating_sub(usage.used_bytes);
        if unused_bytes < admission.unused_bytes() {
            grown = Instant::now();
        }
        admission.set_memory(unused_bytes, room);
        admission.close_stalled(Instant::now());
        METRICS.data.memory_used_bytes.set(signed(usage.used_bytes));

        let pause_min = if grown.elapsed() < SAMPLE_MIN { GROWING_SAMPLE_MIN } else { SAMPLE_MIN };
        let pause = Duration::from_millis(unused_bytes / USE_BYTES_PER_MS);
        sleep(pause.clamp(pause_min, SAMPLE_MAX)).await;
    }
}

/// The most that long keys add to the estimate for an index. The largest keyspace stands for all.
fn long_keys_bytes(handle: &MemberHandle) -> u64 {
    let all = handle.reader().engine_view();
    let tenants = all.keyspaces().into_iter().map(|id| all.keyspace(id));
    let view = tenants.fold(all.clone(), |a, b| {
        std::cmp::max_by_key(a, b, |it| it.content_size().history.entries)
    });

    let newest = view.newest().main;
    let from = Version::first_of(Revision((newest.0 - i64::from(SAMPLED_CHANGES)).max(1)));
    let mut lengths = Vec::new();
    // The reads that matter report a damaged engine.
    let _ = view.scan_changes(from, Version::first_of(newest.next()), &mut |change| {
        lengths.push(change.record.key().len() as u64);
        let is_enough = lengths.len() >= SAMPLED_CHANGES as usize;
        if is_enough { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });

    let mean = lengths.iter().sum::<u64>().checked_div(lengths.len() as u64).unwrap_or(0);
    DataSize::of(&*all).versions * mean.saturating_sub(ESTIMATED_KEY_BYTES)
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
