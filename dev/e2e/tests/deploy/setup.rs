//! `docs/operations/setup.md` runs word for word, and outlasts bad days.
//!
//! Each machine has a network, an address and system directories of its own. Scripts stand in for
//! apt and systemd.

use std::fs;
use std::path::Path;
use std::process::Command;

use testkit::finished::run;
use testkit::programs::{checkout, metastore, skipped};

use crate::container::succeed;
use crate::manual::markdown::blocks;

const MACHINES: usize = 3;
const COMMANDS_MAX: usize = 12;

/// Names for the scripts of the page, in its order.
const MANUAL: [&str; 3] = ["package", "setup", "restore"];

fn scripts() -> Vec<String> {
    let page = fs::read_to_string(checkout().join("docs/operations/setup.md")).expect("the page");
    blocks(&page, "sh setup").into_iter().map(String::from).collect()
}

fn play(script: &str) {
    let mut probe = Command::new("unshare");
    probe.args(["--net", "--mount", "strace", "--version"]);
    if run(&mut probe, b"").ok().and_then(|it| it.code) != Some(0) {
        return skipped("it needs root, unshare and strace").unwrap_or_default();
    }

    let folder = tempfile::tempdir().expect("make a directory");
    for (name, text) in MANUAL.iter().zip(scripts()) {
        fs::write(folder.path().join(name), text).expect("write a script");
    }

    let here = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/deploy/setup");
    let mut shell = Command::new("unshare");
    shell.args(["--net", "--mount", "--pid", "--mount-proc", "--kill-child", "bash", "-c"]);
    shell.arg(format!(r#". "$HERE/machines.sh"; . "$HERE/{script}""#));
    shell.env("HERE", here).env("CHECKOUT", checkout()).env("PROGRAM", metastore());
    succeed(shell.current_dir(folder.path()));
}

#[test]
fn setting_up_and_restoring_take_few_commands() {
    let counts: Vec<_> = scripts().iter().map(|script| script.lines().count()).collect();
    let [package, setup, restore] = counts[..] else { panic!("the page has other scripts") };

    assert!(MACHINES * package + setup <= COMMANDS_MAX, "{counts:?}");
    assert!(restore <= setup + 2, "{counts:?}");
}

#[test]
fn the_cluster_of_the_manual_is_secure_and_outlasts_losses() {
    play("life.sh");
}

#[test]
fn a_mistake_changes_nothing() {
    play("mistakes.sh");
}

#[test]
fn every_command_can_be_killed_and_repeated() {
    play("interruptions.sh");
}

#[test]
fn names_ipv6_and_a_cluster_of_one_work() {
    play("addresses.sh");
}
