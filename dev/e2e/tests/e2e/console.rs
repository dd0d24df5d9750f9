//! Runs the tests in `crates/console/browser`: Playwright drives Chromium through the console of real members.

use std::process::Command;

use testkit::ports::PortBlock;
use testkit::programs::{self, checkout};

/// Two for each member, whose numbers begin with 1.
const PORTS: u16 = 10;

#[test]
fn every_page_works_in_a_browser() {
    let Some(modules) = programs::built("crates/console/browser/install", &[]) else { return };
    let path = std::env::var_os("PATH").unwrap_or_default();
    let chromium =
        std::env::split_paths(&path).map(|it| it.join("chromium")).find(|it| it.exists());
    let Some(chromium) = chromium.or_else(|| programs::skipped("chromium is not installed")) else {
        return;
    };
    let (ports, data) = (PortBlock::of(PORTS), tempfile::tempdir().expect("a directory"));
    let status = Command::new(modules.join(".bin/playwright"))
        .arg("test")
        .current_dir(checkout().join("crates/console/browser"))
        .env("NODE_PATH", &modules)
        .env("CHROMIUM", chromium)
        .env("METASTORE", programs::metastore())
        .env("METASTORECTL", programs::metastorectl())
        .env("FIRST_PORT", ports.port(0).to_string())
        .env("DATA_DIR", data.path())
        .env("OUTPUT_DIR", data.path().join("output"))
        .status();
    assert!(status.expect("Playwright starts").success());
}
