//! The files of the log: their names, and the operations on them.
//!
//! ```text
//!   wal/0000000000000007.wal     segment 7
//!   wal/0000000000000003.spare   a spare: its blocks are allocated
//!   wal/0000000000000004.tmp     being allocated; worthless after a crash
//! ```
//!
//! [`SegmentFiles`] is a trait so that tests can simulate a disk; see [`Names`].

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek as _, SeekFrom};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use replication::messages::SegmentId;
use replication::wal::SegmentPart;
use replication::wal::segment::HEADER_BYTES;
use rustix::fs::Advice;

use crate::files::preallocate;
use crate::folder::{Folder, Names};
use crate::limits::INCREMENTAL_SYNC_BYTES;
use crate::volume::btrfs;

/// The folder of the log.
pub(crate) trait SegmentFiles: Names {
    /// All files, in any order.
    fn list(&self) -> io::Result<Vec<ListedFile>>;
    /// Creates a file of this size and allocates its blocks, durably. Returns how many bytes from
    /// the front are filled already. An error leaves no file behind.
    fn allocate(&self, name: &str, bytes: u64) -> io::Result<u64>;
    /// Writes zeros into a part of a file, durably.
    fn fill(&self, name: &str, offset: u64, bytes: u64) -> io::Result<()>;
    /// Opens a file for writing. Each call returns a new open file description: Linux reports an
    /// error of writing back once to each, so two threads that shared one could miss it.
    fn open(&self, name: &str) -> io::Result<Box<dyn SegmentFile>>;
    /// Reads what the disk holds, never what a power cut would lose.
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;
    /// Reads a file that `read` has read before, from the page cache if possible.
    fn read_again(&self, name: &str) -> io::Result<Vec<u8>> {
        self.read(name)
    }
    /// The same for a part of it.
    fn read_part(&self, name: &str, part: SegmentPart) -> io::Result<Vec<u8>> {
        Ok(part.of(&self.read_again(name)?))
    }
    /// Whether a write into this file needs free space, unlike one into a file from `allocate`. Such a file is useless as a spare.
    fn copies_on_write(&self, _name: &str) -> bool {
        false
    }
}

/// A segment that is open for writing.
pub(crate) trait SegmentFile: Send {
    /// Writes some of the bytes, and returns how many.
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize>;
    /// Makes all earlier writes to the file durable.
    fn sync(&mut self) -> io::Result<()>;
}

#[derive(Debug)]
pub(crate) struct ListedFile {
    pub(crate) name: String,
    pub(crate) bytes: u64,
}

/// What a file in the folder is, by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileName {
    Segment(SegmentId),
    Spare(u64),
    Temporary,
    /// Not a file of the log.
    Foreign,
}

impl FileName {
    pub(crate) fn parse(name: &str) -> FileName {
        let Some((stem, kind)) = name.split_once('.') else { return FileName::Foreign };
        let is_lower_hex = |b: u8| b.is_ascii_digit() || (b'a'..=b'f').contains(&b);
        if stem.len() != 16 || !stem.bytes().all(is_lower_hex) {
            return FileName::Foreign;
        }
        let Ok(number) = u64::from_str_radix(stem, 16) else { return FileName::Foreign };
        match kind {
            "wal" => FileName::Segment(SegmentId(number)),
            "spare" => FileName::Spare(number),
            "tmp" => FileName::Temporary,
            _ => FileName::Foreign,
        }
    }
}

pub(crate) fn segment_name(segment: SegmentId) -> String {
    format!("{:016x}.wal", segment.0)
}

pub(crate) fn spare_name(number: u64) -> String {
    format!("{number:016x}.spare")
}

pub(crate) fn temporary_name(number: u64) -> String {
    format!("{number:016x}.tmp")
}

impl SegmentFiles for Folder {
    fn list(&self) -> io::Result<Vec<ListedFile>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&*self.path)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            // Other files are the user's, and may be gone by now.
            let is_ours = FileName::parse(&name) != FileName::Foreign;
            let bytes = if is_ours { entry.metadata()?.len() } else { 0 };
            files.push(ListedFile { name, bytes });
        }
        Ok(files)
    }

    fn allocate(&self, name: &str, bytes: u64) -> io::Result<u64> {
        let path = self.path.join(name);
        let filled = allocate(&path, bytes, self.durable);
        if filled.is_err() {
            // Frees the blocks at once: on a full disk, other programs may need them. If the
            // removal fails, the next start removes the file.
            let _ = fs::remove_file(&path);
        }
        filled
    }

    fn fill(&self, name: &str, offset: u64, bytes: u64) -> io::Result<()> {
        if !self.durable {
            return Ok(());
        }
        let file = OpenOptions::new().write(true).open(self.path.join(name))?;
        write_zeros(&file, offset, bytes)?;
        file.sync_data()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn SegmentFile>> {
        Ok(Box::new(OpenOptions::new().write(true).open(self.path.join(name))?))
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let mut file = File::open(self.path.join(name))?;
        if self.durable {
            // A killed process leaves bytes that only the page cache has. They must be on the disk
            // before replay acknowledges them. And a page that an earlier sync failed to write
            // looks clean: dropping the cached pages shows what the disk really holds.
            file.sync_data()?;
            rustix::fs::fadvise(&file, 0, None, Advice::DontNeed)?;
        }
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn read_again(&self, name: &str) -> io::Result<Vec<u8>> {
        fs::read(self.path.join(name))
    }

    fn read_part(&self, name: &str, part: SegmentPart) -> io::Result<Vec<u8>> {
        let mut file = File::open(self.path.join(name))?;
        let file_bytes = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
        let mut bytes = Vec::with_capacity(file_bytes.min(HEADER_BYTES + part.bytes));

        (&file).take(HEADER_BYTES as u64).read_to_end(&mut bytes)?;
        file.seek(SeekFrom::Start(part.offset as u64))?;
        file.take(part.bytes as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn copies_on_write(&self, name: &str) -> bool {
        btrfs::contains(&self.path)
            && File::open(self.path.join(name)).is_ok_and(|file| btrfs::copies_on_write(&file))
    }
}

fn allocate(path: &Path, bytes: u64, durable: bool) -> io::Result<u64> {
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    btrfs::write_in_place(&file);
    let is_allocated = preallocate(&file, bytes)?;
    file.set_len(bytes)?;
    if !durable {
        return Ok(bytes);
    }
    if is_allocated {
        file.sync_all()?;
        return Ok(0);
    }
    // The file system cannot allocate blocks without writing them.
    let mut offset = 0;
    while offset < bytes {
        let step = INCREMENTAL_SYNC_BYTES.min(bytes - offset);
        write_zeros(&file, offset, step)?;
        file.sync_data()?;
        offset += step;
    }
    file.sync_all()?;
    Ok(bytes)
}

fn write_zeros(file: &File, offset: u64, bytes: u64) -> io::Result<()> {
    let zeros = vec![0; 256 << 10];
    let end = offset + bytes;
    let mut offset = offset;
    while offset < end {
        let step = usize::try_from(end - offset).map_or(zeros.len(), |left| left.min(zeros.len()));
        file.write_all_at(&zeros[..step], offset)?;
        offset += step as u64;
    }
    Ok(())
}

impl SegmentFile for File {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        FileExt::write_at(self, bytes, offset)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.sync_data()
    }
}
