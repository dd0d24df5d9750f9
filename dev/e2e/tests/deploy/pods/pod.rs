//! A pod, as the kubelet runs it: first its init containers, then its one container.

use std::fs::File;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

use e2e::yaml::{items, text};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use testkit::http1;
use testkit::programs::metastore;

use super::sandbox::{node, note, output};

pub(super) const NAMESPACE: &str = "default";
/// The pause before a container restarts. The kubelet's is longer.
const RESTART_DELAY: Duration = Duration::from_millis(500);
/// Probes run one after the other, so a member without a quorum must not delay them for long.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a running container stays ready without another probe. An unready one is probed in every round.
const PROBE_PERIOD: Duration = Duration::from_secs(1);

/// The last byte of the next address. No pod gets the address of an earlier one.
static NEXT_HOST: AtomicU8 = AtomicU8::new(100);

pub(super) struct Pod {
    pub(super) name: String,
    pub(super) address: String,
    pub(super) template: Value,
    pub(super) phase: Phase,
    /// The result of the last readiness probe.
    pub(super) is_ready: bool,
    /// How many init containers have succeeded.
    initialized_count: usize,
    process: Option<Child>,
    next_start: Instant,
    last_probe: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Running,
    Terminating,
    Succeeded,
    Failed,
}

impl Pod {
    pub(super) fn create(name: &str, template: &Value) -> Pod {
        assert_eq!(items(&template["spec"]["containers"]).len(), 1, "sidecars are not supported");
        let address = format!("192.0.2.{}", NEXT_HOST.fetch_add(1, Ordering::Relaxed));
        output(&mut node(&["connect", &address])).expect("create a network");
        note(&format!("{name} is created at {address}"));
        Pod {
            name: name.to_owned(),
            address,
            template: template.clone(),
            phase: Phase::Running,
            is_ready: false,
            initialized_count: 0,
            process: None,
            next_start: Instant::now(),
            last_probe: Instant::now(),
        }
    }

    /// Notices the end of a container, starts the next one, and probes the readiness.
    pub(super) fn sync(&mut self) {
        if let Some(status) = self.process.as_mut().and_then(|it| it.try_wait().expect("a child")) {
            note(&format!("{}/{} has ended, {status}", self.name, text(&self.container()["name"])));
            (self.process, self.is_ready) = (None, false);
            let is_job = self.spec()["restartPolicy"].as_str().is_some_and(|it| it != "Always");
            if status.success() && self.init_container().is_some() {
                self.initialized_count += 1;
            } else if is_job {
                self.phase = if status.success() { Phase::Succeeded } else { Phase::Failed };
            } else {
                self.next_start = Instant::now() + RESTART_DELAY;
            }
        }
        let is_running = self.phase == Phase::Running;
        if is_running && self.process.is_none() && Instant::now() >= self.next_start {
            self.process = Some(self.command().spawn().expect("start a container"));
        }
        if self.is_ready && self.last_probe.elapsed() < PROBE_PERIOD {
            return;
        }
        self.last_probe = Instant::now();
        let is_ready = is_running && self.passes("readinessProbe");
        if std::mem::replace(&mut self.is_ready, is_ready) != is_ready {
            note(&format!("{} is {}", self.name, if is_ready { "ready" } else { "unready" }));
        }
    }

