//! Reads files of a running member from the disk, and checks their checksums.
//!
//! The page cache would hide what the disk has lost, and requests need it for other pages. So reads bypass it where the file
//! system allows that. This module changes no file.

use std::fs::File;
use std::io::{self, Read};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use replication::consensus::DurableFiles;
use replication::messages::SegmentId;
use replication::wal::record;
use replication::wal::segment::{HEADER_BYTES, Segment};
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::Errno;

use crate::files::FileError;
use crate::log_disk::segment_path;

/// Bytes of one read. An append to the same file may have to wait for it.
pub(crate) const READ_BYTES: usize = 128 << 10;
/// Direct reads need a buffer that begins at a multiple of the disk's block size.
const ALIGNMENT_BYTES: usize = 4096;

/// Gets the number of bytes that were just checked. It may sleep, or end the check, which then finds nothing.
pub type Throttle<'a> = &'a mut dyn FnMut(usize) -> ControlFlow<()>;

/// A file does not have what was written to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub path: PathBuf,
    pub finding: String,
}

impl Damage {
    /// Tells an error of the file from one of the process, such as a lack of file descriptors.
    pub(crate) fn of(path: PathBuf, error: io::Error) -> Result<Damage, FileError> {
        match Errno::from_io_error(&error) {
            None | Some(Errno::IO | Errno::NOENT) => {
                Ok(Damage { path, finding: error.to_string() })
            }
            Some(_) => Err(FileError::new("read", &path)(error)),
        }
    }
}

/// Finds the newest segment that lacks a durable record. The caller must check that the log has not released it meanwhile.
///
/// # Errors
/// A file cannot be read for another reason than damage.
pub fn check_log(
    folder: &Path,
    durable: &DurableFiles,
    throttle: Throttle<'_>,
) -> Result<Option<(SegmentId, Damage)>, FileError> {
    let mut end = durable.last_record + 1;
    for segment in durable.segments.iter().rev() {
        let path = segment_path(folder, segment.id);
        match check_segment(&path, segment.id, end, throttle) {
            Ok(ControlFlow::Continue(first_number)) => end = end.min(first_number),
            Ok(ControlFlow::Break(())) => break,
            Err(error) => return Ok(Some((segment.id, Damage::of(path, error)?))),
        }
    }
    Ok(None)
}

/// Checks the records before the number `end`, and returns the number of the first one. What follows them is torn, void, or being
/// written. Checksums cover the encrypted bytes, so no key is needed.
fn check_segment(
    path: &Path,
    id: SegmentId,
    end: u64,
    throttle: Throttle<'_>,
) -> io::Result<ControlFlow<(), u64>> {
    let (mut file, mut bytes) = (UncachedFile::open(path)?, Vec::new());
    file.by_ref().take(HEADER_BYTES as u64).read_to_end(&mut bytes)?;
    let head = Segment::decode(&bytes).ok().filter(|head| head.id == id);
    let head = head.ok_or_else(|| io::Error::other("its header fails its checksum"))?;
    let (seed, mut offset) = (head.seed(), HEADER_BYTES);
    for number in head.first_number..end {
        bytes.clear();
        file.by_ref().take(4).read_to_end(&mut bytes)?;
        let length = bytes.first_chunk().map_or(0, |length| u32::from_le_bytes(*length));
        file.by_ref().take(length.saturating_sub(4).into()).read_to_end(&mut bytes)?;
        if record::decode(&bytes, seed).is_none_or(|frame| frame.number != number) {
            return Err(io::Error::other(format!(
                "the record at byte {offset} fails its checksum"
            )));
        }
        offset += bytes.len();
        if throttle(bytes.len()).is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(head.first_number))
}

/// A file that is read from front to back, and not from the page cache.
#[derive(Debug)]
pub(crate) struct UncachedFile {
    file: File,
    /// Whether the file system supports that.
    pub(crate) is_direct: bool,
    buffer: Vec<u8>,
    unread: std::ops::Range<usize>,
}

impl UncachedFile {
    pub(crate) fn open(path: &Path) -> io::Result<UncachedFile> {
        let file = File::open(path)?;
        let is_direct = fcntl_setfl(&file, OFlags::DIRECT).is_ok();
        Ok(UncachedFile {
            file,
            is_direct,
            buffer: vec![0; READ_BYTES + ALIGNMENT_BYTES],
            unread: 0..0,
        })
    }

    fn fill(&mut self) -> io::Result<()> {
        let address = self.buffer.as_ptr().addr();
        let start = address.next_multiple_of(ALIGNMENT_BYTES) - address;
        let buffer = &mut self.buffer[start..start + READ_BYTES];
        let count = match self.file.read(buffer) {
            // The blocks are larger, or the last read has ended inside one.
            Err(error) if self.is_direct && error.kind() == io::ErrorKind::InvalidInput => {
                fcntl_setfl(&self.file, OFlags::empty())?;
                self.is_direct = false;
                self.file.read(buffer)?
            }
            read => read?,
        };
        self.unread = start..start + count;
        Ok(())
    }
}

impl Read for UncachedFile {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        if self.unread.is_empty() {
            self.fill()?;
        }
        let count = (&self.buffer[self.unread.clone()]).read(bytes)?;
        self.unread.start += count;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use replication::wal::writer::Origin;
    use replication::wal::{HardState, LogRecord, Writer};
    use state::{ClusterId, MemberId};

    use super::*;

    #[test]
    fn every_durable_byte_of_the_log_is_checked_and_no_other() {
        let (cluster, member, segment) = (ClusterId(1), MemberId(2), SegmentId(1));
        let origin = Origin { cluster, member, salt: 3, segment, number: 1, older: Vec::new() };
        let mut writer = Writer::new(origin, HardState::default(), 1 << 20);
        let two_records = |writer: &mut Writer| {
            [(); 2].map(|()| writer.append(LogRecord::default(), 0).bytes).concat()
        };
        let closed = two_records(&mut writer);
        writer.note_damage(segment);
        let files = [(segment, closed), (SegmentId(2), two_records(&mut writer))];
        let segments = writer.live_through(SegmentId(2));
        let durable = DurableFiles { segments, last_record: 4, has_directory: false };

        let folder = tempfile::tempdir().expect("a directory");
        let damaged_with = |id, bytes: &[u8]| {
            std::fs::write(segment_path(folder.path(), id), bytes).expect("it is written");
            let found = check_log(folder.path(), &durable, &mut |_| ControlFlow::Continue(()));
            found.expect("it is read").map(|(segment, _)| segment)
        };
        assert_eq!(damaged_with(files[1].0, &files[1].1), Some(segment), "it is missing");
        for (id, bytes) in files {
            for at in 0..bytes.len() {
                let mut flipped = bytes.clone();
                flipped[at] ^= 0x10;
                assert_eq!(damaged_with(id, &flipped), Some(id), "byte {at}");
            }
            assert_eq!(damaged_with(id, &bytes[..bytes.len() - 1]), Some(id));
            assert_eq!(damaged_with(id, &[&bytes[..], b"a torn record"].concat()), None);
        }
    }
}
