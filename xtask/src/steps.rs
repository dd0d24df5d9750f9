//! The commands of the tasks, and the output of their results.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::tidy::{self, tree::Tree};
use crate::{features, libraries};

/// Selects all packages, with both engines.
pub(crate) const WORKSPACE: &[&str] = &["--workspace", "--locked", "--features=rocksdb"];

/// Checks the project rules.
pub(crate) fn tidy(root: &Path) -> anyhow::Result<bool> {
    let tree = Tree::read(root).context("read the checkout")?;
    let violations = tidy::check(&tree);
    for violation in &violations {
        say(&violation.to_string())?;
    }
    say(&format!("tidy: {} files, {} violations", tree.len(), violations.len()))?;
    Ok(violations.is_empty())
}

/// Runs format, clippy, documentation, shellcheck, gofmt, go vet, ruff, eslint, tsc, cargo-deny and
/// tidy. It does not stop after an error, so that one run shows all.
pub(crate) fn lint(root: &Path) -> anyhow::Result<bool> {
    let lints: [(&[&str], &[&str], &[&str]); 4] = [
        (&["fmt", "--all", "--check"], &[], &[]),
        (&["fmt", "--manifest-path", "compat/clients/rust/Cargo.toml", "--check"], &[], &[]),
        (&["clippy", "--all-targets"], WORKSPACE, &["--", "-D", "warnings"]),
        (&["doc", "--no-deps"], WORKSPACE, &[]),
    ];
    let mut passed = true;
    for (lint, build, options) in lints {
        let mut command = cargo(root);
        command.args(lint).args(build).args(options).env("RUSTDOCFLAGS", "-D warnings");
        passed &= timed(&format!("cargo {}", lint.join(" ")), || succeeds(command))?;
    }
    passed &= timed("cargo deny", || libraries::are_allowed(root))?;
    passed &= timed("shared libraries", || features::are_shared(root))?;
    passed &= timed("shellcheck", || succeeds(Command::new(root.join("scripts/lint-shell"))))?;
    passed &= timed("gofmt and go vet", || succeeds(Command::new(root.join("scripts/lint-go"))))?;
    passed &= timed("ruff", || succeeds(Command::new(root.join("scripts/lint-python"))))?;
    let scripts = Command::new(root.join("crates/server/console/browser/lint"));
    passed &= timed("eslint and tsc", || succeeds(scripts))?;
    passed &= timed("tidy", || tidy(root))?;
    say(if passed { "lint: passed" } else { "lint: FAILED" })?;
    Ok(passed)
}

/// Runs a step and prints its time, in the format of `.ci/run`.
pub(crate) fn timed<T>(name: &str, step: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
    say(&format!("-- {name}"))?;
    let begun = Instant::now();
    let result = step()?;
    let seconds = begun.elapsed().as_secs();
    say(&format!("time {:>3}:{:02}  {name}", seconds / 60, seconds % 60))?;
    Ok(result)
}

/// Runs a command to its end.
pub(crate) fn succeeds(mut command: Command) -> anyhow::Result<bool> {
    let status = command.status();
    Ok(status.with_context(|| format!("start {}", command.get_program().display()))?.success())
}

/// Runs a command that must succeed.
pub(crate) fn run(command: &mut Command) -> anyhow::Result<()> {
    let program = command.get_program().display().to_string();
    let status = command.status().with_context(|| format!("start {program}"))?;

    ensure!(status.success(), "{program} has failed");
    Ok(())
}

/// Runs a command that must succeed, and returns what it prints.
pub(crate) fn output(mut command: Command) -> anyhow::Result<String> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("start {command:?}"))?;
    ensure!(output.status.success(), "{command:?} has failed");
    String::from_utf8(output.stdout).context("its output is no text")
}

