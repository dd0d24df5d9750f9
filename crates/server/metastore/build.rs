//! Records the commit for `--version`. Only this crate has it, so that a new commit compiles nothing else again.
//!
//! A build outside a Git checkout takes it from the variable `METASTORE_GIT_SHA`.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=METASTORE_GIT_SHA");
    let given = std::env::var("METASTORE_GIT_SHA").ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(commit).unwrap_or_else(|| "not recorded".to_owned());
    println!("cargo::rustc-env=METASTORE_COMMIT={commit}");
}

fn commit() -> Option<String> {
    // Unpacked sources may be inside the checkout of another project.
    if !Path::new("../../../.git").exists() {
        return None;
    }
    // A commit changes the log of `HEAD`, and its branch unless that is packed.
    for name in ["HEAD", "logs/HEAD", &git(&["rev-parse", "--symbolic-full-name", "HEAD"])?] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // With a missing file, cargo would run this for every build.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=12", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok().filter(|_| output.status.success())?;
    Some(text.trim().to_owned())
}
