//! Helm installs and upgrades `deploy/helm` on a real API server, which enforces the restricted Pod Security level.
//!
//! No controller runs, so the test submits the Jobs of the hooks and a pod of each template itself. The API server knows the kinds of
//! cert-manager and of the Prometheus operator without their schemas.

use std::path::Path;

use e2e::until;
use e2e::yaml::documents;
use serde_json::{Value, json};
use testkit::finished::run;
use testkit::programs::{bare, checkout, skipped};

use super::{ApiServer, Cluster, kube_apiserver};

/// A chart that runs its pods as root. Volumes and Helm's stored values outlive it.
const OLDER_CHART: &str = "dev/e2e/testdata/recordings/6485020-chart.tar.xz";
const CORE: &str = "/api/v1/namespaces/shop";
const STATEFUL_SETS: &str = "/apis/apps/v1/namespaces/shop/statefulsets";
const CHECK: &str = "check: pre-upgrade";
const RESIZE: &str = "resize: pre-upgrade";
const ROLLBACK: &str = "rollback: pre-rollback";
const AUTH: &str = "auth: post-install,post-upgrade";

/// The parts share one API server, because its startup takes longer than any of them.
#[test]
fn an_api_server_accepts_the_chart_and_its_upgrades() {
    let Some(program) = kube_apiserver() else { return };
    let cluster = Cluster::start("memory");
    let server = ApiServer::start(&program, &cluster, "chart", 1, &[]);
    let Some(kubernetes) = Kubernetes::prepare(server) else { return };
    all_values_are_admitted(&kubernetes);
    the_older_chart_upgrades(&kubernetes);
    changes_that_cannot_work_are_rejected(&kubernetes);
    no_hook_waits_for_what_the_upgrade_creates(&kubernetes);
    a_parent_chart_adds_the_chart(&kubernetes);
}

fn all_values_are_admitted(kubernetes: &Kubernetes) {
    kubernetes.write("all.yaml", include_str!("../../../deploy/chart/all-values.yaml"));
    kubernetes.deploy("install all chart --values=all.yaml");
    for name in [
        "true",
        "all-metastore-admin-tls",
        "all-metastore-clients-tls",
        "all-metastore-members-tls",
    ] {
        kubernetes.create_secret(name, "");
    }
    // The API server has stored the size in another unit.
    let grow = "upgrade all chart --reuse-values --set=restore.from=,replicas=5";
    assert_eq!(kubernetes.deploy(grow), [AUTH, CHECK, RESIZE, ROLLBACK]);

    let longest = "a".repeat(42);
    kubernetes.deploy(&format!("install {longest} chart --set=auth.rootPassword.secret=root"));
}

fn the_older_chart_upgrades(kubernetes: &Kubernetes) {
    let values = "certificates.members=tls,flags.data-dir=/var/lib/metastore/own";
    kubernetes.helm(&format!("install old deploy/helm --set={values}")).expect("installed");
    kubernetes.helm("upgrade old chart --reuse-values").expect("upgraded");
    // The pods keep the user that owns their files. Their rejection also proves that the level is enforced.
    let set = kubernetes.server.get(&format!("{STATEFUL_SETS}/old-metastore"));
    assert_eq!(set["spec"]["template"]["spec"]["securityContext"], json!({}));
    let rejected = kubernetes.submit_pod(&set).to_string();
    assert!(rejected.contains("violates PodSecurity"), "{rejected}");

    let context = r#"{"runAsNonRoot":true,"seccompProfile":{"type":"RuntimeDefault"}}"#;
    let restrict =
        format!("upgrade old chart --reuse-values --set-json=podSecurityContext={context}");
    assert_eq!(kubernetes.deploy(&restrict), [CHECK, RESIZE, ROLLBACK]);
    kubernetes.deploy(&format!("upgrade old chart --set={values}"));
    kubernetes.helm("rollback old 1").expect("rolled back");
}

