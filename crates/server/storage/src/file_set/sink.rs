//! Writes the files of another member into a directory.
//!
//! ```text
//!   append ─▶ 000012.sst.part ── another thread: read back, compare the CRC, sync ─▶ 000012.sst
//! ```
//!
//! The next file arrives meanwhile. A file is synced only at its end: the log of a member that
//! waits for a snapshot takes no entries.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use super::{CRC_BYTES, FileHead, HEAD_BYTES, PART_BYTES, end};
use crate::files::{FileError, create_dir, create_truncated, sync_dir};

/// Takes the bytes of a [`FileSource`](super::FileSource). After an error the caller removes the directory.
pub(crate) struct FileSink {
    path: PathBuf,
    /// What has arrived of a head or a CRC.
    field: Vec<u8>,
    open: Option<ArrivingFile>,
    /// Finishes the file before the open one.
    finisher: Option<JoinHandle<Result<(), FileError>>>,
    has_ended: bool,
}

struct ArrivingFile {
    head: FileHead,
    path: PathBuf,
    file: BufWriter<File>,
    left_bytes: u64,
}

impl FileSink {
    pub(crate) fn create(path: PathBuf) -> Result<FileSink, FileError> {
        create_dir(&path)?;
        Ok(FileSink { path, field: Vec::new(), open: None, finisher: None, has_ended: false })
    }

    pub(crate) fn append(&mut self, mut bytes: &[u8]) -> Result<(), FileError> {
        while !bytes.is_empty() {
            if self.has_ended {
                return Err(invalid(&self.path, "bytes follow the end"));
            }
            let taken = match &mut self.open {
                Some(open) if open.left_bytes > 0 => open.write(bytes)?,
                _ => self.fill_field(bytes)?,
            };
            bytes = &bytes[taken..];
        }
        Ok(())
    }

    /// Checks that all files have arrived, and makes them durable.
    pub(crate) fn finish(mut self) -> Result<(), FileError> {
        self.wait_for_finisher()?;
        if !self.has_ended {
            return Err(invalid(&self.path, "the end is missing"));
        }
        sync_dir(&self.path)
    }

    /// Returns how many of the bytes belong to the field.
    fn fill_field(&mut self, bytes: &[u8]) -> Result<usize, FileError> {
        let field_bytes = if self.open.is_some() { CRC_BYTES } else { HEAD_BYTES };
        let taken = bytes.len().min(field_bytes - self.field.len());
        self.field.extend_from_slice(&bytes[..taken]);
        if self.field.len() < field_bytes {
            return Ok(taken);
        }
        let field = std::mem::take(&mut self.field);
        if let Some(file) = self.open.take() {
            self.wait_for_finisher()?;
            let thread = thread_group::spawn("snapshot-sync", move || file.finish(&field));
            self.finisher = Some(thread.map_err(FileError::new("start a thread for", &self.path))?);
        } else if field == end() {
            self.has_ended = true;
        } else {
            self.open = Some(ArrivingFile::create(&self.path, &field)?);
        }
        Ok(taken)
    }

    fn wait_for_finisher(&mut self) -> Result<(), FileError> {
        let Some(finisher) = self.finisher.take() else { return Ok(()) };
        finisher.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

impl Drop for FileSink {
    fn drop(&mut self) {
        if let Some(finisher) = self.finisher.take() {
            // It must not rename a file of the next transfer. Its result no longer matters.
            let _ = finisher.join();
        }
    }
}

impl ArrivingFile {
    fn create(folder: &Path, head: &[u8]) -> Result<ArrivingFile, FileError> {
        let head = FileHead::decode(head);
        let head = head.ok_or_else(|| invalid(folder, "a file has no name of RocksDB"))?;
        let path = folder.join(format!("{}.part", head.name));
        // In this order, because the finisher may be renaming it.
        if path.exists() || folder.join(&head.name).exists() {
            return Err(invalid(&path, "the file is sent twice"));
        }
        let file = BufWriter::with_capacity(PART_BYTES, create_truncated(&path)?);
        Ok(ArrivingFile { left_bytes: head.size_bytes, head, path, file })
    }

    /// Returns how many of the bytes belong to this file.
    fn write(&mut self, bytes: &[u8]) -> Result<usize, FileError> {
        let taken = usize::try_from(self.left_bytes).unwrap_or(usize::MAX).min(bytes.len());
        self.file.write_all(&bytes[..taken]).map_err(FileError::new("write", &self.path))?;
        self.left_bytes -= taken as u64;
        Ok(taken)
    }

    fn finish(mut self, crc: &[u8]) -> Result<(), FileError> {
        self.file.flush().map_err(FileError::new("write", &self.path))?;
        if self.read_crc().map_err(FileError::new("read", &self.path))?.to_be_bytes() != crc {
            return Err(invalid(&self.path, "the checksum is not that of the sender"));
        }
        self.file.get_ref().sync_all().map_err(FileError::new("sync", &self.path))?;
        let finished = self.path.with_file_name(&self.head.name);
        fs::rename(&self.path, &finished).map_err(FileError::new("rename to", &finished))
    }

    fn read_crc(&self) -> io::Result<u32> {
        let (mut file, mut part) = (File::open(&self.path)?, vec![0; PART_BYTES]);
        let mut crc = crc32c::crc32c(&self.head.encode());
        loop {
            match file.read(&mut part)? {
                0 => return Ok(crc),
                count => crc = crc32c::crc32c_append(crc, &part[..count]),
            }
        }
    }
}

fn invalid(path: &Path, finding: &str) -> FileError {
    FileError::new("receive", path)(io::Error::new(io::ErrorKind::InvalidData, finding))
}
