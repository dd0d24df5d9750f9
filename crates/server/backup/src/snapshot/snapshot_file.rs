//! Writes a snapshot with its SHA-256 at the end, as `etcdctl snapshot save` does. The file gets its name when it is whole.

use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::digest;
use bytes::Bytes;
use state::engine::EngineError;

/// Returns the next bytes, and `None` at the end.
type Chunks<'a> = &'a mut dyn FnMut() -> Result<Option<Bytes>, EngineError>;

pub(crate) fn reject_existing(path: &Path) -> Result<()> {
    ensure!(!path.exists(), "{} exists already", path.display());
    Ok(())
}

pub(crate) fn write(path: &Path, next: Chunks<'_>) -> Result<()> {
    reject_existing(path)?;
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(format!(".{}.part", std::process::id()));
    let temporary = PathBuf::from(temporary);
    let context = || format!("write {}", path.display());
    // It contains all secrets of its keyspaces.
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary);
    let written = fill(file.with_context(context)?, next).and_then(|()| rename(&temporary, path));
    if written.is_err() {
        // The first error says more.
        let _ = fs::remove_file(&temporary);
    }
    written.with_context(context)
}

fn fill(mut file: File, next: Chunks<'_>) -> Result<()> {
    let mut sum = digest::Context::new(&digest::SHA256);
    while let Some(chunk) = next()? {
        sum.update(&chunk);
        file.write_all(&chunk)?;
    }
    file.write_all(sum.finish().as_ref())?;
    Ok(file.sync_all()?)
}

fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to)?;
    let directory = to.parent().filter(|parent| !parent.as_os_str().is_empty());
    Ok(File::open(directory.unwrap_or(Path::new(".")))?.sync_all()?)
}
