//! Makes the allocators of the server return their free pages to the kernel.
//!
//! mimalloc does that only while the program allocates, and glibc only at the end of its heaps. So
//! a member that rejects writes for lack of memory could keep what it has freed for ever.
//!
//! Each thread owns pages, and only it can give them up. Together they may hold tens of MiB that
//! other threads have freed, and a different amount on each member. So each thread follows a
//! release with one of its own.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::{AtomicU32, Ordering};

use mimalloc::{MiMalloc, sys};

/// Only allocations of this size look for a release, so that the others cost nothing more.
const CHECKED_BYTES_MIN: usize = 1 << 10;

/// The calls of [`release`].
static RELEASES: AtomicU32 = AtomicU32::new(0);

thread_local! {
    static FOLLOWED_RELEASES: Cell<u32> = const { Cell::new(0) };
}

// SAFETY: these are the signatures in `mimalloc.h` and `malloc.h`. Any thread may call both
// functions at any time, with any argument.
#[expect(unsafe_code, reason = "no crate wraps these functions")]
unsafe extern "C" {
    safe fn mi_collect(force: bool);
    #[cfg(all(target_env = "gnu", not(target_feature = "crt-static")))]
    safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
}

/// mimalloc, with threads that follow [`release`].
pub struct Allocator;

/// Lets mimalloc keep freed memory for one second instead of four. It counts toward the limit.
#[expect(unsafe_code, reason = "no crate wraps this function")]
pub fn shorten_purge_delay() {
    // SAFETY: the option exists, and mimalloc reads and writes it atomically.
    unsafe { sys::mi_option_set_default(sys::mi_option_arena_purge_mult, 1) }
}

pub fn release() {
    RELEASES.fetch_add(1, Ordering::Relaxed);
    mi_collect(true);

    // RocksDB uses the allocator of glibc, except in the static release.
    #[cfg(all(target_env = "gnu", not(target_feature = "crt-static")))]
    malloc_trim(0);
}

#[inline]
fn follow_release(bytes: usize) {
    if bytes >= CHECKED_BYTES_MIN {
        let releases = RELEASES.load(Ordering::Relaxed);
        if FOLLOWED_RELEASES.replace(releases) != releases {
            mi_collect(true);
        }
    }
}

// SAFETY: each method passes its arguments and its result through, so the contract of mimalloc
// holds. `follow_release` runs outside of mimalloc, and neither allocates nor panics.
#[expect(unsafe_code, reason = "the trait of allocators is unsafe")]
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        follow_release(layout.size());
        unsafe { MiMalloc.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        follow_release(layout.size());
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        follow_release(bytes);
        unsafe { MiMalloc.realloc(block, layout, bytes) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { MiMalloc.dealloc(block, layout) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static ALLOCATOR: Allocator = Allocator;

    // SAFETY: this is the signature in `mimalloc.h`, and any size is valid.
    #[expect(unsafe_code, reason = "no crate wraps this function")]
    unsafe extern "C" {
        safe fn mi_good_size(bytes: usize) -> usize;
    }

    #[test]
    #[expect(unsafe_code, reason = "no crate wraps this function")]
    fn freed_memory_is_kept_for_a_second() {
        shorten_purge_delay();

        let options = [sys::mi_option_purge_delay, sys::mi_option_arena_purge_mult];
        // SAFETY: both options exist.
        let factors = options.map(|option| unsafe { sys::mi_option_get(option) });
        assert_eq!(factors, [1000, 1]);
    }

    #[test]
    fn a_quiet_program_returns_what_it_has_freed() {
        let block = || std::hint::black_box(vec![1_u8; 1 << 20]);
        let resident_kib = || -> u64 {
            let status = std::fs::read_to_string("/proc/self/status").expect("a status");
            let line = status.lines().find(|line| line.starts_with("RssAnon")).expect("a line");
            line.split_whitespace().nth(1).and_then(|it| it.parse().ok()).expect("a number")
        };

        shorten_purge_delay();
        let blocks: Vec<_> = (0..24).map(|_| block()).collect();
        let full_kib = resident_kib();
        drop(blocks);

        let is_returned = (0..200).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(100));
            drop(block());
            resident_kib() + (12 << 10) < full_kib
        });
        assert!(is_returned, "{} of {full_kib} KiB are resident", resident_kib());
    }

    /// A child inherits this setting.
    #[test]
    fn the_allocator_does_not_disable_huge_pages_for_the_process() {
        let setting = |process: u32| {
            let status = std::fs::read_to_string(format!("/proc/{process}/status"));
            let status = status.expect("a status");
            status.lines().find(|line| line.starts_with("THP_enabled")).map(str::to_owned)
        };

        assert_eq!(setting(std::process::id()), setting(std::os::unix::process::parent_id()));
    }

    /// In a page of 4 MiB, one block that is in use would keep all the others from the kernel.
    #[test]
    fn a_large_block_has_a_page_of_its_own() {
        assert!(mi_good_size(260 << 10) <= 300 << 10, "it is rounded up to a class of sizes");
    }
}
