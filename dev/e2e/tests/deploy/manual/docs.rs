//! Runs every command of the README and of the pages under `docs`, and compares the output with the page.
//!
//! Each page gets a new member and a shell in an empty folder, which runs its commands in order. The test replaces
//! the address `127.0.0.1:2379` by that of the member, and other ports of `127.0.0.1` by free ones. Some commands are
//! replaced:
//!
//! | on the page | in the test |
//! |---|---|
//! | `make target` | `make -n target` checks that the target exists. CI runs `make test` and `make run` |
//! | `cargo … -p crate`, `--path crate`, `xtask task` | a check that the crate or task exists |
//! | `docker …`, `kubectl …` | a check that the file after `-f` exists |
//! | `helm install …`, `helm upgrade …` | a rendering with the same values |
//! | `metastore`, `metastorectl`, also in `bin` | the subject of this build |
//! | `etcdctl watch …`, `metastorectl watch …` | ends after the lines that the page shows |
//!
//! A block that names a machine runs on the example machines of `machines.rs` instead.

use std::fmt::Write;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process;

use compat::process::Server;
use e2e::binaries::{self, Binaries};
use testkit::PATIENCE;
use testkit::finished::run_within;
use testkit::ports::{despite_unusable_ports, free_ports};
use testkit::programs::checkout;

use crate::manual::machines::{self, Machines};
use crate::manual::markdown::{Command, commands, is_shown};

/// The address of the member on the pages.
const ADDRESS_ON_PAGES: &str = "127.0.0.1:2379";
/// Ports of members that a page starts, and of the collector of their traces.
const OTHER_PORTS_ON_PAGES: [u16; 7] = [12379, 12380, 22379, 22380, 32379, 32380, 4317];
/// The beginnings of blocks that the test must run.
const BLOCKS: [&str; 3] = ["```sh\n", "```sh on=", "```console"];
/// The page that sets up the cluster which other procedures start from.
const CLUSTER_PAGE: &str = "docs/operations/cluster.md";
const PAGES_OUTSIDE_DOCS: [&str; 5] =
    ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "dev/README.md", "dev/release.md"];

/// The pages are dealt out to several tests, which run in parallel. `PAGE=docs/api.md` selects one page.
macro_rules! parts {
    ($($name:ident)*) => {
        mod every_command_has_the_output_shown {
            const PARTS: &[&str] = &[$(stringify!($name)),*];
            $(
                #[test]
                fn $name() {
                    let index = PARTS.iter().position(|name| *name == stringify!($name));
                    super::run_part(index.expect("it is listed"), PARTS.len());
                }
            )*
        }
    };
}

parts! { part_1 part_2 part_3 part_4 part_5 part_6 part_7 part_8 }

fn run_part(index: usize, parts_count: usize) {
    let Some(binaries) = binaries::find() else { return };
    let mut pages = pages();
    if let Some(selected) = std::env::var_os("PAGE") {
        pages = vec![checkout().join(selected)];
    }
    let failures = pages.iter().skip(index).step_by(parts_count).filter_map(|page| {
        let text = std::fs::read_to_string(page).expect("a page");
        let why = match despite_unusable_ports(|| try_page(binaries, &text)) {
            Ok(0) if BLOCKS.iter().any(|block| text.contains(block)) => {
                "no commands were found".to_owned()
            }
            result => result.err()?,
        };
        Some(format!("{}: {why}", page.display()))
    });
    let failures: Vec<String> = failures.collect();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[test]
fn the_pages_of_the_root_and_of_all_directories_are_found() {
    let pages = pages();
    assert!(pages.contains(&checkout().join("README.md")), "{pages:?}");
    let is_nested = |page: &PathBuf| page.ancestors().nth(2) == Some(&checkout().join("docs"));
    assert!(pages.iter().any(is_nested), "{pages:?}");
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
        ("```sh\ncargo install --path crates/teapot\n```", 1),
        ("```sh\ncargo xtask coffee\n```", 1),
        ("```sh\ndocker build -f deploy/Coffeefile .\n```", 1),
        ("```console\n$ etcdctl watch nothing --rev=9\n```\n```sh\nfalse\n```", 4),
        ("```sh on=m1\nfalse\ntrue\n```", 1),
        ("```console on=m1\n$ echo one\ntwo\n```", 2),
        ("```sh on=m1 given=coffee\ntrue\n```", 1),
        ("```sh on=m1\nsystemctl start metastore\n```", 1),
    ] {
        let why = try_page(binaries, page).expect_err(page);
        assert!(why.starts_with(&format!("line {line}: ")), "{why}");
    }
}

#[test]
fn each_example_machine_has_its_own_files_and_variables() {
    let Some(binaries) = binaries::find() else { return };
    let page = r#"
```sh on=m1,m2
case /etc/default in "$MACHINES"/*) ;; *) exit 1 ;; esac
echo "$NAME $ADDRESS:2379" > /etc/default/example
export COLOR=blue-$NAME
```
```console on=m1
$ cat /etc/default/example; echo "$COLOR"
m1 10.0.0.1:2379
blue-m1
```"#;
    assert_eq!(try_page(binaries, page), Ok(3));
}

