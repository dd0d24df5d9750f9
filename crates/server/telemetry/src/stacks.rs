//! The stacks of all threads, for `--enable-pprof`.
//!
//! Safe Rust can read only the stack of the current thread. So a child process reads them: `eu-stack` of elfutils, which stops
//! one thread at a time. Stacks contain names of functions, and no data.

use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use super::flight::threads;

/// The longest time that reading the stacks of all threads may take. A thread that waits for a broken disk cannot be stopped.
const STACKS_TIME_MAX: Duration = Duration::from_secs(30);

/// A thread can have only one tracer.
static READING: Mutex<()> = Mutex::new(());

/// The stacks, or why there are none, and the table with the names of the threads. Blocks.
pub fn text() -> String {
    let Ok(_reading) = READING.try_lock() else {
        return "another request is reading the stacks\n".to_owned();
    };
    // A tracer that is killed may leave this process stopped. Then only another process can continue it.
    let script = format!(
        "exec 2>&1; timeout -s KILL {} eu-stack -p $PPID || kill -CONT $PPID",
        STACKS_TIME_MAX.as_secs()
    );
    let mut shell = Command::new("/bin/sh");
    // With this variable, the tool would ask a server for symbols.
    shell.args(["-c", &script]).env_remove("DEBUGINFOD_URLS").stdin(Stdio::null());
    allow_children_to_trace(true);
    let output = shell.output();
    allow_children_to_trace(false);
    let mut stacks = match output {
        Ok(output) => String::from_utf8_lossy(&output.stdout).lines().map(demangled).collect(),
        Err(error) => format!("cannot start /bin/sh: {error}\n"),
    };
    if !stacks.contains("\n#0 ") {
        stacks += "no stacks: the member needs eu-stack of elfutils, and the system call ptrace\n";
    }
    stacks + &threads::text()
}

/// The line of a frame ends with its function. `eu-stack` decodes only the names of C++.
fn demangled(line: &str) -> String {
    match line.rsplit_once(' ') {
        Some((frame, function)) => format!("{frame} {:#}\n", rustc_demangle::demangle(function)),
        None => format!("{line}\n"),
    }
}

/// Many systems let a process trace only its descendants, unless the traced one names its tracer.
#[cfg(target_os = "linux")]
fn allow_children_to_trace(is_allowed: bool) {
    use rustix::process::{PTracer, getpid, set_ptracer};

    // It fails on the other systems, which need no permission.
    let _ = set_ptracer(if is_allowed { PTracer::ProcessID(getpid()) } else { PTracer::None });
}

#[cfg(not(target_os = "linux"))]
fn allow_children_to_trace(_: bool) {}
