//! How an engine gives back memory that its data does not need.

pub(crate) trait MemoryUse: Send + Sync {
    /// Frees the old data that a running save keeps in memory, without waiting for its disk. That
    /// save fails, unless it has read all of the data.
    fn release_view(&self) {}

    /// Resizes the caches of the engine for a memory limit.
    fn fit_into(&self, _limit_bytes: u64) {}
}
