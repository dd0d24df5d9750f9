//! The chart in `deploy/helm`, and `deploy/kubernetes/cluster.yaml`, which Helm has made of it.
//!
//! ```text
//! deploy/helm ─▶ helm template ═ deploy/kubernetes/cluster.yaml ─▶ flags of three pods ─▶ three members that are ready
//! ```
//!
//! `conformance::kubernetes::chart` gives the chart to an API server, and `pods` runs its pods and hooks.

use std::path::Path;
use std::process::Command;

use e2e::yaml::documents;
use serde_json::{Value, json};
use testkit::finished::run;
use testkit::ports::on_free_ports;
use testkit::programs::metastore;
use testkit::programs::{bare, checkout, skipped};
use testkit::{PATIENCE, Running, ServeError, http1};

use crate::container::succeed;
use crate::deployment::values;

const MANIFEST: &str = "deploy/kubernetes/cluster.yaml";
const ALL_VALUES: &str = include_str!("chart/all-values.yaml");
const TEMPLATE: [&str; 6] =
    ["template", "example", "deploy/helm", "--namespace=example", "--no-hooks", "--values=-"];

fn manifest() -> String {
    std::fs::read_to_string(checkout().join(MANIFEST)).expect("the manifest")
}

/// The output of Helm, or its error. `None` if it is not installed.
fn helm(arguments: &[&str], input: &str) -> Option<Result<String, String>> {
    let mut helm = Command::new("helm");
    let Ok(finished) = run(helm.args(arguments).current_dir(checkout()), input.as_bytes()) else {
        return skipped("there is no helm (conda-forge: kubernetes-helm)");
    };
    let output = String::from_utf8(finished.stdout).expect("text");
    let errors = String::from_utf8_lossy(&finished.stderr);
    Some(if finished.code == Some(0) { Ok(output) } else { Err(format!("{output}{errors}")) })
}

/// What the chart gives with these values, except its hooks.
fn render(values: &str) -> Option<String> {
    let rendered = helm(&TEMPLATE, values)?.expect("a rendering");
    // Versions of Helm differ in their empty lines.
    let lines = rendered.lines().filter(|line| !line.is_empty());
    Some(lines.flat_map(|line| [line, "\n"]).collect())
}

/// The flags of the pods.
fn flags(manifest: &str) -> Vec<String> {
    let command = values(manifest, "            - ").skip_while(|word| *word != "metastore");
    let unquoted = |word: &str| serde_json::from_str(word).unwrap_or_else(|_| word.to_owned());
    command.skip(1).map(unquoted).take_while(|word: &String| word.starts_with("--")).collect()
}

fn object(manifest: &str, kind: &str) -> Value {
    documents(manifest).into_iter().find(|object| object["kind"] == kind).expect(kind)
}

/// `UPDATE_GOLDENFILES=1` rewrites the manifest.
#[test]
fn the_manifest_is_what_helm_makes_of_the_chart() {
    let Some(rendered) = render("{}") else { return };
    helm(&["lint", "--strict", "deploy/helm"], "").transpose().expect("no findings");
    let recorded = manifest();
    let head: String = recorded.lines().take(2).flat_map(|line| [line, "\n"]).collect();
    let text = head + &rendered;
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(checkout().join(MANIFEST), text).expect("written");
    } else {
        assert_eq!(text, recorded);
    }
}

#[test]
fn values_reach_the_members_unchanged() {
    let values = r#"
        certificates: { clients: for-clients, members: for-members }
        flags:
          quota-backend-bytes: 8589934592
          enable-log-rotation: true
          log-outputs: [stderr, /var/lib/metastore/log]
          log-rotation-config-json: '{"maxsize": 100}'
    "#;
    let Some(rendered) = render(values) else { return };
    let flags = flags(&rendered);
    for flag in [
        "--listen-client-urls=https://0.0.0.0:2379",
        "--listen-peer-urls=https://0.0.0.0:2380",
        "--quota-backend-bytes=8589934592",
        "--enable-log-rotation=true",
        "--log-outputs=stderr,/var/lib/metastore/log",
        r#"--log-rotation-config-json={"maxsize": 100}"#,
    ] {
        assert!(flags.iter().any(|rendered| rendered == flag), "no {flag} in {flags:#?}");
    }
    for file in flags.iter().filter_map(|flag| flag.split_once("-file=")) {
        let (folder, _) = file.1.rsplit_once('/').expect("a path");
        assert!(rendered.contains(&format!("mountPath: {folder},")), "{folder} is not mounted");
    }
    let shown = run(
        bare(metastore(), checkout())
            .args(["config", "show"])
            .args(flags.iter().map(|flag| flag.replace("$(POD)", "example-metastore-0"))),
        b"",
    )
    .expect("it starts");
    assert_eq!(shown.code, Some(0), "{}", String::from_utf8_lossy(&shown.stderr));
}