#[test]
fn a_block_that_could_reach_the_real_machine_or_another_one_is_rejected() {
    let Some(binaries) = binaries::find() else { return };
    for (block, reason) in [
        ("sh\necho /var/lib/metastore", "name the machine"),
        ("sh\necho 10.0.0.1:2379", "name the machine"),
        ("sh on=m1\necho 192.0.2.1", "could leave"),
        ("sh on=m1\necho https://example.com", "could leave"),
    ] {
        let why = try_page(binaries, &format!("```{block}\n```")).expect_err(block);
        assert!(why.contains(reason), "{why}");
    }
}

/// The Markdown files of `docs`, and [`PAGES_OUTSIDE_DOCS`].
fn pages() -> Vec<PathBuf> {
    let mut pages: Vec<PathBuf> = Vec::new();
    let mut folders = vec![checkout().join("docs")];
    pages.extend(PAGES_OUTSIDE_DOCS.map(|page| checkout().join(page)));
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

/// Runs the commands of a page and returns their number, or the first error.
fn try_page(binaries: &Binaries, page: &str) -> Result<usize, String> {
    let commands = commands_with_cluster(page)?;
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
    let directories = [&replacements, &machines::scripts(), &binaries.folder];
    let directories = directories.map(|directory| directory.display().to_string()).join(":");
    let mut shell = process::Command::new("bash");
    // The programs would obey the caller's variables, or warn of them.
    for (name, _) in std::env::vars_os() {
        if ["METASTORE", "ETCD"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            shell.env_remove(name);
        }
    }
    let _machines = Machines::new(&folder.join("machines"), &mut shell);
    shell
        .arg("-s")
        .current_dir(&folder)
        .env("PATH", format!("{directories}:{path}"))
        .env("CHECKOUT", checkout())
        .env("ETCDCTL_ENDPOINTS", &endpoint);
    // A page may start several clusters, one after the other.
    let finished = run_within(&mut shell, script.as_bytes(), 6 * PATIENCE);
    let finished = finished.map_err(|error| format!("bash: {error}"))?;
    let output = String::from_utf8_lossy(&finished.stdout);
    let output = output.replace(&endpoint, ADDRESS_ON_PAGES);
    for (index, command) in commands.iter().enumerate() {
        check(index, command, &output)
            .map_err(|why| format!("line {}: {}: {why}", command.line, command.text.trim()))?;
    }
    Ok(commands.len())
}

/// The commands of a page, with those of [`CLUSTER_PAGE`] in the place of the fixture `cluster`.
fn commands_with_cluster(page: &str) -> Result<Vec<Command>, String> {
    let mut all = Vec::new();
    for command in commands(page)? {
        machines::check_confined(&command)?;
        if command.text == "given cluster" {
            let page = std::fs::read_to_string(checkout().join(CLUSTER_PAGE)).expect("a page");
            all.extend(commands_with_cluster(&page)?);
        } else {
            all.push(command);
        }
    }
    Ok(all)
}

/// A script with all commands, which prints markers before and after each of them.
fn script(commands: &[Command]) -> String {
    let mut script = PRELUDE.to_owned();
    for (index, Command { text, shows, terminal, .. }) in commands.iter().enumerate() {
        let lines = shows.as_ref().map_or(0, Vec::len);
        // A watch with an error ends by itself.
        let is_watch = ["etcdctl", "metastorectl"]
            .iter()
            .any(|name| text.trim_start_matches("bin/").starts_with(&format!("{name} watch")));
        let is_endless = is_watch && !is_error_shown(shows);
        let ends = if is_endless { format!("show {lines} ") } else { String::new() };
        let text = match terminal {
            Some(terminal) => machines::typed_into(terminal, text),
            None => format!("{ends}{text}"),
        };
        // The first failed command of a block ends the script.
        let strictly = if shows.is_none() { "set -e" } else { "set +e" };
        // The standard input of the shell is the script, which commands must not read.
        write!(script, "echo '@@@ begin {index}'\n{strictly}\n{{\n{text}\n}} </dev/null\n")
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
    let links = [
        "bin/metastore",
        "bin/metastorectl",
        "replacements/metastore",
        "replacements/metastorectl",
    ];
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
        -p) test "$word" = xtask || test -d "$CHECKOUT"/crates/*/"$word" || test -d "$CHECKOUT/dev/$word" || exit 101 ;;
        --path) test -f "$CHECKOUT/$word/Cargo.toml" || exit 101 ;;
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
case $1 in install | upgrade) shift ;; *) exit 1 ;; esac
for word in "$@"; do
    shift
    test "$word" = --reuse-values || set -- "$@" "$word"
done
cd "$CHECKOUT" && exec helm template "$@" >/dev/null
"#;
