//! Members with a bucket, and the three things that an operator sees of their backups: `explain`,
//! the alerts, and a restore.

use std::process::Command;

use e2e::until;
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::finished::run;
use testkit::programs::{bare, checkout, metastore, metastorectl, skipped};
use testkit::{Member, Setup, http1, metrics, serve_all};

use crate::process::s3::{Fault, S3};

pub(super) const STORE: &str = "s3://bucket/backups";
pub(super) const TENANT: &str = "shop";

/// With their increments, a list has several pages.
const WRITES: usize = 5;

pub(super) struct Scene {
    pub(super) s3: S3,
    members: Vec<Member>,
    /// A flag for restores, and the folder of the file that it names.
    restore_flag: Option<(String, TempDir)>,
}

impl Scene {
    pub(super) fn start(adjust: impl FnOnce(Setup) -> Setup) -> Scene {
        let s3 = S3::start();
        let members = vec![adjust(setup(&s3)).start()];
        Scene { s3, members, restore_flag: None }
    }

    /// A member whose backups have some writes, and a tenant with one.
    pub(super) fn saved(flags: &[&str]) -> Scene {
        let scene = Scene::start(|setup| setup.flags(flags));
        scene.ctl(&format!("keyspace create {TENANT}"), b"");
        scene.ctl(&format!("--keyspace {TENANT} put key"), &random_text());
        scene.written()
    }

    /// Two members, of which the leader has one more flag.
    pub(super) fn led_by_member_with(flag: &str) -> Scene {
        Scene::led_by(|setup| setup.flags([flag]))
    }

    /// The same with any difference.
    pub(super) fn led_by(adjust: impl FnOnce(Setup) -> Setup) -> Scene {
        let s3 = S3::start();
        let mut members = setup(&s3).build_cluster(2);
        members[0].setup = adjust(members[0].setup.clone());
        serve_all(&mut members).expect("they start");

        let scene = Scene { s3, members, restore_flag: None };
        until("the first member leads", async || {
            let statuses = scene.json("endpoint status");
            let status = &statuses[0]["Status"];
            let id = status["header"]["member_id"].as_u64()?;

            scene.ctl(&format!("move-leader {id:x}"), b"");
            (status["leader"] == id).then_some(())
        });
        scene
    }

    pub(super) fn with(self, fault: Fault) -> Scene {
        self.s3.set_fault(Some(fault));
        self
    }

    pub(super) fn restoring_with(self, flag: String, folder: TempDir) -> Scene {
        Scene { restore_flag: Some((flag, folder)), ..self }
    }

    pub(super) fn stop(&mut self) {
        self.members[0].stop();
    }

    pub(super) fn restarted(mut self, flags: &[&str]) -> Scene {
        self.stop();
        for flag in flags {
            self.members[0].add_flag(flag);
        }
        self.served()
    }

    pub(super) fn served(mut self) -> Scene {
        self.members[0].serve();
        self
    }

    /// Lets each write have a backup of its own.
    pub(super) fn written(self) -> Scene {
        for _ in 0..WRITES {
            self.ctl("put key value", b"");
            self.await_revisions();
        }
        self
    }

    pub(super) fn log(&self) -> String {
        self.members[0].log()
    }

    /// With its label.
    pub(super) fn objects_of_tenant(&self) -> Vec<String> {
        let keys = self.s3.keys();
        let folder = keys.iter().find_map(|key| key.split_once("/keyspace-")).expect("a label").0;
        keys.iter().filter(|key| key.starts_with(folder)).cloned().collect()
    }

    pub(super) fn backups_of_tenant(&self) -> Vec<String> {
        self.objects_of_tenant().into_iter().filter(|key| !key.contains("/keyspace-")).collect()
    }

    pub(super) fn backups_of_default(&self) -> Vec<String> {
        let of_tenant = self.objects_of_tenant();
        self.s3.keys().into_iter().filter(|key| !of_tenant.contains(key)).collect()
    }