#[test]
fn values_reach_the_pods_unchanged() {
    let Some(rendered) = render(ALL_VALUES) else { return };
    let (values, set) = (&documents(ALL_VALUES)[0], object(&rendered, "StatefulSet"));
    assert_eq!(set["spec"]["template"]["metadata"]["annotations"], values["podAnnotations"]);
    let pod = &set["spec"]["template"]["spec"];
    for field in
        ["imagePullSecrets", "nodeSelector", "tolerations", "affinity", "priorityClassName"]
    {
        assert_eq!(pod[field], values[field]);
    }
    assert_eq!(pod["topologySpreadConstraints"][0]["labelSelector"], set["spec"]["selector"]);
    for container in [&pod["initContainers"][0], &pod["containers"][0]] {
        assert_eq!(container["env"][2], values["env"][0]);
        assert_eq!(container["envFrom"], values["envFrom"]);
        let command = container["command"].as_array().expect("a list");
        assert!(command.contains(&json!("--engine=rocksdb")), "{command:?}");
    }
    assert_eq!(pod["initContainers"][0]["command"][3], values["restore"]["from"]);
    let restore =
        render("{ replicas: 1, restore: { from: /a, branch: 0 } }").expect("Helm has run");
    assert!(restore.contains("--branch=0") && !rendered.contains("--branch"), "{restore}");
    assert!(!rendered.contains("auto-compaction-retention"), "a null removes a flag");
}

#[test]
fn values_that_cannot_work_are_rejected() {
    let long_name = format!("fullnameOverride: {}", "a".repeat(53));
    for (values, reason) in [
        ("replicas: 0", "replicas"),
        ("certManager: { enable: true }", "enable"),
        ("storage: { size: 10GB }", "size"),
        (long_name.as_str(), "at most 52 characters"),
        ("podLabels: { app: shop }", "podLabels.app"),
        ("env: [{ name: ETCD_CONFIG_FILE, value: a }]", "would replace flags"),
        ("volumes: [{ name: data, emptyDir: {} }]", "uses the name data"),
        ("flags: { data-dir: /a }", "flags.data-dir"),
        ("flags: { name: a }", "flags.name"),
        ("env: [{ name: ETCD_WAL_DIR, value: /wal }]", "in flags instead"),
        ("env: [{ name: METASTORE_ENCRYPTION_KEY_FILE, value: /key }]", "in flags instead"),
        (
            "topologySpreadConstraints: [{ maxSkew: 1, topologyKey: a, whenUnsatisfiable: Never }]",
            "whenUnsatisfiable",
        ),
        ("resources: { limits: { cpu: 500m } }", "exceeds the limit"),
        ("flags: { force-new-cluster: true }", "metastorectl recover"),
        ("flags: { listen-metrics-urls: 'http://0.0.0.0:1' }", "must contain"),
        ("flags: { wal-dir: /var/lib/metastore/../wal }", "flags.wal-dir"),
        ("flags: { audit-log: /var/log/audit }", "flags.audit-log"),
        ("flags: { audit-log: audit }", "flags.audit-log"),
        ("flags: { backup-store: /backups }", "flags.backup-store"),
        ("flags: { log-outputs: 'stderr,/var/log/a' }", "flags.log-outputs"),
        ("certificates: { admin: root }", "needs certificates.clients"),
        ("restore: { from: /a }", "needs replicas=1"),
        ("{ replicas: 1, restore: { from: /a, flags: { dry-run: true } } }", "flags.dry-run"),
    ] {
        let Some(result) = helm(&TEMPLATE, values) else { return };
        let error = result.expect_err(values);
        assert!(error.contains(reason), "{values}: {error}");
    }
}

