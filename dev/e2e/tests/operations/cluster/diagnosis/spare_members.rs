//! Whatever says "safe" or "survives" knows of broken links and full disks.

use e2e::browser::Browser;
use e2e::small_disk::SmallDisk;
use e2e::until;
use testkit::network::Fault;

use crate::cluster::members::{Cluster, FOUNDERS, Settings};

const SURVIVES: &str = "The cluster survives the loss of 1 voter, or of any one region.";

fn start(settings: Settings) -> Cluster {
    let cluster = Cluster::start(Settings { regions: vec!["a", "b", "c"], ..settings });
    cluster.wait_for_regions();
    cluster.move_leader(1);

    cluster.eventually(1, "region status", SURVIVES);
    until("the console agrees", async || console_promises(&cluster).then_some(()));
    cluster
}

fn console_promises(cluster: &Cluster) -> bool {
    let overview = Browser::new(cluster.client_address(1).port()).get("/ui/").body;
    overview.contains("survives the loss")
}

fn list(cluster: &Cluster, numbers: &[u16]) -> String {
    let entry = |number: &u16| format!("m{number}={}", cluster.peer_url(*number));
    numbers.iter().map(entry).collect::<Vec<_>>().join(",")
}

/// The cluster depends on `m1`, and no guard says otherwise.
fn expect_no(cluster: &Cluster, reason: &str) {
    cluster.fails(1, "member ok-to-stop m1", reason);
    assert!(!console_promises(cluster));

    // While the first entry after a pause is on its way, its receivers count as behind.
    let status = cluster.eventually(1, "region status", "does not survive the loss of a voter");
    assert!(status.contains(reason), "{status}");

    let rollout = format!("{} --before-restarts", list(cluster, &FOUNDERS));
    for arguments in [rollout, list(cluster, &[2, 3])] {
        let line = format!("member apply {arguments} --dry-run --command-timeout=1s");
        until(&line, async || {
            cluster.ctl(1, &line).expect_err(&line).contains(reason).then_some(())
        });
    }
}

#[test]
fn the_leader_is_needed_while_its_followers_do_not_reach_each_other() {
    let cluster = start(Settings { has_network: true, ..Settings::with_stable_leader() });
    let reason = "m2 does not reach m3";

    // The connections between the two stay open.
    cluster.cut(Fault::Silence, &[2], &[3]);
    expect_no(&cluster, reason);
    cluster.eventually(1, "explain", reason);
    cluster.eventually(1, "member ok-to-stop m2", "It is safe");

    cluster.network().heal();
    cluster.eventually(1, "member ok-to-stop m1", "It is safe");
}

#[test]
fn a_voter_with_a_full_disk_does_not_count() {
    let Some(disk) = SmallDisk::mount(32 << 20, 0) else { return };
    let data_dirs = [(3, disk.path().join("data"))].into();
    let mut cluster = start(Settings { data_dirs, ..Settings::with_stable_leader() });

    disk.fill();
    cluster.member(3).wait_for_line("no room on the disk");
    let reason = "m3 cannot store writes";
    cluster.eventually(1, "region status", reason);

    expect_no(&cluster, "cannot store writes");
    cluster.eventually(1, "member ok-to-stop m3", "It is safe");
}
