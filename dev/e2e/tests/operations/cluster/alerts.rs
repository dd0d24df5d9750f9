//! Each alert of `deploy/prometheus` with a real fault, and the rules of etcd beside them.
//!
//! ```text
//! a member for each fault, three for those of a cluster ─▶ Prometheus ─▶ quiet before, and then only the alerts of the fault
//! ```
//!
//! The faults run at the same time, each in a job of its own. The test of `alerts_test.yaml` covers the times of the rules.

use std::collections::BTreeSet;

use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use testkit::programs::checkout;

use crate::cluster::disks::{HANGING_SYNC_MS, build_preload};
use crate::cluster::member_faults::{FAULTS, FaultyMember};
use crate::cluster::members::{Cluster, FOUNDERS, Settings};
use crate::cluster::mixin::Mixin;
use crate::cluster::prometheus::{Alerts, Prometheus, Targets, is_ours, poll, text};
use crate::cluster::repair_reports::spawn_emptied;

/// The rules of etcd look at jobs with `etcd` in their names.
const CLUSTER_JOB: &str = "etcd";
/// The threshold of `MetaStoreMemberBehind` in the test. The 10,000 entries of the rule would take half a minute.
const ENTRIES_BEHIND: usize = 100;
/// A rule for which the test has no fault, and must notice that.
const PLANTED: &str = "MetaStorePlanted";

#[test]
fn each_alert_fires_on_its_fault_and_on_no_other() {
    let Some(mixin) = Mixin::render() else { return };
    let folder = tempfile::tempdir().expect("make a temporary folder");
    let library = folder.path().join("faults.so");
    build_preload(&library, &["sync_delay.c", "clock_failure.c"]);
    let members = FAULTS
        .iter()
        .map(|fault| FaultyMember::start(fault, &folder.path().join(fault.job), &library));
    let mut members: Vec<FaultyMember> = members.collect();
    let settings = Settings { preload: Some(library), election_ms: 1000, ..Settings::with_syncs() };
    let mut cluster = Cluster::start(settings);

    let addresses = FOUNDERS.map(|number| cluster.member(number).client).to_vec();
    let mut with_standby =
        Cluster::with_standbys(Settings::with_stable_leader(), &["east", "west"]);
    let standby = Targets { job: "standby", members: vec![with_standby.client_address(2)] };
    let mut jobs = vec![Targets { job: CLUSTER_JOB, members: addresses }, standby];
    jobs.extend(members.iter().map(FaultyMember::targets));
    let rules = [rules_in_seconds(), mixin.rules_without_delay()];
    let Some(prometheus) = Prometheus::start(&jobs, &rules) else { return };

    let fired = std::thread::scope(|scope| {
        let prometheus = &prometheus;
        let faults = members.iter_mut().zip(&jobs[2..]).map(|(member, targets)| {
            scope.spawn(move || {
                let alerts = Alerts::when_quiet(prometheus, targets);
                member.inject_fault(&alerts);
                alerts.into_fired()
            })
        });
        let mut faults: Vec<_> = faults.collect();
        faults.push(scope.spawn(|| {
            let alerts = Alerts::when_quiet(prometheus, &jobs[1]);
            with_standby.member(1).kill();
            alerts.expect(&[
                "MetaStoreStandbyLags",
                "MetaStoreNoLeader",
                "MetaStoreMemberDisconnected",
            ]);
            alerts.into_fired()
        }));
        let alerts = Alerts::when_quiet(prometheus, &jobs[0]);
        mixin.await_values(prometheus, CLUSTER_JOB, || put(&cluster, 1));
        inject_faults_of_cluster(&mut cluster, &alerts);
        let mut fired = alerts.into_fired();
        fired.extend(faults.into_iter().flat_map(|fault| fault.join().expect("its alerts fire")));
        fired
    });

    let rules = prometheus.rules();
    let names = rules.iter().map(|rule| text(&rule["name"]));
    let without_fault: BTreeSet<&str> =
        names.filter(|name| is_ours(name) && !fired.contains(name)).collect();
    let mut expected = BTreeSet::from([PLANTED]);
    expected.extend((!cfg!(feature = "rocksdb")).then_some("MetaStoreEngineStopped"));
    assert_eq!(without_fault, expected, "each rule needs a fault");
}

fn inject_faults_of_cluster(cluster: &mut Cluster, alerts: &Alerts<'_>) {
    let of_outage = ["etcdMembersDown", "etcdInsufficientMembers", "etcdNoLeader"];
    poll(|| {
        let firing = alerts.firing();
        let is_quiet = of_outage.iter().all(|name| !firing.contains(*name));
        if is_quiet { Ok(()) } else { Err(format!("{firing:?} fire without a fault")) }
    });

    alerts.expect_while(&["MetaStoreLeaderChanges"], || {
        cluster.move_leader(2);
        cluster.move_leader(1);
    });

    cluster.delay_syncs(3, HANGING_SYNC_MS);
    (0..=ENTRIES_BEHIND).for_each(|_| put(cluster, 1));
    // While entries are written, members that are read at different times differ without a fault.
    alerts.await_scrapes();
    alerts.await_scrapes();
    alerts.expect(&["MetaStoreMemberBehind"]);

    cluster.member(3).kill();
    alerts.expect(&["MetaStoreMemberDown", "MetaStoreMemberDisconnected", "etcdMembersDown"]);

    cluster.delay_syncs(3, 0);
    spawn_emptied(cluster, 3);
    cluster.member(3).wait_until_ready();
    alerts.expect(&["MetaStoreMemberRepaired"]);

    cluster.move_leader(1);
    cluster.member(2).kill();
    spawn_emptied(cluster, 2);
    alerts.expect(&["MetaStoreRepairWaits", "MetaStoreRepairNeedsOperator", "MetaStoreNoLeader"]);

    cluster.member(3).kill();
    cluster.member(2).kill();
    alerts.expect(&["MetaStoreNoLeader", "etcdNoLeader", "etcdInsufficientMembers"]);
}

fn put(cluster: &Cluster, number: u16) {
    until("a put", async || {
        let put = pb::PutRequest { key: "key".into(), ..pb::PutRequest::default() };
        KvClient::new(cluster.channel(number)).put(put).await.ok()
    });
}

/// Our rules for all jobs, without the time for which a fault has to last. They look at half a minute, so that an alert that a busy
/// machine has caused ends while the test waits.
fn rules_in_seconds() -> String {
    let path = checkout().join("deploy/prometheus/alerts.yaml");
    let rules = std::fs::read_to_string(path).expect("read the rules");
    let lines = rules.lines().filter(|line| !line.trim_start().starts_with("for: "));
    let mut rules: String = lines.flat_map(|line| [line, "\n"]).collect();
    let behind = format!("> {ENTRIES_BEHIND}\n");
    let ranges = ["[5m]", "[10m]", "[15m]", "[1h]"].map(|range| (range, "[30s]"));
    // A current backup can look three seconds old: its time is rounded down, set once a second, and read once a second.
    let others =
        [("job=\"metastore\"", "job!=\"\""), ("> 10000\n", &behind), ("> 3600\n", "> 8\n")];
    for (real, here) in ranges.into_iter().chain(others) {
        assert!(rules.contains(real), "{real}");
        rules = rules.replace(real, here);
    }
    format!("{rules}      - {{ alert: {PLANTED}, expr: up < 0 }}\n")
}
