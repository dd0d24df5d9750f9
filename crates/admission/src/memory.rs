//! Keeps the process below its memory limit. Otherwise the kernel would kill the member.
//!
//! ```text
//! --max-memory-bytes, or the limit of the container ─┐
//! memory of the process, every 50 ms ────────────────┴▶ is_scarce ─▶ new data and large requests: "too many requests"
//! ```
//!
//! What frees memory is always served: deletions and compactions. So is everything small, such as reads of single keys,
//! renewals of leases and health checks.
//!
//! A member applies what the leader has committed, whatever it takes. So all members should have the same limit.

mod huge_pages;
mod limit;
mod lock;

use std::num::NonZeroU64;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub use huge_pages::disable_huge_pages;
pub use lock::lock;

/// How often the memory of the process is compared with its limit. Reading it takes some 20 µs, and requests can add some
/// 50 MB in this time.
const MEMORY_SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// The default reserve is the memory limit divided by this. Memory is scarce when less than the reserve is free. The reserve is
/// for requests that are served already.
const MEMORY_RESERVE_DIVISOR: u64 = 8;

/// The largest reserve is the memory limit divided by this, because twice the reserve must become free again.
const MEMORY_RESERVE_DIVISOR_MIN: u64 = 3;

static IS_SCARCE: AtomicBool = AtomicBool::new(false);

/// Whether requests that need much memory must be refused.
pub fn is_scarce() -> bool {
    IS_SCARCE.load(Ordering::Relaxed)
}

/// The bytes that this process may use: as configured, or those of its container or machine. `None` on systems that do not say.
pub fn limit(configured: Option<NonZeroU64>) -> Option<u64> {
    configured.map(NonZeroU64::get).or_else(limit::read)
}

/// Compares the memory of the process with this limit again and again.
pub async fn watch(limit: u64, reserve: Option<NonZeroU64>) {
    while let Some(used) = used() {
        let was_scarce = is_scarce();
        let is_scarce = is_above(used, limit, reserve, was_scarce);
        IS_SCARCE.store(is_scarce, Ordering::Relaxed);
        match (was_scarce, is_scarce) {
            (false, true) => tracing::warn!(
                used,
                limit,
                "memory is scarce: new data and large requests are refused; delete or compact data, or raise the limit"
            ),
            (true, false) => tracing::info!(used, limit, "there is enough memory again"),
            _ => {}
        }
        tokio::time::sleep(MEMORY_SAMPLE_INTERVAL).await;
    }
}

fn is_above(used: u64, limit: u64, reserve: Option<NonZeroU64>, was_scarce: bool) -> bool {
    let reserve = reserve.map_or(limit / MEMORY_RESERVE_DIVISOR, NonZeroU64::get);
    let reserve = reserve.min(limit / MEMORY_RESERVE_DIVISOR_MIN);
    // With a single threshold, the member would switch between refusing and serving all the time.
    used > limit - if was_scarce { 2 * reserve } else { reserve }
}

/// The bytes of this process that the kernel cannot take back. `None` on systems that do not say.
fn used() -> Option<u64> {
    limit::bytes_after("RssAnon:", &std::fs::read_to_string("/proc/self/status").ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_stays_scarce_until_clearly_less_is_used() {
        for (used, was_scarce, expected) in [
            (700, false, false),
            (701, false, true),
            (701, true, true),
            (601, true, true),
            (600, true, false),
        ] {
            assert_eq!(is_above(used, 800, None, was_scarce), expected, "{used}, {was_scarce}");
        }
    }

    #[test]
    fn a_configured_reserve_counts_up_to_a_third_of_the_limit() {
        let most = |reserve, was_scarce| {
            (0..=900).rfind(|used| !is_above(*used, 900, NonZeroU64::new(reserve), was_scarce))
        };
        assert_eq!((most(10, false), most(10, true)), (Some(890), Some(880)));
        assert_eq!((most(u64::MAX, false), most(u64::MAX, true)), (Some(600), Some(300)));
    }

    #[test]
    fn a_configured_limit_counts_and_the_memory_of_this_process_is_known() {
        assert_eq!(limit(NonZeroU64::new(7)), Some(7));
        if cfg!(target_os = "linux") {
            let (used, limit) = (used().expect("a number"), limit(None).expect("a limit"));
            assert!(used > 0 && used < limit, "{used} of {limit}");
        }
    }
}
