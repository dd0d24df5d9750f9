//! The name under which the program was started, and its versions.
//!
//! Scripts and test suites start the server as `etcd` through a link and compare its output. The
//! output of `--version` and the log then have etcd's format.

/// The version of etcd whose API is served. Clients parse it: three numbers, nothing else.
pub const ETCD_VERSION: &str = "3.7.5";

pub const METASTORE_VERSION: &str = env!("CARGO_PKG_VERSION");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// A replacement of etcd.
    Etcd,
    Metastore,
}

impl Program {
    /// From the first argument of the process, which may be a path.
    pub fn named(argv0: &str) -> Program {
        match argv0.rsplit('/').next() {
            Some("etcd") => Program::Etcd,
            _ => Program::Metastore,
        }
    }

    /// The name in usage and error messages.
    pub fn name(self) -> &'static str {
        match self {
            Program::Etcd => "etcd",
            Program::Metastore => "metastore",
        }
    }

    /// The output of `--version`. For `etcd` it has etcd's four lines; scripts read the first.
    pub fn version_text(self, commit: &str) -> String {
        let platform = format!("{}/{}", std::env::consts::OS, go_arch());
        match self {
            Program::Etcd => format!(
                "etcd Version: {ETCD_VERSION}\nGit SHA: {commit}\n\
                 Go Version: none, MetaStore {METASTORE_VERSION} is written in Rust\n\
                 Go OS/Arch: {platform}\n"
            ),
            Program::Metastore => format!(
                "metastore Version: {METASTORE_VERSION}\netcd API Version: {ETCD_VERSION}\n\
                 Git SHA: {commit}\nOS/Arch: {platform}\n"
            ),
        }
    }
}

/// Go's name of the processor architecture.
fn go_arch() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
