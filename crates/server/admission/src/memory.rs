//! The memory that the process may use, and the memory that it uses.

mod huge_pages;
mod limit;
mod lock;

pub use huge_pages::disable_huge_pages;
pub(crate) use limit::available;
pub use lock::lock;

/// The bytes of this process that the kernel cannot take back. `None` on systems that do not say.
pub fn used() -> Option<u64> {
    limit::bytes_after("RssAnon:", &std::fs::read_to_string("/proc/self/status").ok()?)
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