#[test]
fn values_of_the_older_chart_keep_working() {
    let values = "
        size: &size .5Ti
        storage: { size: *size }
        certificates: { clients: false, keys: encryption }
        flags: { initial-cluster-state: new, data-dir: /var/lib/metastore/own }
    ";
    let Some(rendered) = render(values) else { return };
    assert!(rendered.contains("mountPath: /etc/metastore/keys,"), "{rendered}");
    assert!(rendered.contains("--data-dir=/var/lib/metastore/own"), "{rendered}");
    assert!(!rendered.contains("--initial-cluster-state=new"), "{rendered}");
    let joining = render("flags: { initial-cluster-state: existing }").expect("Helm has run");
    assert!(!joining.contains("--initial-cluster-state=existing"), "{joining}");
}

#[test]
fn all_alerts_select_the_job_of_the_service_monitor() {
    let Some(rendered) = render(ALL_VALUES) else { return };
    let monitor = object(&rendered, "ServiceMonitor");
    let job = &monitor["spec"]["endpoints"][0]["relabelings"][0]["replacement"];
    let expressions = |file: &Value| -> Vec<String> {
        let rules = file["groups"][0]["rules"].as_array().expect("rules");
        rules.iter().map(|rule| rule["expr"].as_str().expect("text").to_owned()).collect()
    };
    let source = std::fs::read_to_string(checkout().join("deploy/prometheus/alerts.yaml"));
    let source = source.expect("the alerts").replace(r#""metastore""#, &job.to_string());
    let alerts = expressions(&object(&rendered, "PrometheusRule")["spec"]);
    assert_eq!(alerts, expressions(&documents(&source)[0]));
    assert!(alerts.iter().all(|alert| alert.contains(&format!("job={job}"))), "{alerts:#?}");
}

#[test]
fn the_issuer_of_clients_never_signs_for_members() {
    let values = "certManager: { enabled: true, issuerRef: { name: company } }";
    let Some(rendered) = render(values) else { return };
    let objects = documents(&rendered);
    let issuer = |role: &str| {
        let secret = format!("example-metastore-{role}-tls");
        let certificate = objects.iter().find(|object| object["spec"]["secretName"] == secret);
        certificate.expect(role)["spec"]["issuerRef"]["name"].as_str().expect("a name")
    };
    assert_eq!(
        ["clients", "admin", "members"].map(issuer),
        ["company", "company", "example-metastore-members"]
    );
}

#[test]
fn only_members_reach_a_peer_port_without_tls() {
    let Some(rendered) = render("auth: { rootPassword: { secret: root } }") else { return };
    let policy = &object(&rendered, "NetworkPolicy")["spec"];
    let members = &object(&rendered, "StatefulSet")["spec"]["selector"];

    assert_eq!(policy["podSelector"], *members);
    assert_eq!(sources(policy, 2380), [json!([{ "podSelector": members }])]);
    for port in [2379, 2381, 2479] {
        assert_eq!(sources(policy, port), [Value::Null], "everybody reaches {port}");
    }

    for values in ["networkPolicy: { enabled: false }", "certManager: { enabled: true }"] {
        assert!(!render(values).expect("Helm has run").contains("NetworkPolicy"), "{values}");
    }
}

/// The `from` of each rule of a NetworkPolicy that opens this port.
fn sources(policy: &Value, port: u64) -> Vec<Value> {
    let has_port = |range: &Value| {
        let first = range["port"].as_u64().expect("a number");
        (first..=range["endPort"].as_u64().unwrap_or(first)).contains(&port)
    };

    let rules = policy["ingress"].as_array().expect("rules").iter();
    let rules = rules.filter(|rule| rule["ports"].as_array().expect("ports").iter().any(has_port));
    rules.map(|rule| rule["from"].clone()).collect()
}

#[test]
fn the_policy_opens_no_port_that_another_policy_has_closed() {
    // `helm template` looks nothing up, so a copy of the chart takes the policies from its values.
    let folder = tempfile::tempdir().expect("make a folder");
    let chart = folder.path().join("chart");
    succeed(Command::new("cp").arg("-r").arg(checkout().join("deploy/helm")).arg(&chart));

    let path = chart.join("templates/network-policy.yaml");
    let lookup = r#"lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace """#;
    let text = std::fs::read_to_string(&path).expect("the template");
    std::fs::write(path, text.replace(lookup, ".Values.found")).expect("written");
    let template = ["template", "a", chart.to_str().expect("text"), "--values=-"];

    let expression = |it: Value| json!({ "matchExpressions": [it] });
    #[rustfmt::skip]
    let policies = [
        ("deny", "Ingress", json!({}), false),
        ("deny", "Egress", json!({}), true),
        ("a-metastore-peer-port", "Ingress", json!({}), true),
        ("own", "Ingress", json!({"matchLabels": {"app": "a-metastore"}}), false),
        ("own", "Ingress", json!({"matchLabels": {"app": "shop"}}), true),
        ("own", "Ingress", expression(json!({"key": "app", "operator": "Exists"})), false),
        ("own", "Ingress", expression(json!({"key": "app", "operator": "In", "values": ["b"]})), true),
        ("own", "Ingress", expression(json!({"key": "c", "operator": "NotIn", "values": ["b"]})), false),
    ];
    for (name, kind, selector, is_open) in policies {
        let spec = json!({"podSelector": selector, "policyTypes": [kind]});
        let values = json!({"found": {"items": [{"metadata": {"name": name}, "spec": spec}]}});
        let Some(rendered) = helm(&template, &values.to_string()) else { return };

        let policy = &object(&rendered.expect("a rendering"), "NetworkPolicy")["spec"];
        assert_eq!(sources(policy, 2379).len(), usize::from(is_open), "{values}");
        assert_eq!(sources(policy, 2380).len(), 1, "{values}");
    }
}

#[test]
fn the_names_of_the_services_join_a_host_list_that_is_no_limit() {
    let hosts = |values: &str| -> Option<Vec<String>> {
        let flags = flags(&render(values)?);
        let lists = flags.iter().filter_map(|flag| flag.strip_prefix("--host-whitelist="));
        Some(lists.flat_map(|list| list.split(',')).map(str::to_owned).collect())
    };

    let Some(joined) = hosts("flags: { host-whitelist: '*,shop.test' }") else { return };
    for host in
        ["*", "shop.test", "example-metastore", "example-metastore.example.svc.cluster.local"]
    {
        assert!(joined.iter().any(|it| it == host), "no {host} in {joined:?}");
    }

    assert_eq!(hosts("flags: { host-whitelist: [shop.test] }"), Some(vec!["shop.test".to_owned()]));
    assert_eq!(hosts("env: [{ name: ETCD_HOST_WHITELIST, value: a }]"), Some(Vec::new()));
}

#[test]
fn the_pods_of_the_manifest_become_a_cluster() {
    let flags = flags(&manifest());
    assert!(flags.len() > 5, "{flags:?}");
    let folder = tempfile::tempdir().expect("make a folder");
    let started = on_free_ports(|[a, b, c, d, e, f, g, h, i]| {
        let ports = [[a, b, c], [d, e, f], [g, h, i]];
        std::thread::scope(|scope| {
            let starts = [0, 1, 2].map(|number| {
                let flags = flags.iter().map(|flag| here(flag, number, &ports, folder.path()));
                let mut member = Command::new(metastore());
                member.current_dir(folder.path()).env_clear().args(flags);
                scope.spawn(move || Running::serve(&mut member, PATIENCE))
            });
            let [a, b, c] = starts.map(|start| start.join().expect("no panic"));
            Ok(([a?.0, b?.0, c?.0], ports))
        })
    });
    let (_members, ports) = started.unwrap_or_else(|error: ServeError| panic!("{error}"));
    for [_, _, monitoring] in ports {
        assert_eq!(http1::get(monitoring, "/readyz"), (200, "ok\n".to_owned()));
    }
}

/// The flag of a pod, for a member on this machine. The ports are those for clients, members and monitoring.
fn here(flag: &str, number: usize, ports: &[[u16; 3]; 3], folder: &Path) -> String {
    let name = |number| format!("example-metastore-{number}");
    let data = folder.join(name(number)).display().to_string();
    let mut flag = flag.replace("$(POD)", &name(number)).replace("/var/lib/metastore", &data);
    for (number, ports) in ports.iter().enumerate() {
        for (port, free) in [2379, 2380, 2381].iter().zip(ports) {
            let host = format!("{}.example-metastore-members.example.svc:{port}", name(number));
            flag = flag.replace(&host, &format!("127.0.0.1:{free}"));
        }
    }
    for (port, free) in [2379, 2380, 2381].iter().zip(&ports[number]) {
        flag = flag.replace(&format!("0.0.0.0:{port}"), &format!("127.0.0.1:{free}"));
    }
    flag
}
