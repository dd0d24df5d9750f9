//! Containers that runc runs, without a daemon. The caller makes the bundle: a directory with `config.json` and `rootfs`.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use testkit::finished::{run, run_within};
use testkit::programs::skipped;
use testkit::{Follow, PATIENCE, Running};

/// A running container. Dropping it ends all of its processes.
pub(crate) struct Container {
    /// `runc run`. It forwards signals to PID 1, and has the standard error and the exit status of that process.
    pub(crate) process: Running,
    id: String,
}

impl Container {
    pub(crate) fn start(bundle: &Path) -> Container {
        let id = format!("metastore-test-{:x}", fastrand::u64(..));
        let mut runc = Command::new("runc");
        runc.args(["run", "--bundle"]).arg(bundle).arg(&id);
        Container { process: Running::start(&mut runc, Follow::Stderr).expect("start runc"), id }
    }

    /// A command of runc for this container, such as `exec` or `kill`.
    pub(crate) fn runc(&self, verb: &str) -> Command {
        let mut runc = Command::new("runc");
        runc.args([verb, &self.id]);
        runc
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        // runc has already deleted a container that has ended.
        let _ = run(Command::new("runc").args(["delete", "--force", &self.id]), b"");
    }
}

/// `None` means that the test is skipped.
pub(crate) fn available() -> Option<()> {
    if !rustix::process::geteuid().is_root() {
        return skipped("only root can run a container");
    }
    if run(Command::new("runc").arg("--version"), b"").is_err() {
        return skipped("there is no runc (Debian: runc)");
    }
    Some(())
}

/// Edits the configuration of a bundle, and turns its terminal off.
pub(crate) fn configure(bundle: &Path, edit: impl FnOnce(&mut Value)) {
    let path = bundle.join("config.json");
    let text = fs::read(&path).expect("read the configuration");
    let mut config: Value = serde_json::from_slice(&text).expect("it is JSON");
    config["process"]["terminal"] = false.into();
    edit(&mut config);
    fs::write(path, config.to_string()).expect("write the configuration");
}

/// Runs a command that must succeed, and returns its output.
pub(crate) fn succeed(command: &mut Command) -> String {
    // Packing a program takes more than a minute alongside other tests.
    let finished = run_within(command, b"", 10 * PATIENCE);
    let finished = finished.unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    let (stdout, stderr) = (text(finished.stdout), text(finished.stderr));
    assert_eq!(finished.code, Some(0), "{command:?}: {stdout}{stderr}");
    stdout
}
