//! Reads the operator's encryption key, at the start and while the member runs.
//!
//! ```text
//! --encryption-key-file     ─┬▶ start: opens the data directory, or creates an encrypted one
//! --encryption-key-command  ─┘  later: a new first key replaces the one in use
//! ```
//!
//! Errors never contain what was read.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use config::{KeyCommand, KeySource};
use conventions::text_file;
use futures_util::future::BoxFuture;
use rustix::process::{Pid, Signal, kill_process};
use storage::data_dir::DataDir;
use storage::encryption::MasterKeys;
use thread_group::task;

/// Bytes of a file with encryption keys that are read: a thousand keys.
const KEY_FILE_BYTES_MAX: u64 = 64 << 10;

/// How often the file with the encryption key is read again. An operator who has replaced it waits for the result.
const KEY_FILE_INTERVAL: Duration = Duration::from_secs(2);

/// Reads the keys. `None` if none are configured.
///
/// # Errors
/// The source cannot be read, or contains something else.
pub fn read(source: Option<&KeySource>) -> Result<Option<MasterKeys>> {
    source.map(read_keys).transpose()
}

fn read_keys(source: &KeySource) -> Result<MasterKeys> {
    match source {
        KeySource::File(path) => {
            let context = || format!("read the encryption key in {}", path.display());
            let text = read_file(path).with_context(context)?;
            MasterKeys::parse(&text).with_context(context)
        }
        KeySource::Command(command) => {
            let context = "get the encryption key from --encryption-key-command";
            let text = run(command).context(context)?;
            MasterKeys::parse(&text).context(context)
        }
    }
}

fn read_file(path: &Path) -> Result<String> {
    let mut file = Vec::new();
    File::open(path)?.take(KEY_FILE_BYTES_MAX).read_to_end(&mut file)?;
    Ok(text_file::decode(&file)?.into_owned())
}

fn run(command: &KeyCommand) -> Result<String> {
    let mut shell = Command::new("/bin/sh");
    let shell = shell.args(["-c", &command.line]).stdin(Stdio::null()).stdout(Stdio::piped());
    let child = shell.spawn().context("start /bin/sh")?;
    let id = Pid::from_child(&child);
    let (sender, output) = mpsc::channel();
    // It ends with the command. After a timeout nobody receives its result.
    thread_group::spawn("key-command", move || drop(sender.send(child.wait_with_output())))?;
    let Ok(output) = output.recv_timeout(command.timeout) else {
        // It may have ended just now.
        let _ = kill_process(id, Signal::KILL);
        bail!("the command takes longer than {:?}", command.timeout);
    };
    let output = output?;
    ensure!(output.status.success(), "the command has failed: {}", output.status);
    Ok(text_file::decode(&output.stdout).context("the output is not text")?.into_owned())
}

/// Reads the keys again from time to time, and replaces the key in use when there is a new one.
pub fn watch(source: KeySource, data_dir: Arc<DataDir>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let interval = match &source {
            KeySource::File(_) => KEY_FILE_INTERVAL,
            KeySource::Command(command) => command.interval,
        };
        let source = Arc::new(source);
        let mut is_readable = true;
        loop {
            tokio::time::sleep(interval).await;
            let (source, data_dir) = (Arc::clone(&source), Arc::clone(&data_dir));
            // A command may take long.
            let rotated = task::spawn_blocking(move || rotate(&source, &data_dir)).await;
            match rotated.map_err(anyhow::Error::from).flatten() {
                Ok(is_new) => {
                    is_readable = true;
                    if is_new {
                        tracing::info!(
                            "the data directory has a new encryption key; only backups from before need the old one"
                        );
                    }
                }
                Err(error) if is_readable => {
                    is_readable = false;
                    tracing::warn!(
                        "the member keeps its encryption key, but could not start again: {error:#}"
                    );
                }
                Err(_) => {}
            }
        }
    })
}

fn rotate(source: &KeySource, data_dir: &DataDir) -> Result<bool> {
    Ok(data_dir.rotate(&read_keys(source)?)?)
}
