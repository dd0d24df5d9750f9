//! The shell for the Go programs of the manual.

use std::process::Command;

use testkit::programs::{metastore, skipped};

/// A shell that finds Go and the server of this build. `None` means that the test is skipped.
pub(crate) fn shell() -> Option<Command> {
    let programs = metastore().parent().expect("it is in a directory");
    let path = std::env::var("PATH").unwrap_or_default();
    let path = format!("{}:{path}:/usr/local/go/bin:/usr/lib/go/bin", programs.display());
    if Command::new("go").arg("version").env("PATH", &path).output().is_err() {
        return skipped("Go is not installed");
    }

    let mut shell = Command::new("bash");
    shell.env("PATH", path);
    // These settings share the build cache with the other Go programs of `compat`.
    shell.env("CGO_ENABLED", "0").env("GOFLAGS", "-trimpath -vet=off");
    Some(shell)
}
