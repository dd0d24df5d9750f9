//! A file that is renamed when it is large or old, and whose renamed files are deleted when they are old or many.
//!
//! ```text
//! audit.log                                  is written
//! audit.log.2026-12-18T10-45-39.094012       was renamed at this time
//! audit.log.2026-12-17T02-11-07.512966.gz    the same, compressed
//! ```
//!
//! The crate `file-rotate` does not fit. It hides its file, which the audit log must sync and truncate; it rotates by size or by
//! time, but not by both; and it compresses while the writer waits.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::SystemTime;

use arc_swap::ArcSwap;
use config::Rotation;
use flate2::Compression;
use flate2::write::GzEncoder;
use time::OffsetDateTime;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;

use crate::low_priority;

/// Sorts by time, and is a file name on every system.
pub(super) const FILE_TIME: &[BorrowedFormatItem<'_>] =
    format_description!("[year]-[month]-[day]T[hour]-[minute]-[second].[subsecond digits:6]");
/// The endings of a compressed file, and of one that is not complete.
const COMPRESSED: [&str; 2] = ["gz", "part"];

pub struct RotatingFile {
    path: PathBuf,
    rotation: Rotation,
    file: Arc<ArcSwap<File>>,
    bytes: u64,
    created: SystemTime,
    compression: Option<JoinHandle<()>>,
}

impl RotatingFile {
    /// Opens a file, and creates it with its folder if there is none. Others may not read it.
    ///
    /// # Errors
    /// The file cannot be opened.
    pub fn open(path: &Path, rotation: Rotation) -> io::Result<RotatingFile> {
        if let Some(folder) = path.parent().filter(|folder| !folder.as_os_str().is_empty()) {
            fs::create_dir_all(folder)?;
        }
        let file = append_to(path)?;
        let metadata = file.metadata()?;
        // Not every file system knows when a file was created.
        let (bytes, created) =
            (metadata.len(), metadata.created().or_else(|_| metadata.modified())?);
        let file = Arc::new(ArcSwap::from_pointee(file));
        Ok(RotatingFile {
            path: path.to_owned(),
            rotation,
            file,
            bytes,
            created,
            compression: None,
        })
    }

    /// The file that is written now, for lines that skip the queue.
    pub fn current(&self) -> Arc<ArcSwap<File>> {
        Arc::clone(&self.file)
    }

    /// Writes whole lines and waits until they are on the disk. After an error, none of them is in the file.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        if self.needs_new_file(lines) {
            self.rotate()?;
        }
        let file = self.file.load_full();
        let written = (&*file).write_all(lines).and_then(|()| file.sync_data());
        if let Err(error) = written {
            // If this fails as well, `metastore audit verify` finds the incomplete line.
            let _ = file.set_len(self.bytes);
            return Err(error);
        }
        self.bytes += lines.len() as u64;
        Ok(())
    }

    fn needs_new_file(&self, lines: &[u8]) -> bool {
        let is_large = self.bytes + lines.len() as u64 > self.rotation.file_bytes_max;
        let is_older = |age_max| self.created.elapsed().is_ok_and(|age| age >= age_max);
        self.bytes > 0 && (is_large || self.rotation.file_age_max.is_some_and(is_older))
    }

    fn rotate(&mut self) -> io::Result<()> {
        let now = OffsetDateTime::now_utc().format(FILE_TIME).map_err(io::Error::other)?;
        match fs::rename(&self.path, renamed(&self.path, &now)) {
            // It was renamed before, and then no new file could be created.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed?,
        }
        self.file.store(Arc::new(append_to(&self.path)?));
        (self.bytes, self.created) = (0, SystemTime::now());
        self.delete_old()?;
        let is_compressing = self.compression.as_ref().is_some_and(|thread| !thread.is_finished());
        if self.rotation.is_compressed && !is_compressing {
            let path = self.path.clone();
            // What it misses is compressed after the next rotation.
            self.compression = Some(low_priority::spawn("compress-log", move || {
                if let Err(error) = compress_all(&path) {
                    tracing::warn!(%error, path = %path.display(), "failed to compress log files");
                }
            })?);
        }
        Ok(())
    }

    /// Deletes renamed files that are too old or too many.
    ///
    /// # Errors
    /// The folder cannot be read, or a file not be deleted.
    pub fn delete_old(&self) -> io::Result<()> {
        let Rotation { kept_for, files_max, .. } = self.rotation;
        if kept_for.is_none() && files_max.is_none() {
            return Ok(());
        }
        let oldest = kept_for.map(|kept_for| {
            SystemTime::now().checked_sub(kept_for).unwrap_or(SystemTime::UNIX_EPOCH)
        });
        let files = rotated(&self.path)?;
        let surplus = files.len().saturating_sub(files_max.unwrap_or(usize::MAX));
        for (index, path) in files.iter().enumerate() {
            let is_old = match oldest {
                Some(oldest) => fs::metadata(path)?.modified()? < oldest,
                None => false,
            };
            if is_old || index < surplus {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}

/// For lines that are not worth waiting for the disk.
impl Write for RotatingFile {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        if self.needs_new_file(lines) {
            // A file that cannot be renamed continues to grow: lines matter more than its size.
            let _ = self.rotate();
        }
        (&**self.file.load()).write_all(lines)?;
        self.bytes += lines.len() as u64;
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Compresses all renamed files that are not, and what an earlier attempt has left incomplete.
fn compress_all(path: &Path) -> io::Result<()> {
    for path in rotated(path)? {
        let ending = path.extension().and_then(|ending| ending.to_str()).unwrap_or_default();
        if COMPRESSED.contains(&ending) {
            continue;
        }
        let [compressed, part] = COMPRESSED.map(|ending| renamed(&path, ending));
        let mut source = File::open(&path)?;
        let _ = fs::remove_file(&part);
        let mut encoder = GzEncoder::new(append_to(&part)?, Compression::default());
        io::copy(&mut source, &mut encoder)?;
        encoder.finish()?.sync_all()?;
        fs::rename(&part, &compressed)?;
        fs::remove_file(&path)?;
    }
    Ok(())
}

/// The renamed files of this one, oldest first.
///
/// # Errors
/// The folder cannot be read.
pub fn rotated(path: &Path) -> io::Result<Vec<PathBuf>> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let prefix = renamed(path, "");
    let prefix = prefix.file_name().unwrap_or_default().as_encoded_bytes();
    let mut found = Vec::new();
    for entry in fs::read_dir(folder.unwrap_or(Path::new(".")))? {
        let entry = entry?;
        let name = entry.file_name();
        let suffix = name.as_encoded_bytes().strip_prefix(prefix);
        if suffix.is_some_and(|suffix| suffix.first().is_some_and(u8::is_ascii_digit)) {
            found.push(entry.path());
        }
    }
    found.sort();
    Ok(found)
}

fn renamed(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(suffix);
    PathBuf::from(name)
}

/// Rotation by `copytruncate` works too, as every line goes to the end of the file.
pub(super) fn append_to(path: &Path) -> io::Result<File> {
    File::options().append(true).create(true).mode(0o600).open(path)
}

#[test]
fn a_large_file_is_renamed_and_an_old_one_deleted() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("log");
    let mut rotation = Rotation {
        file_bytes_max: 10,
        file_age_max: None,
        kept_for: None,
        files_max: None,
        is_compressed: false,
    };
    let mut file = RotatingFile::open(&path, rotation).expect("a new file");
    for line in ["1234567\n", "2\n", "3\n"] {
        file.append(line.as_bytes()).expect("written");
    }
    let read = |path: &Path| fs::read_to_string(path).expect("a text");
    let old = rotated(&path).expect("a folder");
    assert_eq!(old.iter().map(|path| read(path)).collect::<Vec<_>>(), ["1234567\n2\n"]);
    assert_eq!(read(&path), "3\n");
    rotation.kept_for = Some(std::time::Duration::ZERO);
    let mut file = RotatingFile::open(&path, rotation).expect("it continues");
    file.append(b"123456789\n").expect("written");
    assert_eq!(rotated(&path).expect("a folder"), Vec::<PathBuf>::new());
}

#[test]
fn the_newest_files_are_kept_and_compressed() {
    use std::io::Read as _;

    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("log");
    let rotation = Rotation {
        file_bytes_max: 2,
        file_age_max: None,
        kept_for: None,
        files_max: Some(2),
        is_compressed: true,
    };
    let mut file = RotatingFile::open(&path, rotation).expect("a new file");
    for line in ["1\n", "2\n", "3\n", "4\n", "5\n"] {
        file.write_all(line.as_bytes()).expect("written");
        // The next file would otherwise wait for the next rotation.
        if let Some(thread) = file.compression.take() {
            thread.join().expect("no panic");
        }
    }
    assert_eq!(fs::read_to_string(&path).expect("a text"), "5\n");
    let texts = rotated(&path).expect("a folder").into_iter().map(|path| {
        assert!(path.extension().is_some_and(|ending| ending == "gz"), "{}", path.display());
        let mut text = String::new();
        let file = File::open(path).expect("a file");
        flate2::read::GzDecoder::new(file).read_to_string(&mut text).expect("compressed");
        text
    });
    assert_eq!(texts.collect::<Vec<_>>(), ["3\n", "4\n"]);
}

#[test]
fn an_old_file_is_renamed() {
    let folder = tempfile::tempdir().expect("a folder");
    let (path, hour) = (folder.path().join("log"), std::time::Duration::from_secs(3600));
    let rotation = Rotation {
        file_bytes_max: u64::MAX,
        file_age_max: Some(hour),
        kept_for: None,
        files_max: None,
        is_compressed: false,
    };
    let mut file = RotatingFile::open(&path, rotation).expect("a new file");
    file.append(b"1\n").expect("written");
    file.created -= hour;
    file.append(b"2\n").and_then(|()| file.append(b"3\n")).expect("written");
    assert_eq!(fs::read_to_string(&path).expect("a text"), "2\n3\n");
}
