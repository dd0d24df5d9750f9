//! Keeps the kernel from giving transparent huge pages to the process.
//!
//! The first write to a huge page clears 2 MiB, which stops the thread for about 4 ms in some virtual machines. While the data grows, that happens
//! to the core thread again and again, and raises the p99 of puts.

/// Affects the memory that is first used after this call.
#[cfg(target_os = "linux")]
pub fn disable_huge_pages() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "failed to disable transparent huge pages");
    }
}

#[cfg(not(target_os = "linux"))]
pub fn disable_huge_pages() {}
