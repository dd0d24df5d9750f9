//! Writes files that are complete or missing after any interruption, and that others cannot read.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use anyhow::{Context as _, Result};
use tempfile::Builder;

const TEMPORARY: &str = ".setup.tmp";

/// Lets only the owner read the file.
pub(crate) fn write(path: &Path, text: &str) -> Result<()> {
    write_for(path, text, None)
}

/// Lets `group` read the file too. It leaves a file alone that has this text.
pub(crate) fn write_for(path: &Path, text: &str, group: Option<u32>) -> Result<()> {
    if fs::read(path).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(());
    }

    let replace = || -> io::Result<()> {
        // With a random name, each kill would leave another copy of a secret.
        let directory = path.parent().unwrap_or(path);
        remove(&directory.join(TEMPORARY))?;
        let mut file = Builder::new().prefix(TEMPORARY).rand_bytes(0).tempfile_in(directory)?;

        if group.is_some() {
            fchown(&file, None, group)?;
            file.as_file().set_permissions(Permissions::from_mode(0o640))?;
        }
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;

        file.persist(path)?;
        File::open(directory)?.sync_all()
    };
    replace().with_context(|| format!("write {}", path.display()))
}

pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    File::open(to.parent().unwrap_or(to))?.sync_all()
}

/// Reads a text as editors save it. `None` if there is no such file.
pub(crate) fn read(path: &Path) -> Result<Option<String>> {
    match conventions::text_file::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some).with_context(|| format!("read {}", path.display())),
    }
}

/// Removes a file or a directory, if it exists.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Creates it and its parents with this mode, whatever the umask is. Those that exist stay as they
/// are.
pub(crate) fn create_directory(path: &Path, mode: u32) -> Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    path.parent().map_or(Ok(()), |parent| create_directory(parent, 0o755))?;

    let created = DirBuilder::new().recursive(true).mode(mode).create(path);
    let created = created.and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode)));
    created.with_context(|| format!("create {}", path.display()))
}

/// Waits for other commands in this directory. They wait until the result is dropped.
pub(crate) fn lock(directory: &Path) -> Result<File> {
    let lock = || -> io::Result<File> {
        let file = File::open(directory)?;
        file.lock()?;
        Ok(file)
    };
    lock().with_context(|| format!("lock {}", directory.display()))
}

/// The names in a directory, without those that a file system or an interrupted command leaves.
pub(crate) fn contents(directory: &Path) -> Result<Vec<String>> {
    let list = || -> io::Result<Vec<String>> {
        let entries = fs::read_dir(directory)?;
        entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    };

    match list() {
        Ok(names) => {
            let is_content = |name: &String| name != "lost+found" && !name.starts_with(".setup");
            Ok(names.into_iter().filter(is_content).collect())
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error).with_context(|| format!("list {}", directory.display())),
    }
}

/// A path or a text as one word of a shell.
pub(crate) fn quoted(word: impl AsRef<Path>) -> String {
    let word = word.as_ref().to_string_lossy();
    shlex::try_quote(&word).expect("no path or argument has a zero byte").into_owned()
}

/// So many random bytes, as hexadecimal digits.
pub(crate) fn random_hex<const BYTES: usize>() -> Result<String> {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes).map_err(|error| anyhow::anyhow!("get random bytes: {error}"))?;
    Ok(hex::encode(bytes))
}
