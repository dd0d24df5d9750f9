//! The programs that tests run: those of this build, and those that scripts of the checkout build.
//!
//! Cargo builds a program only for the tests of its own package. The tests of other packages call
//! cargo when they first need it, so that they never run the program of an earlier build.
//!
//! A test that lacks a tool or a permission calls [`skipped`]. `make test-full` counts it as skipped, and not as passed. With
//! `METASTORE_REQUIRE_TOOLS=1` it fails.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use anyhow::{Context as _, Result, ensure};

/// The environment variable with the path of another server.
pub const SUBJECT: &str = "METASTORE_SESSION_SUBJECT";

/// `xtask` sets this variable after it has built all programs, which saves each test a call of cargo.
const ARE_BUILT: &str = "METASTORE_PROGRAMS_ARE_BUILT";

/// The exit code of a build script if a tool is not installed.
const TOOL_IS_MISSING: i32 = 3;

/// The server of this build.
pub fn metastore() -> &'static Path {
    static PATH: LazyLock<PathBuf> = LazyLock::new(|| of_this_build("metastore"));
    &PATH
}

/// The command line of this build.
pub fn metastorectl() -> &'static Path {
    static PATH: LazyLock<PathBuf> = LazyLock::new(|| of_this_build("metastorectl"));
    &PATH
}

/// A server that lacks RocksDB. `None` means that the test is skipped.
pub fn without_rocksdb() -> Option<PathBuf> {
    if !cfg!(feature = "rocksdb") {
        return Some(metastore().into());
    }

    let path = std::env::var_os("METASTORE_WITHOUT_ROCKSDB").map(PathBuf::from);
    path.or_else(|| skipped("run `make test-full STAGES=without-rocksdb`"))
}

/// The server of tests that etcd passes as well: that of this build, or the one in [`SUBJECT`].
pub fn subject() -> PathBuf {
    std::env::var_os(SUBJECT).map_or_else(|| metastore().into(), PathBuf::from)
}

/// The directory of the static programs that `make dist` has built for this machine. `None` means that the test is skipped.
pub fn released() -> Option<PathBuf> {
    release_directory("METASTORE_RELEASE")
}

/// The same for `ARCH=arm64`.
pub fn released_for_arm64() -> Option<PathBuf> {
    release_directory("METASTORE_RELEASE_ARM64")
}

fn release_directory(variable: &str) -> Option<PathBuf> {
    let directory = std::env::var_os(variable).map(PathBuf::from);
    directory.or_else(|| skipped(&format!("there is no release: `make test-all` sets {variable}")))
}

/// A program in the directory of the profile, for example `target/debug`.
///
/// # Panics
/// If it cannot be built.
pub fn of_this_build(name: &str) -> PathBuf {
    let profile =
        Path::new(env!("OUT_DIR")).ancestors().nth(4).expect("it is `build/NAME/HASH/out`");

    let is_set = |variable: &str| std::env::var_os(variable).is_some();
    if !is_set(ARE_BUILT) && !is_set(&format!("CARGO_BIN_EXE_{name}")) {
        build(name, profile);
    }

    profile.join(name)
}

/// Builds a program with the profile and the engines of this test.
fn build(name: &str, directory: &Path) {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(checkout()).args(["build", "--locked"]);
    cargo.args(name.strip_prefix("examples/").map_or(["--bin", name], |it| ["--example", it]));
    cargo.args(cfg!(feature = "rocksdb").then_some("--features=rocksdb,testkit/rocksdb"));
    cargo.arg("--target-dir").arg(directory.parent().expect("it is `TARGET/PROFILE`"));
    if let Some(profile) = directory.file_name().filter(|name| *name != "debug") {
        cargo.arg("--profile").arg(profile);
    }

    // These describe the package of the test, and some libraries are built again when one changes.
    for variable in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        if ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"].iter().any(|it| variable.starts_with(it)) {
            cargo.env_remove(variable);
        }
    }

    let status = cargo.status().expect("start cargo");
    assert!(status.success(), "cargo could not build {name}");
}

/// The root of the checkout.
pub fn checkout() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// The program in this directory, with no environment variables but `PATH`.
pub fn bare(program: &Path, folder: &Path) -> Command {
    let mut command = Command::new(program);
    let path = std::env::var_os("PATH").unwrap_or_default();
    command.current_dir(folder).env_clear().env("PATH", path);
    command
}

/// `etcd`, `etcdctl` or another program of `compat/build`. `None` means that the test is skipped.
pub fn go_program(name: &str) -> Option<PathBuf> {
    Some(built("compat/build", &[])?.join(name))
}

/// The commit of 0.4.0, the only release from which a cluster upgrades while it serves.
pub const PREVIOUS_RELEASE: &str = "2d4e1603";

/// The server of [`PREVIOUS_RELEASE`]. `None` means that the test is skipped.
pub fn previous_release() -> Option<PathBuf> {
    built("scripts/release/build-earlier", &[PREVIOUS_RELEASE])
}

/// Runs a build script of the checkout and returns the path that it prints. `None` means that the test is skipped.
///
/// # Panics
/// If the build fails.
pub fn built(script: &str, arguments: &[&str]) -> Option<PathBuf> {
    let built = try_build(&checkout().join(script), arguments);
    built.unwrap_or_else(|error| panic!("{error:#}")).map_or_else(|why| skipped(&why), Some)
}

/// Runs a build script. Returns the path that it prints, or its message about a missing tool.
///
/// # Errors
/// If the build fails.
pub fn try_build(script: &Path, arguments: &[&str]) -> Result<Result<PathBuf, String>> {
    let output = Command::new(script).args(arguments).output();
    let output = output.with_context(|| format!("start {}", script.display()))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    if output.status.code() == Some(TOOL_IS_MISSING) {
        return Ok(Err(errors.trim().to_owned()));
    }
    ensure!(output.status.success(), "{} {arguments:?} failed:\n{errors}", script.display());
    Ok(Ok(String::from_utf8_lossy(&output.stdout).trim().into()))
}

/// Prints that a test, or a part of it, is skipped. `xtask/src/suite/counts.rs` reads the line.
///
/// # Panics
/// If all tests are required.
pub fn skipped<T>(why: &str) -> Option<T> {
    let required = std::env::var_os("METASTORE_REQUIRE_TOOLS").is_some();
    assert!(!required, "METASTORE_REQUIRE_TOOLS is set, but: {why}");
    // Visible although the test harness captures the output.
    let _ = writeln!(std::io::stderr(), "SKIPPED: {why}");
    None
}
