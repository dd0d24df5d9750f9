//! Runs every command of the README and of the pages under `docs`, and compares the output with the page.
//!
//! Each page gets a new member and a shell in an empty folder, which runs its commands in order. The test replaces
//! the address `127.0.0.1:2379` by that of the member, and other ports of `127.0.0.1` by free ones. Some commands are
//! replaced:
//!
//! | on the page | in the test |
//! |---|---|
//! | `make target` | `make -n target` checks that the target exists. CI runs `make test` and `make run` |
//! | `cargo … -p crate`, `cargo xtask task` | a check that the crate and the task exist |
//! | `docker …`, `kubectl …` | a check that the file after `-f` exists |
//! | `helm install …` | a dry run |
//! | `bin/metastore`, `metastorectl`, `bin/metastorectl` | the subject of this build |
//! | `etcdctl watch …`, `metastorectl watch …` | ends after the lines that the page shows |

use std::fmt::Write;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process;

use compat::process::Server;
use testkit::PATIENCE;
use testkit::finished::run_within;
use testkit::ports::free_ports;
use testkit::programs::checkout;

use crate::binaries::{self, Binaries};
use crate::compat::markdown::{Command, commands, is_shown};

/// The address of the member on the pages.
const ADDRESS_ON_PAGES: &str = "127.0.0.1:2379";
/// Ports of members that a page starts.
const OTHER_PORTS_ON_PAGES: [u16; 6] = [12379, 12380, 22379, 22380, 32379, 32380];

/// A test for each page, so that the pages run in parallel.
macro_rules! pages {
    ($($name:ident $path:literal)*) => {
        const PAGES_WITH_A_TEST: &[&str] = &[$($path),*];

        mod every_command_has_the_output_shown {
            $(
                #[test]
                fn $name() {
                    let Some(binaries) = super::binaries::find() else { return };
                    let commands_count = super::run_page(binaries, &super::checkout().join($path));
                    assert!(commands_count > 0, "no commands were found");
                }
            )*
        }
    };
}

pages! {
    contributing "CONTRIBUTING.md"
    readme "README.md"
    api "docs/api.md"
    ctl "docs/ctl.md"
    examples "docs/examples.md"
    migration "docs/migration.md"
    operations_backup "docs/operations/backup.md"
    operations_configure "docs/operations/configure.md"
    operations_install "docs/operations/install.md"
    operations_kubernetes "docs/operations/kubernetes.md"
    operations_monitoring "docs/operations/monitoring.md"
    operations_out_of_space "docs/operations/out-of-space.md"
    operations_resize "docs/operations/resize.md"
    operations_slow_disk "docs/operations/slow-disk.md"
    operations_upgrade "docs/operations/upgrade.md"
    performance "docs/performance.md"
    repair "docs/repair.md"
    rest "docs/rest.md"
    security "docs/security.md"
    simulator "docs/simulator.md"
    tour_01_data_model "docs/tour/01-data-model.md"
    tour_02_log_and_durability "docs/tour/02-log-and-durability.md"
    tour_03_consensus_turn "docs/tour/03-consensus-turn.md"
    tour_04_index_and_views "docs/tour/04-index-and-views.md"
    tour_05_watch "docs/tour/05-watch.md"
    tour_06_leases "docs/tour/06-leases.md"
    tour_07_server "docs/tour/07-server.md"
}

#[test]
fn every_command_on_the_other_pages_has_the_output_shown() {
    let Some(binaries) = binaries::find() else { return };
    for page in pages() {
        if !PAGES_WITH_A_TEST.iter().any(|path| page == checkout().join(path)) {
            run_page(binaries, &page);
        }
    }
}

