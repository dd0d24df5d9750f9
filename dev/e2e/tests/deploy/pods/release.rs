//! A release of the chart, as Helm installs and upgrades it.
//!
//! ```text
//! helm template ─▶ pre hooks ─▶ apply ─▶ with --wait: the rollout ─▶ post hooks
//! ```

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use e2e::yaml::{documents, items, text};
use serde_json::Value;
use testkit::programs::checkout;

use super::client::{Client, RELEASE, SERVICE};
use super::controller::Controller;
use super::pod::NAMESPACE;
use super::sandbox::{note, output};

pub(super) const CHART: &str = "deploy/helm";

pub(super) struct Release {
    pub(super) controller: Controller,
    pub(super) client: Client,
    /// The directory of the chart, absolute or in the checkout.
    pub(super) chart: PathBuf,
    /// Helm's `--wait`. Without it, the post hooks run during the rollout.
    pub(super) waits: bool,
    /// The arguments of `--set` in all successful revisions. The later ones take precedence.
    values: Vec<String>,
    /// The objects of those revisions.
    revisions: Vec<Vec<Value>>,
}

impl Release {
    /// A release that is not installed yet.
    pub(super) fn new(client: Client) -> Release {
        let controller = Controller::default();
        Release {
            controller,
            client,
            chart: CHART.into(),
            waits: false,
            values: Vec::new(),
            revisions: Vec::new(),
        }
    }

    /// Installs or upgrades the release, and waits until its pods are one cluster.
    #[track_caller]
    pub(super) fn deploy(&mut self, values: &str) {
        self.helm(values).unwrap_or_else(|error| panic!("{values}: {error}"));
        self.wait_for_cluster();
    }

    /// `helm upgrade --install --set VALUES`, with the values of the earlier revisions.
    pub(super) fn helm(&mut self, values: &str) -> Result<(), String> {
        let action = if self.values.is_empty() { "install" } else { "upgrade" };
        note(&format!("helm {action} --wait={} --set {values}", self.waits));
        let mut helm = Command::new("helm");
        helm.args(["template", RELEASE]).arg(&self.chart).args(["--namespace", NAMESPACE]);
        helm.args((action == "upgrade").then_some("--is-upgrade"));
        helm.args(self.values.iter().flat_map(|earlier| ["--set", earlier]));
        let objects = documents(&output(helm.args(["--set", values]).current_dir(checkout()))?);
        self.run_hooks(&objects, &format!("pre-{action}"))?;
        self.controller.apply(&objects);
        if self.waits {
            self.controller.wait_for_rollout();
        }
        self.run_hooks(&objects, &format!("post-{action}"))?;
        self.values.push(values.to_owned());
        self.revisions.push(objects);
        Ok(())
    }

    /// `helm rollback`. The revisions count from 1.
    pub(super) fn roll_back(&mut self, revision: usize) -> Result<(), String> {
        let objects = self.revisions[revision - 1].clone();
        self.run_hooks(&objects, "pre-rollback")?;
        self.controller.apply(&objects);
        self.values.truncate(revision);
        self.revisions.truncate(revision);
        Ok(())
    }

    fn run_hooks(&mut self, objects: &[Value], event: &str) -> Result<(), String> {
        let is_due = |it: &&Value| annotation(it, "hook").split(',').any(|at| at.trim() == event);
        let mut hooks: Vec<&Value> = objects.iter().filter(is_due).collect();
        hooks.sort_by_key(|&hook| {
            let weight = annotation(hook, "hook-weight").parse().unwrap_or(0_i64);
            (weight, text(&hook["metadata"]["name"]))
        });
        hooks.into_iter().try_for_each(|hook| self.controller.run_job(hook))
    }

    /// Gives pending pods a node, waits for the rollout, and checks that the pods are exactly the voters of one cluster.
    #[track_caller]
    pub(super) fn wait_for_cluster(&mut self) {
        self.controller.pending.clear();
        self.controller.wait_for_rollout();
        let ordinals = 0..self.controller.replicas();
        let wanted: Vec<String> = ordinals.clone().map(|it| format!("{SERVICE}-{it}")).collect();
        let mut cluster_ids = BTreeSet::new();
        for ordinal in ordinals {
            let list = self.ctl(ordinal, "member list -w json");
            let list: Value = serde_json::from_str(&list).expect("JSON");
            let members = items(&list["members"]);
            let mut names: Vec<&str> =
                members.iter().map(|it| it["name"].as_str().unwrap_or_default()).collect();
            names.sort_unstable();
            assert_eq!(names, wanted, "{list}");
            assert!(members.iter().all(|it| it["isLearner"] != true), "{list}");
            cluster_ids.insert(list["header"]["cluster_id"].as_u64().expect("an id"));
        }
        assert_eq!(cluster_ids.len(), 1, "several clusters are behind one Service");
    }

    /// Checks that every pod has these keys.
    #[track_caller]
    pub(super) fn assert_has(&mut self, keys: &[impl AsRef<str>]) {
        for ordinal in 0..self.controller.replicas() {
            let stored = self.ctl(ordinal, "get --from-key --keys-only a");
            let stored: BTreeSet<&str> = stored.lines().collect();
            let lost: Vec<&str> =
                keys.iter().map(AsRef::as_ref).filter(|key| !stored.contains(key)).collect();
            assert!(lost.is_empty(), "pod {ordinal} lacks {lost:?}");
        }
    }

    /// Repeats a command of `metastorectl` with one pod until it succeeds, and returns its output.
    #[track_caller]
    pub(super) fn ctl(&mut self, ordinal: u64, line: &str) -> String {
        let mut printed = None;
        self.controller.until(line, |_| {
            printed = self.client.ctl(ordinal, line).inspect_err(|error| note(error)).ok();
            printed.is_some()
        });
        printed.expect("it has succeeded")
    }
}

fn annotation<'a>(object: &'a Value, name: &str) -> &'a str {
    object["metadata"]["annotations"][format!("helm.sh/{name}")].as_str().unwrap_or_default()
}