fn changes_that_cannot_work_are_rejected(kubernetes: &Kubernetes) {
    for (name, ca) in [("first", "b25l"), ("second", "dHdv"), ("both", "b25ldHdv")] {
        kubernetes.create_secret(name, ca);
    }
    kubernetes.deploy("install fixed chart --set=certificates.members=first");
    let path = format!("{STATEFUL_SETS}/fixed-metastore");
    let mut set = kubernetes.server.get(&path);
    set["status"] = json!({"replicas": 3, "readyReplicas": 2});
    let set = kubernetes.server.send("PUT", &format!("{path}/status"), &set.to_string());
    let spec = &set["spec"]["volumeClaimTemplates"][0]["spec"];
    let claim = json!({"metadata": {"name": "data-fixed-metastore-0"}, "spec": spec});
    kubernetes.create(&format!("{CORE}/persistentvolumeclaims"), &claim);

    let upgrade = |values: &str| format!("upgrade fixed chart --reuse-values --set={values}");
    for (values, reason) in [
        ("storage.size=20Gi", "must stay 10Gi"),
        ("storage.class=fast", "storage.class must stay"),
        ("certificates.members=", "TLS between members"),
        ("certificates.members=second", "share no CA"),
        ("flags.encryption-key-file=/key", "the encryption of existing volumes"),
        ("flags.wal-dir=/var/lib/metastore/wal", "wal-dir cannot change"),
        ("fullnameOverride=other", "an empty cluster would replace"),
        ("replicas=1,restore.from=/backup", "never replaces data"),
        ("replicas=1,hooks.preUpgrade=false", "needs hooks.preUpgrade"),
        ("replicas=1,certificates.clients=first", "use two upgrades"),
        ("certificates.clients=first", "can cost the quorum"),
        ("replicas=5,auth.rootPassword.secret=missing", "missing does not exist"),
    ] {
        let error = kubernetes.helm(&upgrade(values)).expect_err(values);
        assert!(error.contains(reason), "{values}: {error}");
    }
    assert_eq!(kubernetes.server.get(&path), set);
    kubernetes.deploy(&upgrade("certificates.members=both"));

    // The manual's way to larger volumes.
    kubernetes.server.send("DELETE", &path, "");
    assert_eq!(kubernetes.deploy(&upgrade("storage.size=20Gi")), [CHECK, RESIZE, ROLLBACK]);
}

fn no_hook_waits_for_what_the_upgrade_creates(kubernetes: &Kubernetes) {
    kubernetes.deploy("install later chart --set=certificates.members=tls");
    let upgrade = |values: &str| {
        kubernetes.deploy(&format!("upgrade later chart --reuse-values --set={values}"))
    };
    assert_eq!(upgrade("auth.rootPassword.secret=later"), [AUTH, CHECK, ROLLBACK]);
    assert_eq!(upgrade("certManager.enabled=true"), [AUTH, ROLLBACK]);
}