    pub(super) fn ctl(&self, line: &str, stdin: &[u8]) -> String {
        let endpoints: Vec<_> = self.members.iter().map(Member::client_url).collect();
        let mut command = bare(metastorectl(), self.members[0].folder());
        command.env("ETCDCTL_COMMAND_TIMEOUT", "30s").env("ETCDCTL_ENDPOINTS", endpoints.join(","));

        let finished = run(command.args(line.split(' ')), stdin).expect("it can be run");
        String::from_utf8(finished.stdout).expect("a text")
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ctl(&format!("{line} -w json"), b"")).unwrap_or_default()
    }

    /// The exit code and the output of a dry run.
    pub(super) fn drill(&self, flags: &[&str]) -> (Option<i32>, String) {
        let mut command = bare(metastore(), self.members[0].folder());
        command.args(["snapshot", "restore", STORE, "--data-dir=drill", "--dry-run"]).args(flags);
        command.args(self.restore_flag.iter().map(|(flag, _)| flag)).envs(self.s3.variables());

        let finished = run(&mut command, b"").expect("it can be run");
        let output = if finished.code == Some(0) { finished.stdout } else { finished.stderr };
        (finished.code, String::from_utf8(output).expect("a text"))
    }

    fn await_revisions(&self) {
        let tenants = self.json("keyspace list");
        let tenants = tenants["keyspaces"].as_array().expect("a list").iter();
        let names = tenants.filter_map(|it| it["name"].as_str()).filter(|it| *it != "default");

        let revision_of = |name: &str| {
            let response = self.json(&format!("--keyspace {name} get key"));
            (name.to_owned(), response["header"]["revision"].as_i64().expect("a revision"))
        };
        let mut wanted: Vec<_> = names.chain(["default"]).map(revision_of).collect();
        wanted.sort();

        until("a restore has every write", async || {
            let report: Value = serde_json::from_str(&self.drill(&["-w", "json"]).1).ok()?;
            let pair =
                |it: &Value| Some((it["name"].as_str()?.to_owned(), it["revision"].as_i64()?));

            let mut found: Vec<_> =
                report["keyspaces"].as_array()?.iter().filter_map(pair).collect();
            found.sort();
            (found == wanted).then_some(())
        });
    }

    pub(super) fn await_whole_restore(&self) {
        self.await_revisions();
        until("`explain` is quiet", async || (!self.explain_complains()).then_some(()));
    }

    pub(super) fn await_complaints(&self) {
        until("`explain` complains", async || self.explain_complains().then_some(()));

        if run(Command::new("promtool").arg("--version"), b"").is_err() {
            return skipped("there is no promtool (Debian: prometheus)").unwrap_or_default();
        }
        let before = self.samples();
        until("an alert fires", async || self.alert_fires(&before).then_some(()));
    }

    /// Asks only the leader.
    pub(super) fn await_finding(&self, part: &str) {
        let mut command = bare(metastorectl(), self.members[0].folder());
        command.args(["--endpoints", &self.members[0].client_url(), "explain"]);

        until(part, async || {
            let finished = run(&mut command, b"").expect("it can be run");
            String::from_utf8_lossy(&finished.stdout).contains(part).then_some(())
        });
    }

    fn explain_complains(&self) -> bool {
        self.ctl("explain", b"").contains("docs/operations/backup.md")
    }

    /// The series of backups, with the labels that Prometheus adds.
    fn samples(&self) -> Vec<(String, f64)> {
        let mut samples = Vec::new();
        for (number, member) in self.members.iter().enumerate() {
            let text = http1::get(member.client_port, "/metrics").1;
            let added = format!(r#"{{job="metastore",instance="m{number}","#);

            let own = metrics::samples(&text).filter(|it| it.0.contains("backup"));
            let own = own.filter(|(series, _)| series.contains('{'));
            samples.extend(own.map(|(series, value)| (series.replacen('{', &added, 1), value)));
        }
        samples
    }

    /// Whether an alert would fire if each minute changed the metrics as the time since `before`.
    fn alert_fires(&self, before: &[(String, f64)]) -> bool {
        let series = self.samples().into_iter().map(|(series, now)| {
            let earlier = before.iter().find(|it| it.0 == series).map_or(now, |it| it.1);
            json!({"series": series, "values": format!("{earlier}+{}x30", now - earlier)})
        });
        let test = json!({
            "rule_files": [checkout().join("deploy/prometheus/alerts.yaml")],
            "tests": [{
                "interval": "1m",
                "input_series": series.collect::<Vec<_>>(),
                "promql_expr_test": [{
                    "expr": r#"group(ALERTS{alertstate="firing",alertname=~".*Backup.*"})"#,
                    "eval_time": "30m",
                    "exp_samples": [{"labels": "{}", "value": 1}],
                }],
            }],
        });

        let file = self.members[0].folder().join("alerts_test.json");
        std::fs::write(&file, test.to_string()).expect("write the test");
        let tested = run(Command::new("promtool").args(["test", "rules"]).arg(file), b"");
        tested.expect("it has run before").code == Some(0)
    }
}

/// It is longer than the beginning of a backup, even if it is compressed.
fn random_text() -> Vec<u8> {
    let mut rng = fastrand::Rng::with_seed(0);
    (0..800_000).map(|_| rng.alphanumeric() as u8).collect()
}

fn setup(s3: &S3) -> Setup {
    Setup::new().envs(s3.variables()).flags([
        &format!("--backup-store={STORE}"),
        "--backup-increment-interval=50ms",
        "--backup-failure-pause=100ms",
        "--log-segment-bytes=1048576",
        "--unsafe-no-fsync",
    ])
}

/// Neither `config check` nor a first start accepts the member's settings, or creates a file.
pub(super) fn assert_rejected(member: &mut Member, named: &str) {
    let start = member.command();
    let mut check = bare(metastore(), member.folder());
    check.args(["config", "check"]).args(start.get_args());
    check.envs(start.get_envs().filter_map(|(name, value)| Some((name, value?))));

    let checked = run(&mut check, b"").expect("it can be run");
    let complaint = String::from_utf8_lossy(&checked.stderr);
    assert!(checked.code == Some(1) && complaint.contains(named), "{complaint}");

    let refusal = member.try_serve().expect_err("it must not start");
    assert!(refusal.code == Some(1) && refusal.log.contains(named), "{refusal}");
    assert_eq!(member.folder().read_dir().expect("it exists").count(), 0);
}
