//! The paths of the programs: etcd and Go's etcdctl from `compat/build`, and `metastorectl` under the name `etcdctl`.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The programs of a session.
#[derive(Clone, Debug)]
pub(crate) struct Binaries {
    pub(crate) etcdctl: PathBuf,
    /// The prefix of the address in `--endpoints`.
    pub(crate) scheme: &'static str,
    /// The server that the program talks to.
    pub(crate) server: PathBuf,
}

/// The exit code of `compat/build` without Go.
const GO_IS_MISSING: i32 = 3;

pub(crate) fn checkout() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// Go's etcdctl and etcd. `None` without Go: the test is skipped, or fails with `METASTORE_REQUIRE_TOOLS=1`.
pub(crate) fn reference() -> Option<Binaries> {
    static FOLDER: OnceLock<Option<PathBuf>> = OnceLock::new();
    let folder = FOLDER.get_or_init(build).as_ref()?;
    Some(Binaries { etcdctl: folder.join("etcdctl"), scheme: "", server: folder.join("etcd") })
}

/// MetaStore's server. `None` if only this crate was built.
pub(crate) fn metastore() -> Option<PathBuf> {
    let server = Path::new(env!("CARGO_BIN_EXE_metastorectl")).with_file_name("metastore");
    server.exists().then_some(server)
}

fn build() -> Option<PathBuf> {
    let output = Command::new(checkout().join("compat/build")).output().expect("bash is installed");
    let errors = String::from_utf8_lossy(&output.stderr);
    if output.status.code() == Some(GO_IS_MISSING) {
        let required = std::env::var_os("METASTORE_REQUIRE_TOOLS").is_some();
        assert!(!required, "METASTORE_REQUIRE_TOOLS is set, but: {errors}");
        // Visible although the test harness captures the output.
        let _ = writeln!(std::io::stderr(), "SKIPPED comparison with etcdctl: {}", errors.trim());
        return None;
    }
    assert!(output.status.success(), "compat/build failed:\n{errors}");
    Some(PathBuf::from(String::from_utf8_lossy(&output.stdout).trim()))
}

/// The same with `metastorectl` in the place of etcdctl.
pub(crate) fn subject(reference: &Binaries) -> Binaries {
    static LINK: OnceLock<PathBuf> = OnceLock::new();
    let link = LINK.get_or_init(|| {
        let link = Path::new(env!("CARGO_TARGET_TMPDIR")).join("etcdctl");
        // Tests in other processes use the link meanwhile, so it is replaced in one step.
        let new = link.with_extension(std::process::id().to_string());
        // A killed process with the same id may have left one.
        let _ = std::fs::remove_file(&new);
        let binary = env!("CARGO_BIN_EXE_metastorectl");
        std::os::unix::fs::symlink(binary, &new).expect("a link in the directory of the tests");
        std::fs::rename(new, &link).expect("replace the link");
        link
    });
    Binaries { etcdctl: link.clone(), ..reference.clone() }
}
