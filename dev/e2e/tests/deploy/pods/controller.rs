//! The controllers of Kubernetes for one StatefulSet, its Services and one Job at a time.
//!
//! They have no thread, and act only while the test waits in [`Controller::until`].

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant};

use e2e::yaml::text;
use rustix::process::Signal;
use serde_json::Value;
use testkit::PATIENCE;

use super::pod::{NAMESPACE, Phase, Pod};

const SYNC_INTERVAL: Duration = Duration::from_millis(100);
/// One wait can cover the restarts of five pods.
const WAIT_MAX: Duration = PATIENCE.saturating_mul(3);
/// The hosts are overwritten at this length, so that no reader finds the file empty.
const HOSTS_BYTES: usize = 4000;
/// The API server rejects an update of these fields of a StatefulSet.
const IMMUTABLE: [&str; 4] =
    ["selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"];
const BACKOFF_LIMIT_DEFAULT: u64 = 6;
/// The pause before a Job's next pod grows by this much with each failure. That of Kubernetes is longer.
const BACKOFF_STEP: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Controller {
    /// The pods of the StatefulSet, by their ordinals.
    pub(super) pods: BTreeMap<u64, Pod>,
    /// The ordinals of the pods for which there is no node.
    pub(super) pending: BTreeSet<u64>,
    stateful_set: Value,
    services: Vec<Value>,
    job: Option<Pod>,
    hosts: String,
}

impl Controller {
    pub(super) fn apply(&mut self, objects: &[Value]) {
        let new = objects.iter().find(|it| it["kind"] == "StatefulSet").expect("a StatefulSet");
        assert_eq!(new["spec"]["podManagementPolicy"], "Parallel", "no other is supported");
        if let Some(old) = self.stateful_set.get("spec") {
            for field in IMMUTABLE {
                assert_eq!(new["spec"][field], old[field], "{field} is immutable");
            }
        }
        self.stateful_set = new.clone();
        self.services = objects.iter().filter(|it| it["kind"] == "Service").cloned().collect();
    }

    /// Runs a Job to its end. The error is the log of its last pod.
    pub(super) fn run_job(&mut self, job: &Value) -> Result<(), String> {
        let (name, template) = (text(&job["metadata"]["name"]), &job["spec"]["template"]);
        assert!(!self.services.iter().any(|it| selects(it, template)), "{name} gets requests");
        let (mut log, mut backoff) = (String::new(), Duration::ZERO);
        for _ in 0..=job["spec"]["backoffLimit"].as_u64().unwrap_or(BACKOFF_LIMIT_DEFAULT) {
            let start = Instant::now() + backoff;
            self.until("the backoff", |_| Instant::now() >= start);
            backoff += BACKOFF_STEP;
            self.job = Some(Pod::create(name, template));
            self.until(name, |it| it.job.as_ref().is_some_and(Pod::has_ended));
            let pod = self.job.take().expect("it was set above");
            if pod.phase == Phase::Succeeded {
                return Ok(());
            }
            log = pod.log();
        }
        Err(log)
    }

    /// Deletes pods, which then stay [pending](Controller::pending).
    pub(super) fn evict(&mut self, ordinals: &[u64], signal: Signal) {
        self.pending.extend(ordinals);
        for ordinal in ordinals {
            self.pods.get_mut(ordinal).expect("the pod exists").delete(signal);
        }
        self.until("the pods end", |it| !ordinals.iter().any(|at| it.pods.contains_key(at)));
    }

    /// Kills pods and deletes their volumes. They then stay [pending](Controller::pending).
    pub(super) fn lose_volumes(&mut self, ordinals: &[u64]) {
        self.evict(ordinals, Signal::KILL);
        for &ordinal in ordinals {
            let volume = format!("volumes/data-{}", self.pod_name(ordinal));
            std::fs::remove_dir_all(volume).expect("the volume exists");
        }
    }

