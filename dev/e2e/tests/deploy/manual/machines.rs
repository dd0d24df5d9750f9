//! The example machines of the manual, on which the test of the pages runs procedures as an operator types them.
//!
//! | on the page | in the test |
//! |---|---|
//! | the machines `m1` to `m6`, and the workstation `admin` | directories in a temporary directory |
//! | `/etc/…`, `/var/…` and other system paths | the same paths in the directory of the machine; `/mnt` is shared |
//! | `10.0.0.N` | `127.0.10.N` |
//! | the ports 2379, 2380 and 2381 | free ports |
//! | `systemctl`, `journalctl`, `apt`, `scp`, `chown`, `crictl` | the scripts in `machines/` |
//!
//! `machines/on` runs a block on a machine, and `machines/given` has the fixtures. The machines have no users, and no sandbox of
//! systemd: `packages.rs` tests the units.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, process, thread};

use rustix::process::{Pid, Signal, kill_process};
use testkit::PATIENCE;
use testkit::ports::free_ports;
use testkit::programs::checkout;

use crate::manual::markdown::{Command, Mode, Terminal};

/// Directories that a page may use only on an example machine.
const SYSTEM_DIRECTORIES: [&str; 4] = ["/etc/", "/mnt/", "/usr/", "/var/"];
/// Commands that the test of the pages checks without running them.
const NOT_RUN: [&str; 3] = ["docker ", "kubectl ", "helm "];
/// The time between two checks whether a killed service has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The machines of one page. Dropping them kills their services.
#[derive(Debug)]
pub(crate) struct Machines {
    directory: PathBuf,
}

impl Machines {
    /// Tells `shell` and the scripts that it runs where the machines are.
    pub(crate) fn new(directory: &Path, shell: &mut process::Command) -> Machines {
        let ports = free_ports::<3>().map(|port| port.to_string());
        shell.env("MACHINES", directory).env_remove("MACHINE");
        shell.envs(["CLIENT_PORT", "PEER_PORT", "METRICS_PORT"].into_iter().zip(ports));
        shell.env("no_proxy", "*").env("NO_PROXY", "*");
        Machines { directory: directory.to_owned() }
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        let deadline = Instant::now() + PATIENCE;
        let entries = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten();
        let files =
            entries(&self.directory).flat_map(|machine| entries(&machine.path().join("run")));
        for file in files.filter(|file| file.file_name().to_string_lossy().ends_with(".pid")) {
            let text = fs::read_to_string(file.path()).unwrap_or_default();
            if let Some(pid) = text.trim().parse().ok().and_then(Pid::from_raw) {
                // An error means that it has just ended.
                let _ = kill_process(pid, Signal::KILL);
            }
            // `supervise` writes one more file, which must not disturb the removal of the directory.
            while file.path().exists() && Instant::now() < deadline {
                thread::sleep(POLL_INTERVAL);
            }
        }
    }
}

/// The directory of the scripts, for `PATH`.
pub(crate) fn scripts() -> PathBuf {
    checkout().join("dev/e2e/tests/deploy/manual/machines")
}

/// The shell command that types `text` into the terminal of a machine.
pub(crate) fn typed_into(Terminal { machine, mode }: &Terminal, text: &str) -> String {
    let flag = match mode {
        Mode::Once => "",
        Mode::Retry => "--retry",
        Mode::Background => "--background",
    };
    format!("on {flag} {machine} <<'END OF BLOCK'\n{text}\nEND OF BLOCK")
}

/// Rejects a command that would use the system directories of the real machine, or call an example address on the real network.
pub(crate) fn check_confined(command: &Command) -> Result<(), String> {
    let has_port = |rest: &str| rest.trim_start_matches(char::is_numeric).starts_with(':');
    let escapes = |line: &str| {
        SYSTEM_DIRECTORIES.iter().any(|directory| line.contains(directory))
            || line.split("10.0.0.").skip(1).any(has_port)
    };
    let is_run = |line: &&str| !NOT_RUN.iter().any(|program| line.starts_with(program));
    if command.terminal.is_none() && command.text.lines().filter(is_run).any(escapes) {
        return Err(format!("line {}: name the machine of this block, as in on=m1", command.line));
    }
    Ok(())
}
