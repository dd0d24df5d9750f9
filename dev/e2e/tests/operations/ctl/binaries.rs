//! The paths of the programs: etcd and Go's etcdctl from `compat/build`, and `metastorectl` under the name `etcdctl`.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use e2e::binaries::{Binaries, find};
use testkit::programs::metastorectl;

/// Go's etcdctl, with etcd as the subject. `None` means that the test is skipped.
pub(crate) fn reference() -> Option<Binaries> {
    find().map(|binaries| Binaries { subject: binaries.etcd.clone(), ..binaries.clone() })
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
        let binary = metastorectl();
        std::os::unix::fs::symlink(binary, &new).expect("a link in the directory of the tests");
        std::fs::rename(new, &link).expect("replace the link");
        link
    });
    Binaries { etcdctl: link.clone(), ..reference.clone() }
}
