//! The paths of the programs: etcd and etcdctl from `compat/build`, the subject from this build.

use std::path::PathBuf;
use std::process::Command;
use std::sync::{LazyLock, OnceLock};

use testkit::programs::{built, metastore, skipped, subject};

/// The programs of a comparison.
#[derive(Clone, Debug)]
pub struct Binaries {
    /// The folder of `etcd` and `etcdctl`.
    pub folder: PathBuf,
    pub etcd: PathBuf,
    pub etcdctl: PathBuf,
    /// The prefix of the address in `--endpoints`.
    pub scheme: &'static str,
    /// The server under test.
    pub subject: PathBuf,
}

impl Binaries {
    /// The flags for each engine of the subject. A subject from the environment gets none.
    pub fn engines(&self) -> impl Iterator<Item = &'static [String]> + use<> {
        static ROCKSDB: LazyLock<[String; 1]> = LazyLock::new(|| ["--engine=rocksdb".to_owned()]);
        let is_ours = self.subject == metastore();
        let rocksdb = (is_ours && cfg!(feature = "rocksdb")).then(|| &ROCKSDB[..]);
        std::iter::once(&[][..]).chain(rocksdb)
    }
}

/// Finds the programs and builds etcd if necessary. `None` means that the test is skipped.
pub fn find() -> Option<&'static Binaries> {
    static FOUND: OnceLock<Option<Binaries>> = OnceLock::new();
    FOUND.get_or_init(build).as_ref()
}

/// The same with etcdctl 3.4 from Debian's package `etcd-client`. Its endpoints are URLs, because it sends them
/// unchanged as `:authority`, which is tested as well.
pub fn find_with_older_etcdctl() -> Option<Binaries> {
    let binaries = find()?;
    let version = Command::new("etcdctl").arg("version").env("ETCDCTL_API", "3").output();
    let is_older = version.is_ok_and(|output| output.stdout.starts_with(b"etcdctl version: 3.4."));
    if !is_older {
        return skipped("there is no etcdctl 3.4 (Debian 12: etcd-client)");
    }
    Some(Binaries { etcdctl: "etcdctl".into(), scheme: "http://", ..binaries.clone() })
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
