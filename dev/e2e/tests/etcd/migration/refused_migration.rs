//! `metastore migrate` changes nothing if it must not: in a dry run, and between clusters that do not fit.

use compat::process::Server;
use e2e::binaries;

use crate::migration::Tools;

#[test]
fn a_dry_run_changes_nothing() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let etcd = Server::start(&binaries.etcd, &[]).expect("it starts");
    for line in ["put a 1", "put a 2", "snapshot save etcd.db", "put a 3"] {
        tools.etcdctl(&etcd, line);
    }
    let subject = tools.follower("etcd.db");
    let hash = tools.hash_at(subject.address);
    let output = tools.cut_over(&etcd, &subject, &["--dry-run"]);
    assert!(output.starts_with("both have the hash") && output.contains("3 of 4"), "{output}");
    assert_eq!(tools.etcdctl(&etcd, "put a 4"), "OK\n");

    // A real run would compact the copy to compare the hashes.
    tools.etcdctl(&etcd, "compaction 2");
    let output = tools.cut_over(&etcd, &subject, &["--dry-run"]);
    assert!(output.starts_with("would compact the new cluster at revision 2"), "{output}");
    assert_eq!(tools.hash_at(subject.address), hash);
    assert!(tools.etcdctl(&subject, "put a 4").contains("follows another one"));

    let data_dir = folder.path().join("new");
    let flag = format!("--data-dir={}", data_dir.display());
    let output = tools.cut_over(&etcd, &subject, &["--dry-run", &flag]);
    assert!(output.starts_with("would create") && !data_dir.exists(), "{output}");

    // The snapshot of this source would contain its alarm.
    let output = tools.cut_over(&subject, &etcd, &["--dry-run", &flag]);
    assert!(output.starts_with("Error: the source has an alarm"), "{output}");
}

#[test]
fn clusters_that_do_not_fit_are_refused_and_the_source_takes_writes() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let etcd = Server::start(&binaries.etcd, &[]).expect("it starts");
    for line in ["role add reader", "snapshot save etcd.db"] {
        tools.etcdctl(&etcd, line);
    }
    let subject = tools.follower("etcd.db");
    let refuse = |from, to, reason| {
        let output = tools.cut_over(from, to, &[]);
        assert!(output.starts_with(&format!("Error: {reason}")), "{output}");
        assert_eq!(tools.etcdctl(&etcd, "put a 1"), "OK\n");
    };
    refuse(&etcd, &etcd, "--from and --to are the same cluster");
    refuse(&subject, &etcd, "the source follows another cluster");
    // A cluster in use, whose hash cannot be compared.
    let other = Server::start(&binaries.etcd, &[]).expect("it starts");
    tools.etcdctl(&other, "put precious 1");
    tools.etcdctl(&etcd, "compaction 3");
    refuse(&etcd, &other, "the clusters have different data");
    tools.etcdctl(&etcd, "del a");
    refuse(&etcd, &other, "the new cluster has no key in common");
    assert_eq!(tools.etcdctl(&other, "get precious"), "precious\n1\n");
    let open = Server::start(&binaries.subject, &[]).expect("it starts");
    refuse(&etcd, &open, "the new cluster takes writes");

    // Both have the same number of changes, as if the source did not tell it.
    tools.etcdctl(&etcd, "role grant-permission reader read a");
    tools.etcdctl(&subject, "role grant-permission reader readwrite a");
    let output = tools.cut_over(&etcd, &subject, &["--dry-run"]);
    assert!(output.contains("would copy the change of the role reader"), "{output}");
}
