//! Runs other programs. The workspace's manifest says why `tokio::process` is not used.

use std::io;
use std::process::{Command, ExitStatus};

/// Runs a program to its end, while other tasks go on.
///
/// # Errors
/// It cannot be started.
pub async fn run(command: &mut Command) -> io::Result<ExitStatus> {
    let mut child = command.spawn()?;
    tokio::task::spawn_blocking(move || child.wait()).await?
}