    pub(super) fn delete(&mut self, signal: Signal) {
        if self.phase == Phase::Running {
            note(&format!("{} is deleted", self.name));
            (self.phase, self.is_ready) = (Phase::Terminating, false);
            if let Some(process) = &self.process {
                kill_process(Pid::from_child(process), signal).expect("signal a child");
            }
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.phase != Phase::Running && self.process.is_none()
    }

    /// Whether the container has this probe, such as `livenessProbe`, and passes it now.
    pub(super) fn passes(&self, probe: &str) -> bool {
        let request = &self.container()[probe]["httpGet"];
        let status = || {
            let ports = items(&self.container()["ports"]);
            let port = &ports.iter().find(|it| it["name"] == request["port"])?["containerPort"];
            let socket = TcpStream::connect(format!("{}:{port}", self.address)).ok()?;
            socket.set_read_timeout(Some(PROBE_TIMEOUT)).ok()?;
            let line = format!("GET {}", text(&request["path"]));
            Some(http1::exchange(socket, &http1::request(&line, "", "")).ok()?.status)
        };
        status() == Some(200)
    }

    /// `kubectl exec`.
    pub(super) fn exec(&self, line: &str) -> Result<String, String> {
        let target = self.process.as_ref().ok_or("no container runs")?.id().to_string();
        let mut nsenter = Command::new("nsenter");
        nsenter.args(["--target", &target, "--net", "--root", "--wd"]);
        output(nsenter.env_clear().args(line.split(' ')))
    }

    pub(super) fn log(&self) -> String {
        std::fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    fn log_path(&self) -> String {
        format!("logs/{}-{}", self.address, self.name)
    }

    fn spec(&self) -> &Value {
        &self.template["spec"]
    }

    fn init_container(&self) -> Option<&Value> {
        self.spec()["initContainers"].get(self.initialized_count)
    }

    fn container(&self) -> &Value {
        self.init_container().unwrap_or(&self.spec()["containers"][0])
    }

    /// A field of the security context of the container, or else of the pod.
    fn security(&self, field: &str) -> &Value {
        let of_container = self.container()["securityContext"].get(field);
        of_container.unwrap_or(&self.spec()["securityContext"][field])
    }

    fn command(&self) -> Command {
        let container = self.container();
        let id = |field| self.security(field).as_u64().unwrap_or(0);
        let mode = |is_read_only: &Value| if is_read_only == true { "ro" } else { "rw" };
        let image = image_path(text(&container["image"]));
        let mut command = node(&["run", &self.address]);
        command.arg(if image.exists() { image.as_path() } else { metastore() });
        command.arg(format!("+{}:+{}", id("runAsUser"), id("runAsGroup")));
        command.arg(format!("+{}", id("fsGroup")));
        command.arg(mode(self.security("readOnlyRootFilesystem")));
        for mount in items(&container["volumeMounts"]) {
            command.arg(self.volume(text(&mount["name"])));
            command.args([text(&mount["mountPath"]), mode(&mount["readOnly"])]);
        }
        let mut variables = Vec::new();
        for variable in items(&container["env"]) {
            variables.push((text(&variable["name"]), expand(&self.value(variable), &variables)));
        }
        let words = items(&container["command"]).iter().chain(items(&container["args"]));
        command.arg("--").args(words.map(|word| expand(text(word), &variables))).envs(variables);
        let log =
            || File::options().create(true).append(true).open(self.log_path()).expect("a log");
        command.stdin(Stdio::null()).stdout(log()).stderr(log());
        command
    }

    /// Prepares a volume, and returns its directory.
    fn volume(&self, name: &str) -> String {
        let listed = items(&self.spec()["volumes"]).iter().find(|it| it["name"] == name);
        let path = match listed {
            None => format!("volumes/{name}-{}", self.name),
            Some(volume) if volume["secret"].is_object() => {
                return format!("secrets/{}", text(&volume["secret"]["secretName"]));
            }
            Some(volume) if volume["emptyDir"].is_object() => {
                format!("volumes/{name}-{}", self.address)
            }
            Some(volume) => {
                format!("volumes/{}", text(&volume["persistentVolumeClaim"]["claimName"]))
            }
        };
        std::fs::create_dir_all(&path).expect("create a volume");
        if let Some(group) = self.security("fsGroup").as_u64() {
            output(&mut node(&["share", &path, &group.to_string()])).expect("change the group");
        }
        path
    }

    fn value(&self, variable: &Value) -> String {
        match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
            Some("metadata.name") => self.name.clone(),
            Some(field) => panic!("the field {field} is not supported"),
            None => text(&variable["value"]).to_owned(),
        }
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        // Whatever remains after an error ends with the sandbox.
        let _ = output(&mut node(&["disconnect", &self.address]));
    }
}

/// The link to the program of an image. An image without one has the program of this build.
pub(super) fn image_path(image: &str) -> PathBuf {
    Path::new("images").join(image)
}

/// Replaces each `$(NAME)`.
fn expand(word: &str, variables: &[(&str, String)]) -> String {
    let replace =
        |word: String, (name, value): &(&str, String)| word.replace(&format!("$({name})"), value);
    variables.iter().fold(word.to_owned(), replace)
}
