//! Runs other commands of this program, and of the system.

use std::ffi::OsStr;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};

/// This program, without the variables that would name another member or cluster.
pub(crate) fn metastore(words: impl IntoIterator<Item: AsRef<OsStr>>) -> Result<Command> {
    // Another user may lack the right to follow the path of the program.
    let running = Some(PathBuf::from("/proc/self/exe")).filter(|path| path.exists());
    let mut command = Command::new(running.map_or_else(std::env::current_exe, Ok)?);
    command.arg0("metastore").args(words);

    for (name, _) in std::env::vars_os() {
        if ["ETCD", "METASTORE"].iter().any(|it| name.as_encoded_bytes().starts_with(it.as_bytes()))
        {
            command.env_remove(name);
        }
    }
    Ok(command)
}

/// Returns its output. If it fails, the error is what it has said.
pub(crate) fn run(command: &mut Command, input: &str) -> Result<String> {
    let program = command.get_program().display().to_string();
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("run {program}"))?;

    // A program that ends without reading says why.
    let _ = child.stdin.take().expect("it is piped").write_all(input.as_bytes());
    let output = child.wait_with_output()?;

    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        let lines = said.lines().map(|it| it.trim_start_matches("Error: "));
        let lines: Vec<_> = lines.map(|it| it.trim_start_matches("metastore: ").trim()).collect();
        bail!("{}", lines.join(" "));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
