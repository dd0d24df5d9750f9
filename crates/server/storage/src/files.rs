//! File operations that survive a power cut.
//!
//! A file gets its name only after its contents are durable:
//!
//! ```text
//!   write name.tmp ── sync it ── rename to name ── sync the folder
//! ```
//!
//! Without the first sync, a power cut may leave an empty file under the final name. Without the
//! last one, it may restore the old file after the caller was told that the new one is there.
//!
//! Nothing is retried. Linux may drop the dirty pages after a failed sync, and then the next sync
//! succeeds although the data is lost.

use std::error::Error;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read as _, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, AtFlags, CWD, FallocateFlags, accessat};
use rustix::io::Errno;

/// An operation on a file or a folder failed.
#[derive(Debug, thiserror::Error)]
#[error("{action} {}", path.display())]
pub struct FileError {
    /// A verb: "sync", "create folder".
    pub action: &'static str,
    pub path: PathBuf,
    pub source: io::Error,
}

impl FileError {
    pub fn is_lack_of_room(&self) -> bool {
        is_full(&self.source)
    }

    /// For `map_err`.
    pub(crate) fn new(
        action: &'static str,
        path: &Path,
    ) -> impl FnOnce(io::Error) -> FileError + use<> {
        let path = path.to_path_buf();
        move |source| FileError { action, path, source }
    }
}

/// Whether the disk is full, or the quota of this user is used up.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Whether a read has failed with `EIO`, which is damage: a bad sector fails like that, and so does
/// a wrong checksum on btrfs and ZFS.
pub fn is_unreadable(error: &(dyn Error + 'static)) -> bool {
    let chain = std::iter::successors(Some(error), |&error| error.source());
    let mut errors = chain.filter_map(|error| error.downcast_ref::<io::Error>());
    errors.any(|error| Errno::from_io_error(error) == Some(Errno::IO))
}

/// The bytes of a file before the first that cannot be read.
pub(crate) fn read_until_error(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = File::open(path).and_then(|mut file| file.read_to_end(&mut bytes));
    bytes
}

/// Replaces a file. A crash leaves the old contents or the new ones, never a mixture.
/// After an error it has its old contents.
pub(crate) fn write_atomically(path: &Path, bytes: &[u8]) -> Result<(), FileError> {
    let temporary = temporary_name(path);
    let mut file = create_truncated(&temporary)?;
    file.write_all(bytes).map_err(FileError::new("write", &temporary))?;
    sync(&file, File::sync_all).map_err(FileError::new("sync", &temporary))?;
    drop(file);
    rename_durably(&temporary, path)
}

/// The name of a file while it is being written.
pub(crate) fn temporary_name(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    PathBuf::from(name)
}

/// Creates a file that only this user can read, or truncates an existing one.
pub(crate) fn create_truncated(path: &Path) -> Result<File, FileError> {
    OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
        .map_err(FileError::new("create", path))
}

/// Renames a file within its folder, durably.
fn rename_durably(from: &Path, to: &Path) -> Result<(), FileError> {
    fs::rename(from, to).map_err(FileError::new("rename to", to))?;
    sync_dir(folder_of(to))
}

/// Removes a file, or a folder with all that is in it, if it exists.
pub(crate) fn remove_durably(path: &Path) -> Result<(), FileError> {
    let removed = match path.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        _ => fs::remove_file(path),
    };
    removed.map_err(FileError::new("remove", path))?;
    sync_dir(folder_of(path))
}

/// Checks that this process may read and change a file or a folder, if that exists.
pub(crate) fn check_writable(path: &Path) -> Result<(), FileError> {
    match accessat(CWD, path, Access::READ_OK | Access::WRITE_OK, AtFlags::EACCESS) {
        Err(error @ (Errno::ACCESS | Errno::ROFS)) => {
            Err(FileError::new("write to", path)(error.into()))
        }
        // Some container runtimes reject the system call itself.
        _ => Ok(()),
    }
}

/// The names in a folder, sorted.
pub(crate) fn names_in(path: &Path) -> Result<Vec<String>, FileError> {
    let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into());
    let names = fs::read_dir(path).and_then(|entries| entries.map(name).collect());
    let mut names: Vec<String> = names.map_err(FileError::new("list", path))?;
    names.sort_unstable();
    Ok(names)
}

/// Makes all earlier creations, renames and removals in a folder durable.
pub(crate) fn sync_dir(path: &Path) -> Result<(), FileError> {
    File::open(path)
        .and_then(|folder| sync(&folder, File::sync_all))
        .map_err(FileError::new("sync folder", path))
}

/// Creates a folder and its missing parents, durably and for this user alone.
///
/// The lowest parent that exists is synced as well: the process that created it may have been
/// killed before it synced the folder above.
pub(crate) fn create_dir(path: &Path) -> Result<(), FileError> {
    let mut missing = Vec::new();
    for folder in path.ancestors().take_while(|folder| !folder.as_os_str().is_empty()) {
        if folder.exists() {
            sync_existing(folder)?;
            break;
        }
        missing.push(folder);
    }
    for folder in missing.into_iter().rev() {
        match DirBuilder::new().mode(0o700).create(folder) {
            Ok(()) => sync_dir(folder_of(folder))?,
            // Another process has just created it. The lock of the data directory decides who may
            // use it.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(FileError::new("create folder", folder)(error)),
        }
    }
    Ok(())
}