#[test]
fn a_wrong_command_or_output_is_found() {
    let Some(binaries) = binaries::find() else { return };
    let good = "```console\n$ etcdctl put a 1\nOK\n$ etcdctl get a --print-value-only\n1\n```";
    assert_eq!(try_page(binaries, good), Ok(2));
    for (page, line) in [
        ("```sh\netcdctl frobnicate\n```", 1),
        ("```console\n$ etcdctl put a 1\nFine\n```", 2),
        ("```console\n$ etcdctl put a 1\nOK\n$ etcdctl get a\na\n2\n```", 4),
        ("```sh\nfalse\ntrue\n```", 1),
        ("```sh\nmake coffee\n```", 1),
        ("```sh\ncargo test -p teapot\n```", 1),
        ("```sh\ncargo xtask coffee\n```", 1),
        ("```sh\ndocker build -f deploy/Coffeefile .\n```", 1),
        ("```console\n$ etcdctl watch nothing --rev=9\n```\n```sh\nfalse\n```", 4),
    ] {
        let why = try_page(binaries, page).expect_err(page);
        assert!(why.starts_with(&format!("line {line}: ")), "{why}");
    }
}

/// The Markdown files of the root and of `docs`.
fn pages() -> Vec<PathBuf> {
    let mut pages: Vec<PathBuf> = Vec::new();
    let mut folders = vec![checkout().join("docs")];
    pages.extend(
        ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md"].map(|page| checkout().join(page)),
    );
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).expect("a folder of pages") {
            let path = entry.expect("a page").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            }
        }
    }
    pages.sort();
    pages
}

/// Returns the number of commands, and fails the test at the first error.
fn run_page(binaries: &Binaries, page: &Path) -> usize {
    let text = std::fs::read_to_string(page).expect("a page");
    try_page(binaries, &text).unwrap_or_else(|why| panic!("{}: {why}", page.display()))
}

/// Runs the commands of a page and returns their number, or the first error.
fn try_page(binaries: &Binaries, page: &str) -> Result<usize, String> {
    let commands = commands_with_practice_functions(page)?;
    if commands.is_empty() {
        return Ok(0);
    }
    let member = Server::start(&binaries.subject, &[]).map_err(|error| format!("{error:#}"))?;
    let endpoint = member.address.to_string();
    let folder = member.folder().join("page");
    let replacements = write_replacements(binaries, &folder);
    let mut script = script(&commands).replace(ADDRESS_ON_PAGES, &endpoint);
    for (port, free) in
        OTHER_PORTS_ON_PAGES.iter().zip(free_ports::<{ OTHER_PORTS_ON_PAGES.len() }>())
    {
        script = script.replace(&format!("127.0.0.1:{port}"), &format!("127.0.0.1:{free}"));
    }
    let path = std::env::var("PATH").unwrap_or_default();
    let mut shell = process::Command::new("bash");
    shell
        .arg("-s")
        .current_dir(&folder)
        .env("PATH", format!("{}:{}:{path}", replacements.display(), binaries.folder.display()))
        .env("CHECKOUT", checkout())
        .env("ETCDCTL_ENDPOINTS", &endpoint);
    // A page may start a dozen servers, one after the other.
    let finished = run_within(&mut shell, script.as_bytes(), 3 * PATIENCE);
    let finished = finished.map_err(|error| format!("bash: {error}"))?;
    let output = String::from_utf8_lossy(&finished.stdout);
    let output = output.replace(&endpoint, ADDRESS_ON_PAGES);
    for (index, command) in commands.iter().enumerate() {
        check(index, command, &output)
            .map_err(|why| format!("line {}: {}: {why}", command.line, command.text.trim()))?;
    }
    Ok(commands.len())
}

/// The commands of a page, after the shell functions of the practice cluster if the page links to them.
fn commands_with_practice_functions(page: &str) -> Result<Vec<Command>, String> {
    if !page.contains("README.md#practice-cluster)") {
        return commands(page);
    }
    let functions = std::fs::read_to_string(checkout().join("docs/operations/README.md"));
    Ok([commands(&functions.expect("a page"))?, commands(page)?].concat())
}

