//! Lets a program start threads in Docker before 20.10.10.
//!
//! Its filter rejects system calls that it does not know with `EPERM`. glibc tries `clone3` first,
//! and falls back to `clone` only after `ENOSYS`. So another filter gives that error for all calls
//! from `clone3` on. It allows nothing that was forbidden: of two errors, the newer filter's
//! counts.

use libc::{c_int, c_ulong, sock_filter, sock_fprog};

/// From this one on, all processors have the same numbers.
const CLONE3: u16 = 435;

/// It must come before the first thread. Threads and child processes inherit its effect.
pub(crate) fn report_new_ones_as_missing() {
    if clone3_error() == Some(libc::EPERM) {
        fail_from_clone3_on(libc::ENOSYS);
    }
}

#[expect(unsafe_code, reason = "the C library has no function for this call")]
fn clone3_error() -> Option<c_int> {
    // SAFETY: without its arguments the call fails, and has no effect.
    unsafe { libc::syscall(CLONE3.into(), 0_usize, 0_usize) };
    std::io::Error::last_os_error().raw_os_error()
}

/// If this is forbidden too, the start of the first thread reports the error.
#[expect(unsafe_code, reason = "only a function of C installs a filter")]
fn fail_from_clone3_on(error: c_int) {
    let step = |code: u32, skipped_if_false, k| {
        let code = u16::try_from(code).expect("an instruction has 16 bits");
        sock_filter { code, jt: 0, jf: skipped_if_false, k }
    };
    let mut steps = [
        // The number of the call.
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        step(libc::BPF_JMP | libc::BPF_JGE, 1, CLONE3.into()),
        step(libc::BPF_RET, 0, libc::SECCOMP_RET_ERRNO | error.cast_unsigned()),
        step(libc::BPF_RET, 0, libc::SECCOMP_RET_ALLOW),
    ];
    let filter = sock_fprog { len: 4, filter: steps.as_mut_ptr() };

    let [on, unused]: [c_ulong; 2] = [1, 0];
    // SAFETY: these are the arguments in prctl(2). The kernel copies the steps.
    unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, on, unused, unused, unused);
        libc::prctl(
            libc::PR_SET_SECCOMP,
            c_ulong::from(libc::SECCOMP_MODE_FILTER),
            &raw const filter,
        );
    }
}

#[test]
fn a_thread_starts_behind_the_filter_of_an_old_docker() {
    // A filter stays with the thread that has installed it.
    let filtered = std::thread::spawn(|| {
        fail_from_clone3_on(libc::EPERM);
        assert_eq!(clone3_error(), Some(libc::EPERM));

        report_new_ones_as_missing();
        assert_eq!(clone3_error(), Some(libc::ENOSYS));
        std::thread::spawn(|| 7).join().expect("it does not panic")
    });
    assert_eq!(filtered.join().expect("the thread starts"), 7);
}
