//! Compares the data of a running member with its [capacity](crate::capacity).
//!
//! A member that serves keeps its engine. All members reach the capacity with the same entry, and would convert at the same time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use admission::Shares;
use admission::{Monitor, Reading, memory};
use config::Engine;
use conventions::size;
use state::apply_memory::Prices;
use state::footprint::Footprint;
use state::memory_planner::{MemoryLimits, MemoryPlanner, MemoryUsage};
use telemetry::metrics::METRICS;
use telemetry::metrics::data::signed;

use crate::capacity::{Capacity, DataSize, TooLarge};
use crate::handle::MemberHandle;

/// The pause between two looks at the data of a member that catches up.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(100);

/// The size of the data visits all keyspaces. While it cannot matter, it is taken only so often.
const DATA_INTERVAL: Duration = Duration::from_secs(1);

/// Gives each reading of the memory to the admission, with what the data leaves free.
#[derive(Clone)]
pub struct DataMemory {
    handle: MemberHandle,
    monitor: Monitor,
    planner: MemoryPlanner,
    /// Set when the member has caught up.
    is_ready: Arc<AtomicBool>,
    capacity: Capacity,
    begun: Instant,
    data: Option<DataSample>,
    has_warned: bool,
}

#[derive(Clone, Copy)]
struct DataSample {
    taken: Instant,
    size: DataSize,
    footprint: Footprint,
}

impl DataMemory {
    /// Takes the first reading, so that no client meets a member without limits.
    pub fn new(handle: MemberHandle, monitor: Monitor, is_ready: Arc<AtomicBool>) -> DataMemory {
        let config = handle.config();
        let mut memory = DataMemory {
            capacity: Capacity::new(&config),
            handle,
            monitor,
            planner: MemoryPlanner::default(),
            is_ready,
            begun: Instant::now(),
            data: None,
            has_warned: false,
        };
        memory.set_shares(memory.handle.admission().shares());
        memory.take_reading();
        memory
    }

    pub async fn run(mut self) {
        while self.monitor.readings.changed().await.is_ok() {
            self.take_reading();
        }
    }

    fn take_reading(&mut self) {
        let Reading { shares, used_bytes } = *self.monitor.readings.borrow_and_update();
        let before = self.handle.admission().shares();
        if shares != before {
            tracing::info!(
                limit = shares.limit,
                before = before.limit,
                "the memory limit has changed"
            );
            self.set_shares(shares);
        }

        let limit = shares.limit.unwrap_or(u64::MAX);
        let usage = self.usage(used_bytes);
        self.report_data(usage.data_bytes);

        let admission = self.handle.admission();
        let now_ms = self.begun.elapsed().as_millis().try_into().unwrap_or(u64::MAX);
        let status = self.planner.plan(now_ms, usage);
        if status != admission.memory_status() {
            memory::log_status(status, usage, limit);
        }

        self.handle.peers.share_free_memory(self.planner.shared(usage));
        admission.set_others_filled(self.planner.are_others_filled(usage));

        let prices = Prices::of(self.handle.config().engine == Engine::Memory);
        admission.applying.set_limits(self.planner.plan_applying(usage, prices));
        admission.set_memory(limit.saturating_sub(usage.claimed_bytes()), status);
        admission.close_stalled(Instant::now());
        METRICS.data.memory_used_bytes.set(signed(usage.used_bytes));

        // The data of a member that is behind may be gone already. So it raises no alarm, and what
        // it catches up with does not count as growth.
        if !self.is_ready.load(Ordering::Relaxed) {
            self.planner = MemoryPlanner::default();
            self.planner.set_limits(self.limits(shares));
        }
    }

    fn set_shares(&mut self, shares: Shares) {
        let config = self.handle.config();
        self.capacity = Capacity::within(&config, shares);
        self.planner.set_limits(self.limits(shares));
        self.handle.admission().set_shares(shares);

        let is_hidden = config.limits.memory.limit.is_none() && memory::may_be_hidden();
        if is_hidden {
            tracing::info!(
                "this container has no memory limit; if its pod or task has one, state that with \
                 --max-memory-bytes"
            );
        }
        METRICS.data.memory_limit_unknown.set(is_hidden.into());
        METRICS.data.memory_limit_bytes.set(signed(shares.limit.unwrap_or(0)));
        METRICS.data.data_memory_max_bytes.set(signed(self.capacity.bytes));
    }

    fn limits(&self, shares: Shares) -> MemoryLimits {
        MemoryLimits {
            limit_bytes: shares.limit.unwrap_or(u64::MAX),
            reserve_bytes: shares.reserve,
            capacity_bytes: self.capacity.bytes,
        }
    }

    /// Where the memory cannot be measured, an estimate counts.
    fn usage(&mut self, measured: Option<u64>) -> MemoryUsage {
        let limit = self.handle.admission().shares().limit.unwrap_or(u64::MAX);
        let is_near = measured.is_none_or(|used| used > limit / 4);

        let DataMemory { handle, capacity, data, .. } = self;
        data.take_if(|data| is_near || data.taken.elapsed() >= DATA_INTERVAL);
        let DataSample { size, footprint, .. } = *data.get_or_insert_with(|| DataSample {
            taken: Instant::now(),
            size: data_size(handle),
            footprint: Footprint::of_all(handle.reader()),
        });

        let engine = handle.config().engine;
        let is_resident = engine == Engine::Memory;
        let data_bytes = size.loaded_bytes(engine, footprint);
        let leased_bytes = Prices::of(is_resident).of_deleting(footprint.leased_keys);
        let used_bytes = measured.unwrap_or(data_bytes + capacity.overhead_bytes);

        MemoryUsage {
            used_bytes,
            traffic_bytes: measured.map_or(0, |_| handle.admission().traffic_bytes()),
            unfilled_bytes: measured
                .map_or(0, |_| handle.reader().engine_view().unfilled_cache_bytes()),
            data_bytes,
            is_large: data_bytes + leased_bytes > capacity.warning_bytes(),
            has_garbage: handle.reader().inspect(|published| published.has_garbage),
            is_resident,
            leased_bytes,
            versions: size.versions,
            live_keys: footprint.live_keys,
            others: handle.peers.free_memory_of_others(),
        }
    }

    /// Warns long before writes are rejected.
    fn report_data(&mut self, needed: u64) {
        METRICS.data.data_memory_bytes.set(signed(needed));

        let threshold = self.capacity.warning_bytes();
        if needed > threshold && !self.has_warned {
            let remedy = match self.handle.config().engine == Engine::Memory {
                true => "compact, raise the memory limit, or restart with --engine=rocksdb",
                false => "compact, or raise the memory limit",
            };
            tracing::warn!(
                needed = size(needed),
                capacity = size(self.capacity.bytes),
                "the data is outgrowing the memory: {remedy}"
            );
        }
        // Otherwise the warning would return after each compaction.
        self.has_warned = needed > if self.has_warned { threshold / 4 * 3 } else { threshold };
    }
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
        if let Ok(done) = tokio::time::timeout(CATCH_UP_PAUSE, &mut catching_up).await {
            return capacity.check(data_size(handle)).map(|()| done);
        }
    }
}

fn data_size(handle: &MemberHandle) -> DataSize {
    DataSize::of(&*handle.reader().engine_view())
}