/// Makes the name of an existing folder durable.
fn sync_existing(folder: &Path) -> Result<(), FileError> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
    match sync_dir(folder_of(folder)) {
        // A process that may not read the parent has not created a folder in it. Neither has
        // anybody on a read-only file system, and some of those do not support sync.
        Err(error)
            if matches!(
                error.source.kind(),
                PermissionDenied | ReadOnlyFilesystem | InvalidInput
            ) =>
        {
            Ok(())
        }
        synced => synced,
    }
}

/// The parent of a path; `.` for a name without a parent.
fn folder_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// Allocates the blocks of a file, so that later writes need no free space. Returns `false` if the
/// file system does not support that; then only writing the whole file allocates its blocks.
pub(crate) fn preallocate(file: &File, bytes: u64) -> io::Result<bool> {
    loop {
        match rustix::fs::fallocate(file, FallocateFlags::empty(), 0, bytes) {
            Err(Errno::INTR) => {}
            Err(Errno::OPNOTSUPP) => return Ok(false),
            result => return Ok(result.map(|()| true)?),
        }
    }
}

/// A file that is written from front to back.
pub(crate) trait DurableFile: Write + Send {
    /// Makes the bytes written so far durable.
    fn sync_data(&mut self) -> io::Result<()>;
    /// Makes the bytes and the size durable.
    fn sync_all(&mut self) -> io::Result<()>;
}

impl DurableFile for File {
    fn sync_data(&mut self) -> io::Result<()> {
        sync(self, File::sync_data)
    }

    fn sync_all(&mut self) -> io::Result<()> {
        sync(self, File::sync_all)
    }
}

/// Nobody reads the files of a temporary member after a crash.
fn sync(file: &File, call: fn(&File) -> io::Result<()>) -> io::Result<()> {
    match thread_group::files() {
        thread_group::Files::Durable => call(file),
        thread_group::Files::Temporary => Ok(()),
    }
}

impl DurableFile for Box<dyn DurableFile> {
    fn sync_data(&mut self) -> io::Result<()> {
        (**self).sync_data()
    }

    fn sync_all(&mut self) -> io::Result<()> {
        (**self).sync_all()
    }
}

/// Writes a large file, and syncs it each time a certain number of bytes is dirty.
///
/// A single sync at the end would write hundreds of megabytes at once, and every sync of the log
/// would wait for it.
pub(crate) struct SyncingWriter<F: DurableFile> {
    file: F,
    sync_bytes: u64,
    dirty_bytes: u64,
    written_bytes: u64,
}

impl<F: DurableFile> SyncingWriter<F> {
    pub(crate) fn new(file: F, sync_bytes: u64) -> SyncingWriter<F> {
        SyncingWriter { file, sync_bytes, dirty_bytes: 0, written_bytes: 0 }
    }

    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.file.sync_all()
    }
}

impl<F: DurableFile> Write for SyncingWriter<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes_max = usize::try_from(self.sync_bytes - self.dirty_bytes).unwrap_or(usize::MAX);
        let written = self.file.write(&bytes[..bytes.len().min(bytes_max)])?;
        self.dirty_bytes += written as u64;
        self.written_bytes += written as u64;
        if self.dirty_bytes >= self.sync_bytes {
            self.file.sync_data()?;
            self.dirty_bytes = 0;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn replacing_a_file_leaves_no_temporary_file() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let path = folder.path().join("MANIFEST");
        write_atomically(&path, b"first, which is longer").expect("write");
        write_atomically(&path, b"second").expect("write again");
        assert_eq!(fs::read(&path).expect("read"), b"second");
        assert_eq!(fs::read_dir(folder.path()).expect("list").count(), 1);
    }

    #[test]
    fn an_error_names_the_operation_and_the_path_and_keeps_its_cause() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let path = folder.path().join("absent").join("file");
        let error = write_atomically(&path, b"").expect_err("the folder is absent");
        assert_eq!(error.to_string(), format!("create {}.tmp", path.display()));
        assert_eq!(error.source.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn only_the_owner_can_read_a_new_folder() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let path = folder.path().join("a/b/c");
        create_dir(&path).expect("create");
        create_dir(&path).expect("create again");
        for made in [path.as_path(), folder.path().join("a").as_path()] {
            let mode = fs::metadata(made).expect("metadata").permissions().mode();
            assert_eq!(mode & 0o777, 0o700, "{}", made.display());
        }
    }

    #[test]
    fn a_file_is_complete_for_every_sync_size() {
        let folder = tempfile::tempdir().expect("temporary folder");
        let bytes: Vec<u8> = (0..10_000_u32).flat_map(u32::to_le_bytes).collect();
        for sync_bytes in [1_u64, 999, 4096, u64::MAX] {
            let path = folder.path().join("file");
            let mut writer =
                SyncingWriter::new(create_truncated(&path).expect("create"), sync_bytes);
            let part = if sync_bytes == 1 { &bytes[..100] } else { &bytes[..] };
            for chunk in part.chunks(777) {
                writer.write_all(chunk).expect("write");
            }
            writer.finish().expect("finish");
            assert_eq!(fs::read(&path).expect("read"), part);
        }
    }

    #[test]
    fn a_full_disk_and_a_used_up_quota_are_recognized() {
        assert!(is_full(&io::Error::from(Errno::NOSPC)));
        assert!(is_full(&io::Error::from(Errno::DQUOT)));
        assert!(!is_full(&io::Error::from(Errno::IO)));
    }
}
