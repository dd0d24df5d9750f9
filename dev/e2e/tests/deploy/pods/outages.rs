//! Pods that are missing, or that return without their volumes.

use std::time::Duration;

use rustix::process::Signal;

use super::client::Client;
use super::controller::Controller;
use super::release::Release;
use super::sandbox::{in_sandbox, note};
use super::writer::Writer;

/// Several election timeouts, so that pods have the time to act wrongly.
const OUTAGE: Duration = Duration::from_secs(4);

#[test]
fn an_eviction_and_a_lost_volume_change_no_member_and_lose_no_write() {
    in_sandbox(|| {
        let mut release = Release::new(Client::Anonymous);
        release.deploy("replicas=3");
        let mut writer = Writer::start(release.client);
        let members = release.ctl(0, "member list");

        release.controller.evict(&[2], Signal::TERM);
        release.controller.holds(OUTAGE, "the members stay", |_| {
            Client::Anonymous.ctl(0, "member list").ok().is_none_or(|list| list == members)
        });
        writer.wait_for_write(&mut release);
        release.wait_for_cluster();

        release.controller.lose_volumes(&[0]);
        release.wait_for_cluster();
        writer.check(&mut release);
        assert_eq!(release.ctl(0, "member list"), members);
    });
}

#[test]
fn no_cluster_forms_while_one_pod_is_silent() {
    in_sandbox(|| {
        let mut release = Release::new(Client::Anonymous);
        release.controller.pending.insert(2);
        release.helm("replicas=3").expect("Helm does not wait");
        assert_pods_wait(&mut release.controller);
        release.wait_for_cluster();
    });
}

#[test]
fn a_lone_survivor_serves_serializable_reads_until_it_is_recovered() {
    in_sandbox(|| {
        let mut release = Release::new(Client::Anonymous);
        release.deploy("replicas=3");
        release.ctl(2, "put order 17");
        release.controller.lose_volumes(&[0, 1]);
        release.controller.evict(&[2], Signal::TERM);

        release.controller.pending = [0, 1].into();
        assert_pods_wait(&mut release.controller);
        assert_eq!(release.ctl(2, "get order --consistency=s"), "order\n17\n");
        release.controller.evict(&[2], Signal::TERM);

        // The empty majority returns first.
        release.controller.pending = [2].into();
        assert_pods_wait(&mut release.controller);
        release.controller.pending.clear();
        assert_pods_wait(&mut release.controller);
        assert_eq!(release.ctl(2, "get order --consistency=s"), "order\n17\n");

        release.controller.until("the recovery", |it| {
            it.pods[&2].exec("metastorectl recover --yes").inspect_err(|error| note(error)).is_ok()
        });
        release.deploy("replicas=3");
        release.ctl(0, "put invoice 18");
        release.assert_has(&["order", "invoice"]);
    });
}

/// The kubelet would not restart the pods, and the Service would give them no clients.
fn assert_pods_wait(controller: &mut Controller) {
    let are_alive = |it: &Controller| it.pods.values().all(|pod| pod.passes("livenessProbe"));
    controller.until("the pods are alive", are_alive);
    controller.holds(OUTAGE, "no pod is ready", |it| it.pods.values().all(|pod| !pod.is_ready));
    controller.until("the pods are still alive", are_alive);
}
