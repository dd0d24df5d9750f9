//! The paths of the programs: etcd and etcdctl from `compat/build`, the subject from this build.
//!
//! If a tool such as Go is not installed, the tests that need it are skipped with a message on stderr. With
//! `METASTORE_REQUIRE_TOOLS=1` they fail, so that continuous integration always runs all tests.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{LazyLock, OnceLock};

/// The programs of a comparison.
#[derive(Clone, Debug)]
pub(crate) struct Binaries {
    /// The folder of `etcd` and `etcdctl`.
    pub(crate) folder: PathBuf,
    pub(crate) etcd: PathBuf,
    pub(crate) etcdctl: PathBuf,
    /// The prefix of the address in `--endpoints`.
    #[allow(dead_code, reason = "only the sessions use it")]
    pub(crate) scheme: &'static str,
    /// The server under test.
    pub(crate) subject: PathBuf,
}

impl Binaries {
    /// The flags for each engine of the subject. A subject from the environment gets none.
    pub(crate) fn engines(&self) -> impl Iterator<Item = &'static [String]> + use<> {
        static ROCKSDB: LazyLock<[String; 1]> = LazyLock::new(|| ["--engine=rocksdb".to_owned()]);
        let is_ours = self.subject == Path::new(env!("CARGO_BIN_EXE_metastore"));
        let rocksdb = (is_ours && cfg!(feature = "rocksdb")).then(|| &ROCKSDB[..]);
        std::iter::once(&[][..]).chain(rocksdb)
    }
}

/// The root of the checkout.
pub(crate) fn checkout() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// Finds the programs and builds etcd if necessary. `None` means that the test is skipped.
pub(crate) fn find() -> Option<&'static Binaries> {
    static FOUND: OnceLock<Option<Binaries>> = OnceLock::new();
    FOUND.get_or_init(build).as_ref()
}

/// The same with etcdctl 3.4 from Debian's package `etcd-client`. Its endpoints are URLs, because it sends them
/// unchanged as `:authority`, which is tested as well.
#[allow(dead_code, reason = "only the sessions use it")]
pub(crate) fn find_with_older_etcdctl() -> Option<Binaries> {
    let binaries = find()?;
    let version = Command::new("etcdctl").arg("version").env("ETCDCTL_API", "3").output();
    let is_older = version.is_ok_and(|output| output.stdout.starts_with(b"etcdctl version: 3.4."));
    if !is_older {
        return skipped("there is no etcdctl 3.4 (Debian 12: etcd-client)");
    }
    Some(Binaries { etcdctl: "etcdctl".into(), scheme: "http://", ..binaries.clone() })
}

/// The server under test: that of this build, or another one from the environment.
pub(crate) fn subject() -> PathBuf {
    let other = std::env::var_os("METASTORE_SESSION_SUBJECT");
    other.map_or_else(|| env!("CARGO_BIN_EXE_metastore").into(), PathBuf::from)
}

fn build() -> Option<Binaries> {
    let folder = built("compat/build", &[])?;
    Some(Binaries {
        etcd: folder.join("etcd"),
        etcdctl: folder.join("etcdctl"),
        scheme: "",
        subject: subject(),
        folder,
    })
}

/// Runs a build script and returns the path that it prints.
pub(crate) fn built(script: &str, arguments: &[&str]) -> Option<PathBuf> {
    let output = Command::new(checkout().join(script))
        .args(arguments)
        .output()
        .expect("the script is part of the checkout and bash is installed");
    let errors = String::from_utf8_lossy(&output.stderr);
    if output.status.code() == Some(TOOL_IS_MISSING) {
        return skipped(errors.trim());
    }
    assert!(output.status.success(), "{script} {arguments:?} failed:\n{errors}");
    Some(PathBuf::from(String::from_utf8_lossy(&output.stdout).trim()))
}

/// The exit code of a build script if a tool is not installed.
const TOOL_IS_MISSING: i32 = 3;

/// Prints that a test is skipped, or fails if all tests are required.
pub(crate) fn skipped<T>(why: &str) -> Option<T> {
    let required = std::env::var_os("METASTORE_REQUIRE_TOOLS").is_some();
    assert!(!required, "METASTORE_REQUIRE_TOOLS is set, but: {why}");
    // Visible although the test harness captures the output.
    let _ = writeln!(std::io::stderr(), "SKIPPED comparison with etcd: {why}");
    None
}