/// A script with all commands, which prints markers before and after each of them.
fn script(commands: &[Command]) -> String {
    let mut script = PRELUDE.to_owned();
    for (index, Command { text, shows, .. }) in commands.iter().enumerate() {
        let lines = shows.as_ref().map_or(0, Vec::len);
        // A watch with an error ends by itself.
        let is_watch = ["etcdctl", "metastorectl"]
            .iter()
            .any(|name| text.trim_start_matches("bin/").starts_with(&format!("{name} watch")));
        let is_endless = is_watch && !is_error_shown(shows);
        let ends = if is_endless { format!("show {lines} ") } else { String::new() };
        // The first failed command of a block ends the script.
        let strictly = if shows.is_none() { "set -e" } else { "set +e" };
        // The standard input of the shell is the script, which commands must not read.
        write!(script, "echo '@@@ begin {index}'\n{strictly}\n{{\n{ends}{text}\n}} </dev/null\n")
            .expect("a string");
        writeln!(script, "echo \"@@@ end {index} $?\"").expect("a string");
    }
    script
}

/// `show 3 etcdctl watch key` ends the command after its third line. What runs in the background ends with the page.
const PRELUDE: &str = r#"
exec 2>&1
trap 'kill $(jobs -p) 2>/dev/null' EXIT
show() {
    local lines=$1 status
    shift
    exec {pipe}< <(exec "$@")
    local child=$!
    timeout 20 head -n "$lines" <&"$pipe"
    status=$?
    kill "$child"
    return $status
}
"#;

fn check(index: usize, command: &Command, output: &str) -> Result<(), String> {
    let begin = format!("@@@ begin {index}\n");
    let end = format!("@@@ end {index} ");
    let (_, rest) = output.split_once(&begin).ok_or("did not run")?;
    let (shown, rest) = rest.split_once(&end).ok_or(format!("did not end: {rest}"))?;
    let status = rest.lines().next().unwrap_or_default();
    let lines: Vec<String> = shown.lines().map(str::to_owned).collect();
    if (status == "0") == is_error_shown(&command.shows) {
        return Err(format!("status {status}\n{shown}"));
    }
    match &command.shows {
        Some(expected) if !is_shown(expected, &lines) => Err(format!("the output is\n{shown}")),
        _ => Ok(()),
    }
}

/// Whether the page shows an error.
fn is_error_shown(shows: &Option<Vec<String>>) -> bool {
    shows.iter().flatten().any(|line| line.starts_with("Error:"))
}

/// Creates the replacements of commands, and returns the folder for `PATH`.
fn write_replacements(binaries: &Binaries, folder: &Path) -> PathBuf {
    let replacements = folder.join("replacements");
    std::fs::create_dir_all(&replacements).expect("make a folder");
    std::fs::create_dir_all(folder.join("bin")).expect("make a folder");
    let links = ["bin/metastore", "bin/metastorectl", "replacements/metastorectl"];
    for link in links.map(|link| folder.join(link)) {
        symlink(&binaries.subject, link).expect("link the subject");
    }
    for (name, text) in
        [("make", MAKE), ("cargo", CARGO), ("docker", FILES), ("kubectl", FILES), ("helm", HELM)]
    {
        let path = replacements.join(name);
        std::fs::write(&path, text).expect("write a replacement");
        let executable = std::fs::Permissions::from_mode(0o755);
        std::fs::set_permissions(&path, executable).expect("make it executable");
    }
    replacements
}

/// Checks that the target exists.
const MAKE: &str = r#"#!/bin/sh
PATH=${PATH#*:}
exec make --no-print-directory -n -C "$CHECKOUT" "$@" >/dev/null
"#;

/// Checks that the crate or the task exists.
const CARGO: &str = r#"#!/bin/sh
previous=
for word in "$@"; do
    case $previous in
        -p) test "$word" = xtask || test -d "$CHECKOUT/crates/$word" || exit 101 ;;
        xtask) grep -q "\"$word\" =>" "$CHECKOUT/xtask/src/main.rs" || exit 101 ;;
    esac
    previous=$word
done
"#;

/// Checks that the file after `-f` exists.
const FILES: &str = r#"#!/bin/sh
previous=
for word in "$@"; do
    test "$previous" != -f || test -f "$CHECKOUT/$word" || exit 1
    previous=$word
done
"#;

/// Needs no cluster. Without Helm, the test of the chart says that it is missing.
const HELM: &str = r#"#!/bin/sh
PATH=${PATH#*:}
command -v helm >/dev/null || exit 0
cd "$CHECKOUT" && exec helm "$@" --dry-run=client >/dev/null
"#;
