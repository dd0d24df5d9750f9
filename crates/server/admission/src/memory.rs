//! The memory that the process may use, and the memory that it uses.

mod huge_pages;
mod limit;
mod lock;

use state::memory_planner::{MemoryStatus, MemoryUsage};

pub use huge_pages::disable_huge_pages;
pub(crate) use limit::available;
pub use limit::may_be_hidden;
pub use lock::lock;

/// The bytes of this process that the kernel cannot take back. `None` on systems that do not say.
pub fn used() -> Option<u64> {
    limit::bytes_after("RssAnon:", &std::fs::read_to_string("/proc/self/status").ok()?)
}

/// Logs a change of the status.
pub fn log_status(status: MemoryStatus, usage: MemoryUsage, limit: u64) {
    let used = usage.used_bytes;
    let warning = match status {
        MemoryStatus::Enough => {
            return tracing::info!(used, limit, "there is enough memory again");
        }
        MemoryStatus::Scarce => {
            "memory is scarce: new data and large requests are refused; delete or compact data, or raise the limit"
        }
        MemoryStatus::Full => {
            "the data fills the memory: new data is refused; delete or compact data, or raise the limit"
        }
        MemoryStatus::Stuck => "memory stays scarce: `metastorectl explain` shows what holds it",
    };

    // They count as used.
    let empty_caches = Some(usage.unfilled_bytes).filter(|bytes| *bytes > 0);
    tracing::warn!(used, limit, empty_caches, "{warning}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_of_this_process_is_known() {
        if cfg!(target_os = "linux") {
            let (used, limit) = (used().expect("a number"), available().expect("a limit"));
            assert!(used > 0 && used < limit, "{used} of {limit}");
        }
    }
}
