//! The chart in `deploy/helm`, and `deploy/kubernetes/cluster.yaml`, which Helm has made of it.
//!
//! ```text
//! deploy/helm ─▶ helm template ═ deploy/kubernetes/cluster.yaml ─▶ flags of three pods ─▶ three members that are ready
//! ```

use std::path::Path;
use std::process::Command;

use testkit::finished::run;
use testkit::ports::on_free_ports;
use testkit::programs::metastore;
use testkit::programs::{checkout, skipped};
use testkit::{PATIENCE, Running, ServeError, http1};

use crate::compat::deployment::values;

const MANIFEST: &str = "deploy/kubernetes/cluster.yaml";

fn manifest() -> String {
    std::fs::read_to_string(checkout().join(MANIFEST)).expect("the manifest")
}

/// The output of Helm. `None` if it is not installed.
fn helm(arguments: &[&str], input: &str) -> Option<String> {
    let mut helm = Command::new("helm");
    let Ok(finished) = run(helm.args(arguments).current_dir(checkout()), input.as_bytes()) else {
        return skipped("there is no helm (conda-forge: kubernetes-helm)");
    };
    let output = String::from_utf8(finished.stdout).expect("text");
    assert_eq!(finished.code, Some(0), "{output}{}", String::from_utf8_lossy(&finished.stderr));
    Some(output)
}

/// What the chart gives with these values.
fn render(values: &str) -> Option<String> {
    let rendered =
        helm(&["template", "example", "deploy/helm", "--namespace=example", "--values=-"], values)?;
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

/// `UPDATE_GOLDENFILES=1` rewrites the manifest.
#[test]
fn the_manifest_is_what_helm_makes_of_the_chart() {
    let Some(rendered) = render("{}") else { return };
    helm(&["lint", "--strict", "deploy/helm"], "");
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
          log-rotation-config-json: '{"maxsize": 100}'
    "#;
    let Some(rendered) = render(values) else { return };
    let flags = flags(&rendered);
    for flag in [
        "--listen-client-urls=https://0.0.0.0:2379",
        "--listen-peer-urls=https://0.0.0.0:2380",
        "--quota-backend-bytes=8589934592",
        "--enable-log-rotation=true",
        r#"--log-rotation-config-json={"maxsize": 100}"#,
    ] {
        assert!(flags.iter().any(|rendered| rendered == flag), "no {flag} in {flags:#?}");
    }
    for file in flags.iter().filter_map(|flag| flag.split_once("-file=")) {
        let (folder, _) = file.1.rsplit_once('/').expect("a path");
        assert!(rendered.contains(&format!("mountPath: {folder},")), "{folder} is not mounted");
    }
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
