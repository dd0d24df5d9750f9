//! The files that a member keeps after its data was replaced by a snapshot.

use std::fs;
use std::path::Path;

use testkit::files::HOME;
use testkit::{Cluster, READY, Setup, eventually};

const TIMING: [&str; 2] = ["--heartbeat-interval=20", "--election-timeout=200"];

/// The databases and the snapshot files in a data directory.
fn copies(data_dir: &Path) -> Vec<String> {
    let entries = [data_dir.join(HOME), data_dir.join(testkit::files::SNAPSHOTS)].into_iter();
    let entries = entries.flat_map(|path| fs::read_dir(path).expect("a directory"));
    let names =
        entries.map(|entry| entry.expect("a file").file_name().to_string_lossy().into_owned());
    names.filter(|name| name.starts_with("rocksdb") || name.contains(".snap")).collect()
}

async fn installs_leave_one_copy(engine: &str) -> Cluster {
    let setup = Setup::new().flags(["--log-segment-bytes=1048576"]).flags(TIMING);
    let mut cluster = Cluster(setup.flags([engine]).start_cluster(3));
    for round in 0..2 {
        cluster.put_eventually(0, "a", &round.to_string()).await;
        cluster.stop(2).await;
        cluster.spawn(2, &["--rebuild"]);
        cluster[2].wait_for_line(READY);
        eventually("one copy of the data", async || copies(&cluster[2].data_dir()).len() == 1)
            .await;
    }
    cluster
}

#[tokio::test]
async fn an_installed_snapshot_replaces_the_older_ones() {
    installs_leave_one_copy("--engine=memory").await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn an_installed_snapshot_replaces_the_database_and_a_start_removes_what_a_crash_has_left() {
    let mut cluster = installs_leave_one_copy("--engine=rocksdb").await;
    cluster.stop(2).await;
    let data_dir = cluster[2].data_dir();
    let before = copies(&data_dir);
    for folder in ["rocksdb", "rocksdb-00000000000000ff.tmp"] {
        fs::create_dir(data_dir.join(HOME).join(folder)).expect("it is new");
    }
    for suffix in ["", ".part", ".received", ".tmp", ".damaged"] {
        let name = format!("snap/0000000000000002-0000000000000001.snap{suffix}");
        fs::write(data_dir.join(HOME).join(name), "left").expect("it is new");
    }
    cluster.spawn(2, &[]);
    cluster[2].wait_for_line(READY);
    assert_eq!(copies(&data_dir), before);
}
