//! Counts the allocations of the process, for the metric `metastore_allocations_total`.
//!
//! Each thread counts by itself and reports now and then: a counter that all threads share would cost more than an allocation.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use crate::metrics::METRICS;

/// The metric lacks fewer allocations than this for each thread.
const ALLOCATIONS_PER_REPORT: u64 = 64;

/// Reported by threads, and not in the metric yet. The threads take these places in turn, because
/// an allocator cannot allocate one for each.
static REPORTED: [Reported; 256] = [const { Reported(AtomicU64::new(0)) }; 256];
static THREADS: AtomicUsize = AtomicUsize::new(0);

#[repr(align(128))]
struct Reported(AtomicU64);

thread_local! {
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
    static PLACE: Cell<Option<usize>> = const { Cell::new(None) };
}

/// An allocator that counts, and leaves the work to another.
pub struct CountingAllocator<A>(pub A);

/// Brings the metric up to date.
pub fn update_metric() {
    METRICS.allocations.inc_by(REPORTED.iter().map(|it| it.0.swap(0, Ordering::Relaxed)).sum());
}

#[inline]
fn count() {
    let count = ALLOCATIONS.get().wrapping_add(1);
    ALLOCATIONS.set(count);
    if count.is_multiple_of(ALLOCATIONS_PER_REPORT) {
        report();
    }
}

#[cold]
fn report() {
    let place = PLACE.get().unwrap_or_else(|| THREADS.fetch_add(1, Ordering::Relaxed));
    PLACE.set(Some(place));

    REPORTED[place % REPORTED.len()].0.fetch_add(ALLOCATIONS_PER_REPORT, Ordering::Relaxed);
}

// SAFETY: each method passes its arguments and its result through, so the contract of the inner allocator holds. `count` neither
// allocates nor panics: its thread-local values need no initialization and no destructor.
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