    /// Waits until exactly the wanted pods exist, and all are up to date and ready.
    #[track_caller]
    pub(super) fn wait_for_rollout(&mut self) {
        self.until("the rollout", |it| {
            it.pods.keys().copied().eq(0..it.replicas())
                && it.pods.values().all(|pod| pod.is_ready && pod.template == *it.template())
        });
    }

    #[track_caller]
    pub(super) fn until(&mut self, what: &str, mut is_reached: impl FnMut(&Controller) -> bool) {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            self.sync();
            if is_reached(self) {
                return;
            }
            assert!(Instant::now() < deadline, "{what}: not within {WAIT_MAX:?}");
            std::thread::sleep(SYNC_INTERVAL);
        }
    }

    /// Checks that something stays true for at least this long.
    pub(super) fn holds(
        &mut self,
        duration: Duration,
        what: &str,
        is_true: impl Fn(&Controller) -> bool,
    ) {
        let end = Instant::now() + duration;
        self.until(what, |it| {
            assert!(is_true(it), "no longer true: {what}");
            Instant::now() >= end
        });
    }

    pub(super) fn replicas(&self) -> u64 {
        self.stateful_set["spec"]["replicas"].as_u64().unwrap_or(0)
    }

    fn template(&self) -> &Value {
        &self.stateful_set["spec"]["template"]
    }

    fn pod_name(&self, ordinal: u64) -> String {
        format!("{}-{ordinal}", text(&self.stateful_set["metadata"]["name"]))
    }

    fn sync(&mut self) {
        // Names appear one round after the start of a container, as DNS lags in Kubernetes.
        self.publish_names();
        self.pods.retain(|_, pod| !pod.has_ended());
        self.scale();
        self.update_next_pod();
        self.pods.values_mut().chain(&mut self.job).for_each(Pod::sync);
    }

    fn scale(&mut self) {
        let replicas = self.replicas();
        self.pods.range_mut(replicas..).for_each(|(_, pod)| pod.delete(Signal::TERM));
        for ordinal in (0..replicas).filter(|it| !self.pending.contains(it)) {
            let (name, template) = (self.pod_name(ordinal), &self.stateful_set["spec"]["template"]);
            self.pods.entry(ordinal).or_insert_with(|| Pod::create(&name, template));
        }
    }

    /// A pod is replaced when all higher ones are up to date and ready. The health of the lower ones does not count.
    fn update_next_pod(&mut self) {
        for ordinal in (0..self.replicas()).rev() {
            let Some(pod) = self.pods.get_mut(&ordinal) else { return };
            if pod.template != self.stateful_set["spec"]["template"] {
                pod.delete(Signal::TERM);
            }
            if !pod.is_ready {
                return;
            }
        }
    }

    /// A Service has no address of its own here: its name has those of its pods.
    fn publish_names(&mut self) {
        let mut lines = vec!["127.0.0.1 localhost".to_owned()];
        for service in &self.services {
            let name = text(&service["metadata"]["name"]);
            let has_unready = service["spec"]["publishNotReadyAddresses"] == true;
            let pods = self.pods.values().filter(|pod| selects(service, &pod.template));
            for pod in pods.filter(|pod| pod.is_ready || has_unready) {
                let mut hosts = vec![format!("{name}.{NAMESPACE}.svc")];
                if self.stateful_set["spec"]["serviceName"] == name {
                    hosts.push(format!("{}.{name}.{NAMESPACE}.svc", pod.name));
                }
                lines.extend(
                    hosts.iter().map(|it| format!("{} {it}.cluster.local {it}", pod.address)),
                );
            }
        }
        let hosts = format!("{:\n<HOSTS_BYTES$}", lines.join("\n"));
        if hosts != self.hosts {
            let file = std::fs::File::options().write(true).open("hosts").expect("open the hosts");
            file.write_all_at(hosts.as_bytes(), 0).expect("write the hosts");
            self.hosts = hosts;
        }
    }
}

fn selects(service: &Value, template: &Value) -> bool {
    let selector = service["spec"]["selector"].as_object().expect("a selector");
    selector.iter().all(|(label, value)| template["metadata"]["labels"][label] == *value)
}
