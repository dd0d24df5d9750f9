//! Runs the envtest example of `docs/testing.md`, with the modules that `compat/envtest` pins.

use std::fs;
use std::process::Command;

use testkit::PATIENCE;
use testkit::finished::run_within;
use testkit::programs::{built, checkout};

use crate::manual::go;
use crate::manual::markdown::blocks;

#[test]
fn the_go_test_of_the_testing_page_passes() {
    let Some(mut shell) = shell() else { return };
    let page = fs::read_to_string(checkout().join("docs/testing.md")).expect("read the page");
    let module = tempfile::tempdir().expect("make a directory");
    for name in ["go.mod", "go.sum"] {
        let pinned = checkout().join("compat/envtest").join(name);
        fs::copy(pinned, module.path().join(name)).expect("copy the file");
    }
    let test = blocks(&page, "go").concat();
    fs::write(module.path().join("example_test.go"), test).expect("write the test");

    shell.current_dir(module.path()).arg("-ec").arg(blocks(&page, "sh envtest").concat());
    // The first run compiles the client of Kubernetes.
    let finished = run_within(&mut shell, b"", 30 * PATIENCE).expect("bash starts");
    let output = [finished.stdout, finished.stderr].concat();
    let output = String::from_utf8_lossy(&output);
    assert_eq!(finished.code, Some(0), "{output}");
    for expected in ["--- PASS: ", "metastore-version=", "writes are not synced to disk"] {
        assert!(output.contains(expected), "no {expected:?} in {output}");
    }
}

/// A shell that finds Go, the server of this build and `kube-apiserver`. `None` means that the test is skipped.
fn shell() -> Option<Command> {
    let mut shell = go::shell()?;
    let api_server = built("scripts/install-kube-apiserver", &[])?;
    shell
        .env("KUBEBUILDER_ASSETS", api_server.parent().expect("it is in a directory"))
        .env("KUBEBUILDER_ATTACH_CONTROL_PLANE_OUTPUT", "true")
        .env("KUBEBUILDER_CONTROLPLANE_START_TIMEOUT", format!("{}s", PATIENCE.as_secs()))
        .env("KUBEBUILDER_CONTROLPLANE_STOP_TIMEOUT", format!("{}s", PATIENCE.as_secs()))
        // With it, the test would write to the developer's own cluster.
        .env_remove("USE_EXISTING_CLUSTER");
    Some(shell)
}