fn a_parent_chart_adds_the_chart(kubernetes: &Kubernetes) {
    let dependency =
        json!({"name": "metastore", "alias": "etcd", "version": "*", "condition": "etcd.enabled"});
    let parent = json!({"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]});
    kubernetes.write("parent/Chart.yaml", &parent.to_string());
    kubernetes.write("parent/templates/_names.tpl", r#"{{ define "name" }}?{{ end }}"#);
    kubernetes.run("helm", "package chart --destination=parent/charts").expect("packaged");
    kubernetes.helm("install app parent --set=etcd.enabled=false").expect("installed");
    let upgrade = "upgrade app parent --set=etcd.enabled=true,etcd.alerts.enabled=true,global.a=b";
    assert_eq!(kubernetes.deploy(upgrade), [ROLLBACK]);
    assert_eq!(kubernetes.deploy(upgrade), [CHECK, RESIZE, ROLLBACK]);
}

/// An API server with the namespace `shop`. Its directory has this chart in `chart`, and the older one in `deploy/helm`.
struct Kubernetes {
    server: ApiServer,
}

impl Kubernetes {
    fn prepare(server: ApiServer) -> Option<Kubernetes> {
        let kubernetes = Kubernetes { server };
        if kubernetes.run("helm", "version").is_err() {
            return skipped("there is no helm (conda-forge: kubernetes-helm)");
        }
        let directory = kubernetes.server.directory.path();
        std::fs::copy(checkout().join(OLDER_CHART), directory.join("older.tar")).expect("copied");
        kubernetes.run("tar", "--extract --file=older.tar").expect("extracted");
        std::os::unix::fs::symlink(checkout().join("deploy/helm"), directory.join("chart"))
            .expect("linked");
        let url = format!("https://{}", kubernetes.server.port.address(0));
        let config = json!({
            "clusters": [{"name": "test", "cluster": {"server": url, "certificate-authority": "ca.pem"}}],
            "users": [{"name": "test", "user": {"token": "secret"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": "shop"}}],
            "current-context": "test",
        });
        kubernetes.write("kubeconfig", &config.to_string());

        kubernetes.server.wait_until_ready();
        let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
        kubernetes
            .create("/api/v1/namespaces", &json!({"metadata": {"name": "shop", "labels": labels}}));
        kubernetes
            .create(&format!("{CORE}/serviceaccounts"), &json!({"metadata": {"name": "default"}}));
        kubernetes.define("cert-manager.io", "Issuer");
        kubernetes.define("cert-manager.io", "Certificate");
        kubernetes.define("monitoring.coreos.com", "ServiceMonitor");
        kubernetes.define("monitoring.coreos.com", "PrometheusRule");
        Some(kubernetes)
    }

    fn define(&self, group: &str, kind: &str) {
        let plural = format!("{}s", kind.to_lowercase());
        let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        let definition = json!({
            "metadata": {"name": format!("{plural}.{group}")},
            "spec": {
                "group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
            },
        });
        self.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &definition);
        // Helm finds kinds in this list.
        let accept = "Accept: application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
        until(kind, async || {
            let listed = run(self.server.curl("/apis").args(["--header", accept]), b"")
                .expect("curl starts");
            String::from_utf8_lossy(&listed.stdout).contains(&format!("\"{kind}\"")).then_some(())
        });
    }

    /// Installs or upgrades a release, and checks that its hooks and pods are admitted. Returns each hook with its events.
    fn deploy(&self, line: &str) -> Vec<String> {
        let output = self
            .helm(&format!("{line} --output=json"))
            .unwrap_or_else(|error| panic!("{line}: {error}"));
        let release: Value = serde_json::from_str(&output).expect("JSON");
        let text = |value: &Value| value.as_str().expect("text").to_owned();
        let set = self.server.get(&format!("{STATEFUL_SETS}/{}-metastore", text(&release["name"])));
        self.assert_admitted(&set);
        let mut hooks = Vec::new();
        for hook in release["hooks"].as_array().expect("hooks") {
            let job = &documents(&text(&hook["manifest"]))[0];
            self.create(
                "/apis/batch/v1/namespaces/shop/jobs?dryRun=All&fieldValidation=Strict",
                job,
            );
            self.assert_admitted(job);
            let pod = &job["spec"]["template"];
            assert!(pod["metadata"]["labels"]["app"].is_null(), "the Services select {job}");
            let events = text(&job["metadata"]["annotations"]["helm.sh/hook"]);
            hooks.push(format!("{}: {events}", text(&pod["spec"]["containers"][0]["name"])));
        }
        hooks.sort();
        hooks
    }

    fn assert_admitted(&self, owner: &Value) {
        let pod = self.submit_pod(owner);
        assert_eq!(pod["kind"], "Pod", "{pod}");
        assert_eq!(pod["spec"]["enableServiceLinks"], false);
        assert!(!pod.to_string().contains("serviceAccountToken"), "{pod}");
    }

    /// Submits the pod that the controller of a Job or a `StatefulSet` would create, without storing it.
    fn submit_pod(&self, owner: &Value) -> Value {
        let mut pod = owner["spec"]["template"].clone();
        let name = owner["metadata"]["name"].as_str().expect("a name");
        pod["metadata"]["name"] = json!(format!("{name}-0"));
        if owner["kind"] == "StatefulSet" {
            pod["metadata"]["labels"]["controller-revision-hash"] =
                json!(format!("{name}-0123456789"));
            let mut volumes = pod["spec"]["volumes"].as_array().cloned().unwrap_or_default();
            volumes.push(json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}}));
            pod["spec"]["volumes"] = volumes.into();
        }
        let path = format!("{CORE}/pods?dryRun=All&fieldValidation=Strict");
        self.server.send("POST", &path, &pod.to_string())
    }

    fn create_secret(&self, name: &str, ca_base64: &str) {
        let secret = json!({"metadata": {"name": name}, "data": {"ca.crt": ca_base64}});
        self.create(&format!("{CORE}/secrets"), &secret);
    }

    fn create(&self, path: &str, object: &Value) {
        let created = self.server.send("POST", path, &object.to_string());
        assert_ne!(created["kind"], "Status", "{created}");
    }

    /// Without a controller, no hook would end.
    fn helm(&self, line: &str) -> Result<String, String> {
        self.run("helm", &format!("{line} --no-hooks --kubeconfig=kubeconfig --qps=1000"))
    }

    /// The output of a program, or else its error.
    fn run(&self, program: &str, line: &str) -> Result<String, String> {
        let directory = self.server.directory.path();
        let mut command = bare(Path::new(program), directory);
        command.env("HOME", directory).args(line.split(' '));
        let finished = run(&mut command, b"").map_err(|error| error.to_string())?;
        let text = |bytes| String::from_utf8(bytes).expect("text");
        if finished.code == Some(0) {
            Ok(text(finished.stdout))
        } else {
            Err(text(finished.stderr))
        }
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.server.directory.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a directory")).expect("created");
        std::fs::write(path, text).expect("written");
    }
}
