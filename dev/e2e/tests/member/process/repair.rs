//! Members that differ, that are lost or that come back with old data; see `docs/repair.md`.

use std::path::Path;
use std::time::Instant;

use testkit::{Cluster, PATIENCE, http1};
use tonic::Code;

use crate::process::falsified_log::replace_in_log;

#[tokio::test]
async fn a_member_whose_data_differs_is_found_and_rebuilt() {
    let mut cluster = Cluster::with_short_times(&["--auto-repair=false"]);
    cluster.put(0, "key", "right").await;
    cluster.read(2, "key").await;
    cluster[2].stop();
    replace_in_log(&cluster[2].data_dir(), b"right", b"wrong");
    cluster.serve(2, &[]);
    cluster[2].wait_for_line("the data of this member differs from that of the majority");
    let refused = cluster.local_value(2, "key").await.expect_err("the value would be wrong");
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::DataLoss, "etcdserver: corrupt cluster")
    );
    assert_eq!(cluster.local_value(0, "key").await.expect("others serve"), "right");
    let refused = cluster.try_put(0, "key", "newer").await.expect_err("all writes are refused");
    assert_eq!(refused.message(), "etcdserver: corrupt cluster");

    // The alarm counts also while too few members run to find out who is right.
    cluster[2].stop();
    cluster[1].kill();
    cluster.serve(2, &[]);
    let refused = cluster.local_value(2, "key").await.expect_err("the value would be wrong");
    assert_eq!(refused.code(), Code::DataLoss);
    cluster.serve(1, &[]);

    cluster[2].stop();
    cluster.serve(2, &["--rebuild"]);
    assert_eq!(cluster.local_value(2, "key").await.expect("it serves"), "right");
    // The alarm is cleared.
    cluster.put(2, "key", "newer").await;
    cluster[2].stop();
    cluster.serve(2, &[]);
    assert_eq!(cluster.local_value(2, "key").await.expect("it serves"), "newer");
}

#[tokio::test]
async fn a_rebuild_clears_its_alarm_although_the_first_attempt_fails() {
    let mut cluster = Cluster::with_short_times(&["--auto-repair=false"]);
    cluster.put(0, "key", "right").await;
    cluster.read(2, "key").await;
    cluster[2].stop();
    replace_in_log(&cluster[2].data_dir(), b"right", b"wrong");
    cluster.serve(2, &[]);
    cluster[2].wait_for_line("the data of this member differs from that of the majority");
    cluster[2].wait_for_line("alarm raised");
    cluster[2].stop();
    cluster.lead(0).await;

    // The comparison after the replacement waits for this member, which leaves the time to pause the leader.
    cluster[1].pause();
    cluster.spawn(2, &["--rebuild", "--log-level=debug"]);
    cluster[2].wait_for_line("replaced the data of this member");
    cluster[0].pause();
    let mut is_replaced = false;
    cluster[2].process().wait_for_match("a failed attempt", |line| {
        is_replaced |= line.contains("replaced the data of this member");
        is_replaced && line.contains("is not cleared yet")
    });
    cluster[0].resume();
    cluster[1].resume();

    cluster[2].wait_until_ready();
    assert_eq!(cluster.local_value(2, "key").await.expect("it serves"), "right");
    cluster.put(2, "key", "newer").await;
}

