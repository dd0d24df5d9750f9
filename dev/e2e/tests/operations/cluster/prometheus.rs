//! A running Prometheus, and what it knows about one job. Debian's package `prometheus` contains the program.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use testkit::ports::on_free_ports;
use testkit::programs::skipped;
use testkit::{Follow, PATIENCE, Running, http1};

/// Prometheus learns something new each second.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Alerts about times, which also fire because the machine of the test is busy.
const DEPEND_ON_MACHINE: [&str; 2] = ["MetaStoreSlowDisk", "MetaStoreSlowRequests"];

/// Members that Prometheus reads as one job.
pub(crate) struct Targets {
    pub(crate) job: &'static str,
    pub(crate) members: Vec<SocketAddr>,
}

/// Dropping it ends the process.
pub(crate) struct Prometheus {
    /// In a mutex, so that threads can share the rest.
    _running: Mutex<Running>,
    port: u16,
    _folder: tempfile::TempDir,
}

impl Prometheus {
    /// Reads the metrics and evaluates these files of rules each second. `None` if the program is not installed.
    pub(crate) fn start(jobs: &[Targets], rules: &[String]) -> Option<Prometheus> {
        let jobs = jobs.iter().map(|Targets { job, members }| {
            json!({ "job_name": job, "static_configs": [{ "targets": members }] })
        });
        let config = json!({
            "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
            "rule_files": ["*.rules"],
            "scrape_configs": jobs.collect::<Vec<_>>(),
        });
        let started = on_free_ports(|[port]| {
            let folder = tempfile::tempdir().expect("make a folder");
            let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text);
            for (index, text) in rules.iter().enumerate() {
                write(&format!("{index}.rules"), text).expect("write the rules");
            }
            write("prometheus.yaml", &config.to_string()).expect("write the configuration");
            let mut command = Command::new("prometheus");
            command
                .current_dir(folder.path())
                .args(["--config.file=prometheus.yaml", "--storage.tsdb.path=data"])
                .arg(format!("--web.listen-address=127.0.0.1:{port}"));
            let mut running = match Running::start(&mut command, Follow::Stderr) {
                Ok(running) => running,
                Err(error) => return Err(format!("start: {error}")),
            };
            let (deadline, mut log) = (Instant::now() + PATIENCE, String::new());
            while let Some(line) = running.next_line(deadline) {
                if line.contains("ready to receive web requests") {
                    running.ignore_lines();
                    return Ok(Prometheus { _running: running.into(), port, _folder: folder });
                }
                log.push_str(&line);
            }
            Err(log)
        });
        match started {
            Ok(prometheus) => Some(prometheus),
            Err(error) if error.starts_with("start: ") => {
                skipped("there is no prometheus (Debian: prometheus)")
            }
            Err(log) => panic!("Prometheus does not start: {log}"),
        }
    }

    /// All rules that it has loaded, each with `name`, `query` and `health`.
    pub(crate) fn rules(&self) -> Vec<Value> {
        let loaded = self.get("rules");
        list(&loaded["groups"]).iter().flat_map(|group| list(&group["rules"])).cloned().collect()
    }

    /// The time series that an expression has now.
    pub(crate) fn query(&self, expression: &str) -> Vec<Value> {
        let expression = utf8_percent_encode(expression, NON_ALPHANUMERIC);
        list(&self.get(&format!("query?query={expression}"))["result"]).to_vec()
    }

    /// The field `data` of the answer.
    fn get(&self, path: &str) -> Value {
        let (_, body) = http1::get(self.port, &format!("/api/v1/{path}"));
        let answer: Value = serde_json::from_str(&body).expect("JSON");
        assert_eq!(answer["status"], "success", "{path}: {answer}");
        answer["data"].clone()
    }
}

/// The alerts of one job.
pub(crate) struct Alerts<'a> {
    prometheus: &'a Prometheus,
    targets: &'a Targets,
    /// Those that have had their fault.
    fired: RefCell<BTreeSet<&'static str>>,
}

impl<'a> Alerts<'a> {
    /// Waits until Prometheus knows the members, and none of our alerts fires.
    pub(crate) fn when_quiet(prometheus: &'a Prometheus, targets: &'a Targets) -> Alerts<'a> {
        let alerts = Alerts { prometheus, targets, fired: RefCell::default() };
        // A rate needs two values.
        alerts.await_scrapes();
        alerts.await_scrapes();
        poll(|| {
            let firing = alerts.firing();
            let is_quiet = !firing.iter().any(|name| is_ours(name));
            if is_quiet { Ok(()) } else { Err(format!("{firing:?} fire without a fault")) }
        });
        alerts
    }

    /// Waits until Prometheus has read each member once more.
    pub(crate) fn await_scrapes(&self) {
        let Targets { job, members } = self.targets;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs_f64();
        let read = format!("timestamp(etcd_server_has_leader{{job=\"{job}\"}}) > {now}");
        poll(|| match self.prometheus.query(&read).len() {
            count if count == members.len() => Ok(()),
            count => Err(format!("{count} members of {job} answer")),
        });
    }

    /// Waits until these alerts fire, and none of ours without a fault.
    pub(crate) fn expect(&self, expected: &[&'static str]) {
        self.expect_while(expected, || {});
    }

    /// The same for a fault that has to be repeated.
    pub(crate) fn expect_while(&self, expected: &[&'static str], mut fault: impl FnMut()) {
        self.fired.borrow_mut().extend(expected);
        let has_reason = |name: &str| {
            !is_ours(name)
                || DEPEND_ON_MACHINE.contains(&name)
                || self.fired.borrow().contains(name)
        };
        poll(|| {
            fault();
            let firing = self.firing();
            let is_right = expected.iter().all(|name| firing.contains(*name))
                && firing.iter().all(|name| has_reason(name));
            if is_right {
                Ok(())
            } else {
                Err(format!("expected {expected:?}, but {firing:?} fire"))
            }
        });
    }

    pub(crate) fn firing(&self) -> BTreeSet<String> {
        let alerts = self.prometheus.query(&format!("ALERTS{{job=\"{}\"}}", self.targets.job));
        alerts.iter().map(|alert| text(&alert["metric"]["alertname"]).to_owned()).collect()
    }

    pub(crate) fn into_fired(self) -> BTreeSet<&'static str> {
        self.fired.into_inner()
    }
}

/// Whether an alert is one of `deploy/prometheus`, and not one of etcd.
pub(crate) fn is_ours(alert: &str) -> bool {
    alert.starts_with("MetaStore")
}

/// Repeats a check until it succeeds.
pub(crate) fn poll(mut check: impl FnMut() -> Result<(), String>) {
    let deadline = Instant::now() + PATIENCE;
    while let Err(why) = check() {
        assert!(Instant::now() < deadline, "{why}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

pub(crate) fn list(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}