/// Builds the server and runs a program of `dev/compat` with these arguments.
pub(crate) fn compat(
    root: &Path,
    program: &str,
    arguments: impl Iterator<Item = String>,
) -> anyhow::Result<bool> {
    let arguments: Vec<String> = arguments.collect();
    let is_rocksdb = arguments.iter().any(|argument| argument.contains("rocksdb"));
    let mut server = script(root, "scripts/with-ccache");
    server.args(["cargo", "build", "--locked", "--profile=fast", "--package=metastore"]);
    server.args(is_rocksdb.then_some("--features=rocksdb"));
    if !succeeds(server)? {
        return Ok(false);
    }
    let target = output(Command::new(root.join("scripts/target-dir")))?;
    let subject = Path::new(target.trim()).join("fast/metastore");
    let mut compared = cargo(root);
    compared.args(["run", "--quiet", "--package=compat", "--bin", program, "--locked", "--"]);
    compared.arg("--subject").arg(subject).args(arguments);
    Ok(compared.status().context("start cargo")?.success())
}

/// Updates `compat/coverage.txt`.
pub(crate) fn compat_table(root: &Path) -> anyhow::Result<bool> {
    let mut command = cargo(root);
    command.args(["test", "--quiet", "--package=compat", "--lib", "--locked", "surface"]);
    let status = command.env("UPDATE_GOLDENFILES", "1").status();
    Ok(status.context("start cargo")?.success())
}

/// Builds programs, and returns where they are.
pub(crate) fn build(mut cargo: Command) -> anyhow::Result<Vec<PathBuf>> {
    cargo.arg("--message-format=json-render-diagnostics").stdout(Stdio::piped());
    let mut build = cargo.spawn().context("start cargo")?;
    let output = build.stdout.take().context("cargo's output")?;
    let mut programs = Vec::new();
    for line in BufReader::new(output).lines() {
        let message: Value = serde_json::from_str(&line?).context("a message of cargo")?;
        programs.extend(message["executable"].as_str().map(PathBuf::from));
    }
    ensure!(build.wait()?.success(), "cargo could not build it");
    Ok(programs)
}

/// Lets cargo compile our own crates with a script of the checkout. The libraries stay those of the other builds. Call it after
/// the subcommand, because nextest does not see the arguments before its name.
pub(crate) fn compile_with(cargo: &mut Command, root: &Path, script: &str) {
    let script = root.join("scripts").join(script).display().to_string();
    cargo.args(["--config", &format!("build.rustc-workspace-wrapper={script:?}")]);
    // The variable would overrule that setting, even if it is empty.
    cargo.env_remove("RUSTC_WORKSPACE_WRAPPER");
}

/// A cargo command in the checkout, with the environment of the user.
pub(crate) fn cargo(root: &Path) -> Command {
    in_checkout(root, Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())))
}

/// A script of the checkout, with the environment of the user.
pub(crate) fn script(root: &Path, path: &str) -> Command {
    in_checkout(root, Command::new(root.join(path)))
}

fn in_checkout(root: &Path, mut command: Command) -> Command {
    command.current_dir(root);
    // Cargo describes the package xtask in these variables. Some libraries are built again when one changes.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"]
            .iter()
            .any(|start| name.as_encoded_bytes().starts_with(start.as_bytes()))
        {
            command.env_remove(name);
        }
    }
    command
}

/// Prints a line.
pub(crate) fn say(line: &str) -> anyhow::Result<()> {
    // The harness does not capture it, and a reader of the log would take the planted failures for real ones.
    if cfg!(test) {
        return Ok(());
    }
    writeln!(std::io::stdout(), "{line}").context("write to standard output")
}

/// `rustc-optimize` recognizes the dev profile by its directory, which a new cargo may rename.
#[test]
fn the_dev_profile_optimizes_the_libraries_of_the_server() {
    let workspace = tempfile::tempdir().expect("make a directory");
    let library = r#"const _: () = assert!(!cfg!(debug_assertions), "not optimized");"#;
    let files = [
        ("Cargo.toml", "[workspace]\nresolver = '3'\nmembers = ['crates/state']"),
        ("crates/state/Cargo.toml", "[package]\nname = 'state'\nedition = '2024'"),
        ("crates/state/src/lib.rs", library),
    ];

    std::fs::create_dir_all(workspace.path().join("crates/state/src")).expect("make a directory");
    for (path, text) in files {
        std::fs::write(workspace.path().join(path), text).expect("write a file");
    }

    let mut build = cargo(workspace.path());
    build.args(["build", "--offline", "--target-dir=target"]);
    compile_with(&mut build, &crate::root(), "rustc-optimize");
    let built = build.output().expect("start cargo");

    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
}