/// Each change is made through the gateway. One member then finds other bytes in its log.
#[tokio::test]
async fn other_roles_leases_and_compactions_are_found_as_well() {
    let compaction = |revision| [13 << 3 | 2, 2, 1 << 3, revision];
    let changes: [(&str, &str, &[u8], &[u8]); 3] = [
        ("auth/role/add", r#"{"name":"right"}"#, b"right", b"wrong"),
        // The id is a varint with these bytes.
        (
            "lease/grant",
            r#"{"ID":"268435455","TTL":"9999"}"#,
            b"\x08\xff\xff\xff\x7f",
            b"\x08\xfe\xff\xff\x7f",
        ),
        ("kv/compaction", r#"{"revision":"2"}"#, &compaction(2), &compaction(3)),
    ];
    for (call, body, right, wrong) in changes {
        let mut cluster = Cluster::with_short_times(&[]);
        for value in ["1", "2", "3"] {
            cluster.put(0, "key", value).await;
        }
        let deadline = Instant::now() + PATIENCE;
        loop {
            let (status, response) =
                http1::send(cluster[0].client_port, &format!("POST /v3/{call}"), "", body);
            // An attempt that an election has interrupted may have had its effect.
            if status == 200
                || response.contains("already exists")
                || response.contains("compacted")
            {
                break;
            }
            assert!(Instant::now() < deadline, "{call}: {response}");
        }
        cluster.read(2, "key").await;
        cluster[2].stop();
        replace_in_log(&cluster[2].data_dir(), right, wrong);
        cluster.serve(2, &[]);
        cluster[2].wait_for_line("the data of this member differs from that of the majority");
    }
}

#[tokio::test]
async fn a_leader_whose_data_differs_gives_the_leadership_away() {
    let mut cluster = Cluster::with_short_times(&["--auto-repair=false"]);
    cluster.put(0, "key", "right").await;
    cluster.read(2, "key").await;
    // Only the leader compares, at its own interval: so the one that differs must find it out by itself.
    for other in [0, 1] {
        cluster[other].stop();
        cluster.serve(other, &["--corrupt-check-time=24h"]);
    }
    cluster[2].stop();
    replace_in_log(&cluster[2].data_dir(), b"right", b"wrong");
    cluster.serve(2, &[]);
    assert_eq!(cluster.local_value(2, "key").await.expect("nobody has noticed"), "wrong");

    cluster.lead_for_a_moment(2).await;
    cluster[2].wait_for_line("the data of this member differs from that of the majority");
    cluster.wait_for_successor(0, 2).await;
    let refused = cluster.local_value(2, "key").await.expect_err("the value would be wrong");
    assert_eq!(refused.message(), "etcdserver: corrupt cluster");
    assert_eq!(cluster.local_value(0, "key").await.expect("others serve"), "right");

    cluster[2].stop();
    cluster.serve(2, &["--rebuild"]);
    assert_eq!(cluster.local_value(2, "key").await.expect("it serves"), "right");
    cluster.put(2, "key", "newer").await;
}

#[tokio::test]
async fn the_operator_decides_when_no_majority_has_the_same_data() {
    let mut cluster = Cluster::with_short_times(&[]);
    cluster.put(0, "key", "right").await;
    cluster.read(1, "key").await;
    cluster[2].stop();
    cluster[1].stop();
    replace_in_log(&cluster[1].data_dir(), b"right", b"wrong");
    cluster.serve(1, &[]);
    cluster.lead(0).await;
    cluster[0].wait_for_line("no majority has the same");
    assert_eq!(cluster.local_value(0, "key").await.expect("it serves"), "right");
    assert_eq!(cluster.local_value(1, "key").await.expect("it serves"), "wrong");

    cluster[1].stop();
    cluster.serve(1, &["--rebuild"]);
    assert_eq!(cluster.local_value(1, "key").await.expect("it serves"), "right");
    assert_eq!(cluster.clear_alarms(0).await, [0]);
    cluster.put(1, "key", "newer").await;
}

#[tokio::test]
async fn a_member_that_has_lost_its_data_gets_a_new_identity() {
    let mut cluster = Cluster::with_short_times(&[]);
    cluster.put(0, "key", "value").await;
    cluster[2].kill();
    std::fs::remove_dir_all(cluster[2].data_dir()).expect("it has data");
    for flags in [&[][..], &["--rebuild"], &["--initial-cluster-state=existing"]] {
        let log = cluster.refused(2, flags);
        assert!(log.contains("has already been bootstrapped"), "{log}");
        assert!(log.contains("`metastorectl member remove`"), "{log}");
    }
    cluster.replace_identity(0, 2).await;
    cluster.serve(2, &["--initial-cluster-state=existing"]);
    assert_eq!(cluster.local_value(2, "key").await.expect("it serves"), "value");
    cluster.put(2, "key", "newer").await;
}

#[tokio::test]
async fn a_member_goes_on_alone_when_the_others_are_lost() {
    let mut cluster = Cluster::with_short_times(&[]);
    cluster.put(0, "key", "value").await;
    cluster[0].kill();
    let log = cluster.refused(0, &["--force-new-cluster"]);
    assert!(log.contains("other members of this cluster still run"), "{log}");
    cluster[1].kill();
    cluster[2].kill();
    cluster.serve(0, &["--force-new-cluster"]);
    assert_eq!(cluster.local_value(0, "key").await.expect("it serves"), "value");
    assert_eq!(cluster.members(0).await.len(), 1);
    cluster.put(0, "key", "newer").await;
    for flags in [&["--force-new-cluster"][..], &[]] {
        cluster[0].stop();
        cluster.serve(0, flags);
        assert_eq!(cluster.local_value(0, "key").await.expect("it serves"), "newer");
    }
    std::fs::remove_dir_all(cluster[1].data_dir()).expect("it has data");
    cluster.add_identity(0, 1).await;
    let initial_cluster = cluster.initial_cluster(&[0, 1]);
    cluster.serve(1, &["--initial-cluster-state=existing", &initial_cluster]);
    assert_eq!(cluster.local_value(1, "key").await.expect("it serves"), "newer");
    cluster.put(1, "key", "newest").await;
}

#[tokio::test]
async fn a_member_with_an_old_copy_of_its_data_is_refused() {
    let mut cluster = Cluster::with_short_times(&[]);
    cluster[2].stop();
    let (data, copy) = (cluster[2].data_dir(), cluster[2].data_dir().with_extension("copy"));
    copy_folder(&data, &copy);
    cluster.serve(2, &[]);
    cluster.put(0, "key", "value").await;
    let written = cluster.applied(0).await;
    cluster[2].stop();
    // It is told as soon as the member starts again.
    cluster.serve(2, &[]);
    cluster.wait_for_progress(0, 2, written).await;
    cluster[2].stop();
    // Nobody remembers what the member has acknowledged.
    for other in [0, 1] {
        cluster[other].stop();
        cluster.serve(other, &[]);
    }
    std::fs::remove_dir_all(&data).expect("the member has stopped");
    std::fs::rename(&copy, &data).expect("the same folder");
    // The others have half of this time to answer.
    let log = cluster.refused(2, &["--election-timeout=20000"]);
    assert!(log.contains("is an older copy"), "{log}");
}

#[tokio::test]
async fn a_member_stops_when_the_leader_misses_what_it_had_acknowledged() {
    let mut cluster = Cluster::with_short_times(&[]);
    cluster.lead(0).await;
    cluster.put(2, "key", "old").await;
    let (data, copy) = (cluster[2].data_dir(), cluster[2].data_dir().with_extension("copy"));
    // It is younger than what the member has told the others of itself.
    cluster[2].pause();
    copy_folder(&data, &copy);
    cluster[2].resume();
    // The acknowledgement of the last one may not reach the leader.
    for number in 0..10 {
        cluster.put(2, "key", &number.to_string()).await;
    }
    cluster[2].kill();
    std::fs::remove_dir_all(&data).expect("the member has ended");
    std::fs::rename(&copy, &data).expect("the same folder");
    let log = cluster.refused(2, &[]);
    assert!(log.contains("has lost entries that it had acknowledged"), "{log}");
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir(to).expect("it is new");
    for entry in std::fs::read_dir(from).expect("it exists") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        if entry.file_type().expect("a type").is_dir() {
            copy_folder(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).expect("copy a file");
        }
    }
}
