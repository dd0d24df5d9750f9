//! Runs a test again in namespaces of its own, for network, mounts and processes. Everything in them ends with the test.
//!
//! The working directory there is a temporary one, with `logs`, `secrets`, `volumes`, `images` and the file `hosts`.

use std::path::{Path, PathBuf};
use std::process::Command;

use testkit::finished::run;
use testkit::programs::{bare, checkout, skipped};

/// The variable that is set inside the namespaces.
const INSIDE: &str = "PODS_SANDBOX";
const NAMESPACES: [&str; 5] = ["--net", "--mount", "--pid", "--mount-proc", "--kill-child"];
/// The file that proves that the second process has found the test.
const PASSED: &str = "passed";
/// How much of each log a failed test prints.
const LOG_LINES_MAX: usize = 40;

/// Runs the body of the calling test.
pub(super) fn in_sandbox(test: impl FnOnce()) {
    if std::env::var_os(INSIDE).is_some() {
        test();
        return std::fs::write(PASSED, "").expect("write a file");
    }
    let mut trial = Command::new("unshare");
    trial.args(NAMESPACES).args(["sh", "-c", "command -v helm && ip link add type veth"]);
    if let Err(error) = output(&mut trial) {
        skipped::<()>(&format!("pods need helm, ip and the user root: {error}"));
        return;
    }
    let directory = tempfile::tempdir().expect("create a directory");
    let thread = std::thread::current();
    let mut again = Command::new("unshare");
    again.args(NAMESPACES).arg(script()).arg("boot");
    again.arg(std::env::current_exe().expect("the path of the tests"));
    again.args(["--exact", "--nocapture", thread.name().expect("the name of the test")]);
    let status = again.env(INSIDE, "1").current_dir(&directory).status().expect("run unshare");
    let has_passed = status.success() && directory.path().join(PASSED).exists();
    assert!(has_passed, "the test has failed, as shown above\n{}", logs(directory.path()));
}

/// A command of the script `node`.
pub(super) fn node(arguments: &[&str]) -> Command {
    let mut command = bare(&script(), Path::new("."));
    command.env(INSIDE, std::env::var_os(INSIDE).expect("the test is in a sandbox"));
    command.args(arguments);
    command
}

/// The standard output of a command that succeeds, or both outputs of one that fails.
pub(super) fn output(command: &mut Command) -> Result<String, String> {
    let finished = run(command, b"").map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&finished.stdout).into_owned();
    match finished.code {
        Some(0) => Ok(text),
        _ => Err(format!("{text}{}", String::from_utf8_lossy(&finished.stderr))),
    }
}

/// Prints an event, with the clock of the members' logs.
pub(super) fn note(event: &str) {
    eprintln!("{:<12.12} {event}", time::OffsetDateTime::now_utc().time().to_string());
}

fn script() -> PathBuf {
    checkout().join("dev/e2e/tests/deploy/pods/node")
}

fn logs(directory: &Path) -> String {
    let entries = std::fs::read_dir(directory.join("logs")).into_iter().flatten().flatten();
    let ends = entries.map(|entry| {
        let log = std::fs::read_to_string(entry.path()).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let end = lines[lines.len().saturating_sub(LOG_LINES_MAX)..].join("\n");
        format!("== {}\n{end}", entry.file_name().display())
    });
    let mut ends: Vec<String> = ends.collect();
    ends.sort();
    ends.join("\n")
}
