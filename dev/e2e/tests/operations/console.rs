//! Runs the tests in `crates/server/console/browser`: Playwright drives Chromium through the console of real members.
//!
//! `cluster/console.rs` and `ctl/console.rs` have the tests that need no browser.

use std::path::PathBuf;
use std::process::Command;

use testkit::ports::PortBlock;
use testkit::programs::{self, checkout};

/// Two for proxies, and two for each member.
const PORTS: u16 = 10;

#[test]
fn every_page_works_in_a_browser() {
    play(|playwright| playwright.arg("--grep-invert=@nginx"));
}

#[test]
fn the_console_works_behind_nginx() {
    let Some(nginx) = installed("nginx") else { return };
    play(|playwright| playwright.arg("--grep=@nginx").env("PROXY_PROGRAM", nginx));
}

fn play(choose: impl FnOnce(&mut Command) -> &mut Command) {
    let Some(modules) = programs::built("crates/server/console/browser/install", &[]) else {
        return;
    };
    let Some(chromium) = installed("chromium") else { return };
    let (ports, data) = (PortBlock::of(PORTS), tempfile::tempdir().expect("a directory"));
    let status = choose(Command::new(modules.join(".bin/playwright")).arg("test"))
        .current_dir(checkout().join("crates/server/console/browser"))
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

fn installed(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories = std::env::split_paths(&path).chain(["/usr/sbin".into()]);
    let program = directories.map(|it| it.join(name)).find(|it| it.exists());
    program.or_else(|| programs::skipped(&format!("{name} is not installed")))
}
