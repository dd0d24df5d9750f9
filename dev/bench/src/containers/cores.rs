//! Changes the number of cores that a program sees, but not the cores on which it runs.
//!
//! `strace` replaces the result of `sched_getaffinity`. With `-D` the program keeps its process
//! id. A CPU quota on the benchmark itself still lowers the number that MetaStore uses.

use std::process::Command;

use anyhow::{Result, ensure};

/// The words to put before a command in a shell, so that it sees `count` cores.
pub(super) fn command_prefix(count: u16) -> Result<String> {
    if shows("", count) {
        return Ok(String::new());
    }

    let mask_bytes = count.div_ceil(8);
    let byte = |index: u16| format!("{:02x}", (1_u16 << (count - 8 * index).min(8)) - 1);
    let mask: String = (0..mask_bytes).map(byte).collect();
    let prefix = format!(
        "strace -D -f --seccomp-bpf -qq -o /dev/null -e trace=sched_getaffinity \
         -e inject=sched_getaffinity:retval={mask_bytes}:poke_exit=@arg3={mask}"
    );
    ensure!(shows(&prefix, count), "{count} apparent cores need strace, and the right to trace");
    Ok(prefix)
}

fn shows(prefix: &str, count: u16) -> bool {
    // `nproc` prefers the variables of OpenMP to the answer of the kernel.
    let line = format!("unset OMP_NUM_THREADS OMP_THREAD_LIMIT; {prefix} nproc");
    let output = Command::new("sh").args(["-c", &line]).output();
    output.is_ok_and(|output| output.stdout == format!("{count}\n").as_bytes())
}
