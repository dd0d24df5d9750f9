//! The functions of libc that change files, defined by this program. RocksDB, the standard library
//! and everything else in this process call these instead of libc's.
//!
//! Each function makes the same system call as libc's, and tells the [`recorder`](super::recorder)
//! if it concerns a recorded folder. A sync in such a folder is recorded and not executed, so that
//! a test with thousands of syncs ends soon; the disk model knows what the sync would have made
//! durable.
//!
//! libc declares some of these functions with variable arguments. On the platforms that this test
//! is compiled for, the arguments are passed in the same way.
//!
//! A function that is missing here does not go unnoticed: at the end, the recorded calls must lead
//! to the files that exist. `sync_file_range` is left out on purpose, because it guarantees
//! nothing.
//!
//! # Safety
//! One proof for all functions: the caller of a function with this name keeps the rules of libc's
//! function, and the kernel gets the same arguments. Paths end with a zero byte, and `count` bytes
//! can be read.

#![allow(unsafe_code, reason = "C code calls these functions")]

use std::ffi::{CStr, VaList, c_char, c_int, c_uint, c_void};

use libc::{AT_FDCWD, c_long, mode_t, off_t, size_t, ssize_t};

use super::recorder;

/// Converts the result of a system call into the return type of the function.
fn result<T: TryFrom<c_long>>(result: c_long) -> T {
    T::try_from(result).ok().expect("the kernel returns what fits into the type of the function")
}

unsafe fn path_bytes<'a>(path: *const c_char) -> &'a [u8] {
    // SAFETY: see the module.
    unsafe { CStr::from_ptr(path) }.to_bytes()
}

/// The last argument of `open`, which only a call that creates a file passes.
unsafe fn mode_of(flags: c_int, mut rest: VaList<'_>) -> mode_t {
    let creates = flags & libc::O_CREAT != 0 || flags & libc::O_TMPFILE == libc::O_TMPFILE;

    // SAFETY: see the module.
    if creates { unsafe { rest.next_arg() } } else { 0 }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn open(path: *const c_char, flags: c_int, rest: ...) -> c_int {
    // SAFETY: see the module.
    unsafe { openat(AT_FDCWD, path, flags, mode_of(flags, rest)) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn open64(path: *const c_char, flags: c_int, rest: ...) -> c_int {
    // SAFETY: see the module.
    unsafe { openat(AT_FDCWD, path, flags, mode_of(flags, rest)) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn openat(at: c_int, path: *const c_char, flags: c_int, mode: mode_t) -> c_int {
    // SAFETY: see the module.
    let open = || unsafe { result(libc::syscall(libc::SYS_openat, at, path, flags, mode)) };
    // SAFETY: see the module.
    recorder::opened(unsafe { path_bytes(path) }, flags, open)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn write(fd: c_int, bytes: *const c_void, count: size_t) -> ssize_t {
    // SAFETY: see the module.
    let write = || unsafe { result(libc::syscall(libc::SYS_write, fd, bytes, count)) };
    if count == 0 {
        return write();
    }
    // SAFETY: see the module.
    let bytes = unsafe { std::slice::from_raw_parts(bytes.cast(), count) };
    recorder::written(fd, None, bytes, write)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pwrite(
    fd: c_int,
    bytes: *const c_void,
    count: size_t,
    offset: off_t,
) -> ssize_t {
    // SAFETY: see the module.
    let write = || unsafe { result(libc::syscall(libc::SYS_pwrite64, fd, bytes, count, offset)) };
    if count == 0 {
        return write();
    }
    // SAFETY: see the module.
    let bytes = unsafe { std::slice::from_raw_parts(bytes.cast(), count) };
    recorder::written(fd, Some(offset), bytes, write)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pwrite64(
    fd: c_int,
    bytes: *const c_void,
    count: size_t,
    offset: off_t,
) -> ssize_t {
    // SAFETY: see the module.
    unsafe { pwrite(fd, bytes, count, offset) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fsync(fd: c_int) -> c_int {
    // SAFETY: see the module.
    recorder::synced(fd, || unsafe { result(libc::syscall(libc::SYS_fsync, fd)) })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fdatasync(fd: c_int) -> c_int {
    // SAFETY: see the module.
    recorder::synced(fd, || unsafe { result(libc::syscall(libc::SYS_fdatasync, fd)) })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn ftruncate(fd: c_int, bytes: off_t) -> c_int {
    // SAFETY: see the module.
    recorder::resized(fd, || unsafe { result(libc::syscall(libc::SYS_ftruncate, fd, bytes)) })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn ftruncate64(fd: c_int, bytes: off_t) -> c_int {
    // SAFETY: see the module.
    unsafe { ftruncate(fd, bytes) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fallocate(fd: c_int, mode: c_int, offset: off_t, bytes: off_t) -> c_int {
    // SAFETY: see the module.
    let allocate =
        || unsafe { result(libc::syscall(libc::SYS_fallocate, fd, mode, offset, bytes)) };
    if mode == libc::FALLOC_FL_KEEP_SIZE {
        return recorder::reserved(fd, allocate);
    }
    recorder::resized(fd, allocate)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn rename(from: *const c_char, to: *const c_char) -> c_int {
    let flags: c_uint = 0;
    // SAFETY: see the module.
    let rename = || unsafe {
        result(libc::syscall(libc::SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, flags))
    };
    // SAFETY: see the module.
    recorder::renamed(unsafe { path_bytes(from) }, unsafe { path_bytes(to) }, rename)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn unlink(path: *const c_char) -> c_int {
    let flags: c_int = 0;
    // SAFETY: see the module.
    let unlink = || unsafe { result(libc::syscall(libc::SYS_unlinkat, AT_FDCWD, path, flags)) };
    // SAFETY: see the module.
    recorder::removed(unsafe { path_bytes(path) }, unlink)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn mkdir(path: *const c_char, mode: mode_t) -> c_int {
    // SAFETY: see the module.
    let mkdir = || unsafe { result(libc::syscall(libc::SYS_mkdirat, AT_FDCWD, path, mode)) };
    // SAFETY: see the module.
    recorder::folder_created(unsafe { path_bytes(path) }, mkdir)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn close(fd: c_int) -> c_int {
    recorder::closed(fd);
    // SAFETY: see the module.
    unsafe { result(libc::syscall(libc::SYS_close, fd)) }
}
