//! Runs the container example of `docs/testing.md`. The script `docker` alongside this file stands in for Docker.

use std::fs;

use testkit::programs::{checkout, released};

use super::bundle::Image;
use super::network::Namespace;
use crate::container::succeed;
use crate::manual::markdown::blocks;

/// Shows the member's log, and removes the container if the example has failed.
const PRELUDE: &str = r#"trap 'cat "$BUNDLE/log"; runc delete --force "${BUNDLE##*/}"' EXIT"#;

#[test]
fn the_container_of_the_testing_page_serves_without_syncs() {
    let (Some(image), Some(release)) = (Image::assemble(), released()) else { return };
    let page = fs::read_to_string(checkout().join("docs/testing.md")).expect("read the page");
    let script = format!("{PRELUDE}\n{}", blocks(&page, "sh image").concat());
    let (bundle, namespace) = (image.bundle(), Namespace::new());
    bundle.network(&namespace.path());

    let stand_in = checkout().join("dev/e2e/tests/deploy/image");
    let path = std::env::var("PATH").unwrap_or_default();
    let path = format!("{}:{}:{path}", stand_in.display(), release.display());
    let mut shell = namespace.command("bash");
    shell.env_clear().env("PATH", path).env("BUNDLE", &bundle.path);
    let output = succeed(shell.arg("-ec").arg(script));
    assert!(output.starts_with("OK\n"), "{output}");
    assert!(output.contains("writes are not synced to disk"), "{output}");
}
