//! Counts the allocations of the process, for the metric `metastore_allocations_total`.
//!
//! Each thread counts by itself and reports now and then: a counter that all threads share would cost more than an allocation.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::metrics::METRICS;

/// The metric lacks fewer allocations than this for each thread.
const ALLOCATIONS_PER_REPORT: u64 = 64;

/// Reported by threads, and not in the metric yet.
static REPORTED: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
}

/// An allocator that counts, and leaves the work to another.
pub struct CountingAllocator<A>(pub A);

/// Brings the metric up to date.
pub fn update_metric() {
    METRICS.allocations.inc_by(REPORTED.swap(0, Ordering::Relaxed));
}

#[inline]
fn count() {
    let count = ALLOCATIONS.get().wrapping_add(1);
    ALLOCATIONS.set(count);
    if count.is_multiple_of(ALLOCATIONS_PER_REPORT) {
        REPORTED.fetch_add(ALLOCATIONS_PER_REPORT, Ordering::Relaxed);
    }
}

// SAFETY: each method passes its arguments and its result through, so the contract of the inner allocator holds. `count` neither
// allocates nor panics: its thread-local value needs no initialization and no destructor.
#[expect(unsafe_code, reason = "the trait of allocators is unsafe")]
unsafe impl<A: GlobalAlloc> GlobalAlloc for CountingAllocator<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count();
        unsafe { self.0.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count();
        unsafe { self.0.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        count();
        unsafe { self.0.realloc(block, layout, bytes) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { self.0.dealloc(block, layout) }
    }
}
