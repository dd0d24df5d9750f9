//! Runs the programs of `docs/first-program.md`, and compares their output with the page.
//!
//! The last line of a block `sh program` runs the program. The lines before it install the client.
//! They are not run: the test links to the client that `compat` has installed in the cache.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use testkit::finished::run_within;
use testkit::programs::{built, checkout};
use testkit::{Cluster, PATIENCE};

use crate::manual::go;
use crate::manual::markdown::blocks;

#[test]
fn the_go_program_prints_what_the_page_shows() {
    let Some(shell) = go::shell() else { return };
    let module = ["compat/go.mod", "compat/go.sum"].map(|path| checkout().join(path));
    run_program(shell, "go", "hello.go", &module);
}

#[test]
fn the_python_program_prints_what_the_page_shows() {
    let Some(client) = installed("python", "venv") else { return };
    run_program(Command::new("bash"), "python", "hello.py", &[client]);
}

#[test]
fn the_java_program_prints_what_the_page_shows() {
    let Some(client) = installed("java", "target") else { return };
    run_program(Command::new("bash"), "java", "Hello.java", &[client]);
}

#[test]
fn the_node_program_prints_what_the_page_shows() {
    let Some(client) = installed("node", "node_modules") else { return };
    run_program(Command::new("bash"), "js", "hello.mjs", &[client]);
}

/// The directory with the client of a language. `None` means that the test is skipped.
fn installed(language: &str, directory: &str) -> Option<PathBuf> {
    Some(built("compat/clients/build", &[language])?.with_file_name(directory))
}

/// Saves the block of this kind as `file`, and runs it against a new member.
fn run_program(mut shell: Command, kind: &str, file: &str, dependencies: &[PathBuf]) {
    let page = fs::read_to_string(checkout().join("docs/first-program.md")).expect("read the page");
    let commands = blocks(&page, "sh program").concat();
    let command = commands.lines().find(|line| line.ends_with(file)).expect("a command runs it");

    let cluster = Cluster::single(&[]);
    let port = cluster.address(0).port().to_string();
    let program = blocks(&page, kind).concat();
    assert!(program.contains("2379"), "{file} would not connect to the member of this test");

    let directory = tempfile::tempdir().expect("make a directory");
    let directory = directory.path();
    fs::write(directory.join(file), program.replace("2379", &port)).expect("write the program");
    link_all(dependencies, directory);

    // With an empty build cache, Go first compiles the client.
    shell.current_dir(directory).args(["-c", command]);
    let finished = run_within(&mut shell, b"", 10 * PATIENCE).expect("bash starts");

    let output = String::from_utf8_lossy(&finished.stdout);
    let errors = String::from_utf8_lossy(&finished.stderr);
    assert_eq!(finished.code, Some(0), "{output}{errors}");
    assert_eq!(output, blocks(&page, "text").concat(), "{errors}");
}

fn link_all(paths: &[PathBuf], directory: &Path) {
    for path in paths {
        let name = path.file_name().expect("it has a name");
        symlink(path, directory.join(name)).expect("make a link");
    }
}
