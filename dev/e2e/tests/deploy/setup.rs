//! `docs/operations/setup.md` runs word for word, and outlasts bad days.
//!
//! Each machine has an address of its own, and is a bare Debian with systemd and the package of
//! this build. Where systemd cannot boot, the same scripts run with `--directory` and `--no-start`.

use std::fs;
use std::path::Path;
use std::process::Command;

use testkit::finished::run;
use testkit::programs::{
    built, checkout, metastore, metastorectl, previous_release, skipped, try_build,
};

use crate::container::succeed;
use crate::manual::go;
use crate::manual::markdown::blocks;

const MACHINES: usize = 3;
const COMMANDS_MAX: usize = 12;

/// Names for the scripts of the page, in its order.
const MANUAL: [&str; 3] = ["package", "setup", "restore"];

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/deploy/setup");

#[test]
fn setting_up_and_restoring_take_few_commands() {
    let counts: Vec<_> = scripts().iter().map(|script| script.lines().count()).collect();
    let [package, setup, restore] = counts[..] else { panic!("the page has other scripts") };

    assert!(MACHINES * package + setup <= COMMANDS_MAX, "{counts:?}");
    assert!(restore <= setup + 2, "{counts:?}");
}

#[test]
fn the_cluster_of_the_manual_is_secure_and_outlasts_losses() {
    play("life.sh", Command::new("bash"));
}

#[test]
fn it_outlasts_a_firewall_wrong_clocks_and_the_loss_of_its_majority() {
    play("outages.sh", Command::new("bash"));
}

#[test]
fn it_serves_while_its_package_and_its_cas_are_replaced() {
    play("renewals.sh", Command::new("bash"));
}

#[test]
fn the_previous_release_runs_with_its_files() {
    let Some(earlier) = previous_release() else { return };

    let mut shell = Command::new("bash");
    shell.env("EARLIER", earlier);
    play("rollback.sh", shell);
}

#[test]
fn clients_connect_with_the_printed_lines() {
    let Some(mut shell) = go::shell() else { return };
    let Some(go_programs) = built("compat/build", &[]) else { return };
    shell.env("GO_PROGRAMS", go_programs).env("RUST_CLIENT", env!("CARGO_BIN_EXE_printed-lines"));
    shell.env("USER_HOME", std::env::var_os("HOME").unwrap_or_default());

    for language in ["python", "node", "java"] {
        let Some(story) = built("compat/clients/build", &[language]) else { return };
        shell.env(format!("{}_CLIENT", language.to_uppercase()), story.with_file_name(""));
    }

    play("clients.sh", shell);
}

#[test]
fn a_mistake_changes_nothing() {
    play("mistakes.sh", Command::new("bash"));
}

#[test]
fn every_command_can_be_killed_and_repeated() {
    play("interruptions.sh", Command::new("bash"));
}

#[test]
fn copies_of_a_released_cluster_directory_take_no_revocation_back() {
    let Some(()) = has_namespaces() else { return };
    play_on("without-systemd", "copies.sh", Command::new("bash"));
}

#[test]
fn names_ipv6_and_a_cluster_of_one_work_without_systemd() {
    let Some(()) = has_namespaces() else { return };
    play_on("without-systemd", "addresses.sh", Command::new("bash"));
}

fn scripts() -> Vec<String> {
    let page = fs::read_to_string(checkout().join("docs/operations/setup.md")).expect("the page");
    blocks(&page, "sh setup").into_iter().map(String::from).collect()
}

fn play(script: &str, mut shell: Command) {
    let Some(()) = has_namespaces() else { return };

    let programs = [metastore(), metastorectl()].map(Path::parent);
    let programs = programs[0].and_then(Path::to_str).expect("it is in a directory");
    match try_build(&Path::new(HERE).join("pack"), &[programs]).expect("pack this build") {
        Ok(packed) => {
            shell.env("PACKED", packed);
            play_on("systemd", script, shell);
        }
        Err(why) => {
            let note = "systemd cannot boot, so this runs with --directory and --no-start";
            skipped::<()>(&format!("{script}: {note}: {why}"));
            play_on("without-systemd", script, shell);
        }
    }
}

fn play_on(kind: &str, script: &str, mut shell: Command) {
    let folder = tempfile::tempdir().expect("make a directory");
    for (name, text) in MANUAL.iter().zip(scripts()) {
        fs::write(folder.path().join(name), text).expect("write a script");
    }

    // `config check` would reject the variables of the tests as unknown settings.
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("METASTORE_")) {
        shell.env_remove(name);
    }

    shell
        .args(["-c", r#"exec unshare --net --mount --pid --mount-proc --kill-child bash -c "$0""#]);
    shell.arg(format!(r#". "$HERE/machines.sh"; . "$HERE/{script}""#));
    shell.env("HERE", HERE).env("KIND", kind).env("CHECKOUT", checkout());
    shell.env("PROGRAM", metastore()).env("CTL", metastorectl());
    succeed(shell.current_dir(folder.path()));
}

/// `None` means that the test is skipped.
fn has_namespaces() -> Option<()> {
    let mut probe = Command::new("unshare");
    probe.args(["--net", "--mount", "strace", "--version"]);

    let code = run(&mut probe, b"").ok().and_then(|it| it.code);
    if code == Some(0) { Some(()) } else { skipped("it needs root, unshare and strace") }
}
