//! Makes the allocators of the server return their free pages to the kernel.
//!
//! mimalloc does that only while the program allocates, and glibc only at the end of its heaps. So
//! a member that rejects writes for lack of memory could keep what it has freed for ever.

// Links the library that has `mi_collect`.
use mimalloc as _;

// SAFETY: these are the signatures in `mimalloc.h` and `malloc.h`. Any thread may call both
// functions at any time, with any argument.
#[expect(unsafe_code, reason = "no crate wraps these functions")]
unsafe extern "C" {
    safe fn mi_collect(force: bool);
    #[cfg(all(target_env = "gnu", not(target_feature = "crt-static")))]
    safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
}

pub fn release() {
    mi_collect(true);

    // RocksDB uses the allocator of glibc, except in the static release.
    #[cfg(all(target_env = "gnu", not(target_feature = "crt-static")))]
    malloc_trim(0);
}
