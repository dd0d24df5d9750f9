//! An encrypted file that is written and read from front to back.
//!
//! ```text
//!   │ part 1: 64 KiB, its seal │ part 2: 64 KiB, its seal │ … │ last part: shorter, its seal │
//! ```
//!
//! Each part is bound to the seal of the one before, and the last one to being the last. So parts cannot be left out,
//! exchanged or taken from another file, and a file that was cut is noticed.

use std::io::{self, Read, Write};
use std::sync::Arc;

use super::{DataKeys, NotAuthentic, SEAL_BYTES};
use crate::files::DurableFile;

/// Bytes of a part without its seal.
const PART_BYTES: usize = 64 << 10;
const UNIT_BYTES: usize = PART_BYTES + SEAL_BYTES;

/// What a part is bound to.
#[derive(Clone, Copy, Debug)]
struct Place {
    /// The seal of the part before, and whether this one is the last.
    bytes: [u8; SEAL_BYTES + 1],
}

impl Place {
    const FIRST: Place = Place { bytes: [0; SEAL_BYTES + 1] };

    fn after(unit: &[u8]) -> Place {
        let mut bytes = [0; SEAL_BYTES + 1];
        bytes[..SEAL_BYTES].copy_from_slice(&unit[unit.len() - SEAL_BYTES..]);
        Place { bytes }
    }

    fn last(mut self) -> Place {
        self.bytes[SEAL_BYTES] = 1;
        self
    }
}

/// The length of a file with contents of this length.
pub(crate) fn sealed_bytes(content_bytes: u64) -> u64 {
    let parts = content_bytes / PART_BYTES as u64 + 1;
    content_bytes + parts * SEAL_BYTES as u64
}

/// The length of the contents of a whole file with this length. The file itself shows whether it is whole.
pub(crate) fn content_bytes(sealed_bytes: u64) -> u64 {
    let parts = sealed_bytes / UNIT_BYTES as u64 + 1;
    sealed_bytes.saturating_sub(parts * SEAL_BYTES as u64)
}

/// Encrypts what is written. [`SealedWriter::end`] writes the last part; for a file, `sync_all` does.
pub(crate) struct SealedWriter<W> {
    file: W,
    keys: Arc<DataKeys>,
    place: Place,
    /// Shorter than a part.
    part: Vec<u8>,
}

impl<W: Write> SealedWriter<W> {
    pub(crate) fn new(file: W, keys: Arc<DataKeys>) -> SealedWriter<W> {
        SealedWriter { file, keys, place: Place::FIRST, part: Vec::with_capacity(UNIT_BYTES) }
    }

    pub(crate) fn end(&mut self) -> io::Result<()> {
        self.write_part(self.place.last())
    }

    /// What the encrypted parts are written to.
    pub(crate) fn file_mut(&mut self) -> &mut W {
        &mut self.file
    }

    fn write_part(&mut self, place: Place) -> io::Result<()> {
        self.part.resize(self.part.len() + SEAL_BYTES, 0);
        self.keys.seal(&place.bytes, &mut self.part);
        self.file.write_all(&self.part)?;
        self.place = Place::after(&self.part);
        self.part.clear();
        Ok(())
    }
}

impl<W: Write> Write for SealedWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(PART_BYTES - self.part.len());
        self.part.extend_from_slice(&bytes[..taken]);
        if self.part.len() == PART_BYTES {
            self.write_part(self.place)?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<F: DurableFile> DurableFile for SealedWriter<F> {
    /// The part that is not complete stays in memory.
    fn sync_data(&mut self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_all(&mut self) -> io::Result<()> {
        self.end()?;
        self.file.sync_all()
    }
}

/// Decrypts the parts of a file, one after the other.
#[derive(Debug)]
struct PartOpener {
    keys: Arc<DataKeys>,
    place: Place,
}

impl PartOpener {
    fn new(keys: Arc<DataKeys>) -> PartOpener {
        PartOpener { keys, place: Place::FIRST }
    }

    /// Decrypts the next part in place. One that is shorter than the others must be the last, which may be empty.
    fn open(&mut self, unit: &mut Vec<u8>) -> Result<(), NotAuthentic> {
        let place = if unit.len() < UNIT_BYTES { self.place.last() } else { self.place };
        if unit.len() < SEAL_BYTES {
            return Err(NotAuthentic);
        }
        self.place = Place::after(unit);
        self.keys.open(&place.bytes, unit)?;
        unit.truncate(unit.len() - SEAL_BYTES);
        Ok(())
    }
}

/// Decrypts a file that arrives in pieces of any length.
pub(crate) struct SealedPieces {
    parts: PartOpener,
    /// Shorter than a part with its seal.
    unit: Vec<u8>,
}

impl SealedPieces {
    pub(crate) fn new(keys: Arc<DataKeys>) -> SealedPieces {
        SealedPieces { parts: PartOpener::new(keys), unit: Vec::with_capacity(UNIT_BYTES) }
    }

    /// Takes the next piece, and returns the contents of the parts that it completes.
    pub(crate) fn push(&mut self, mut piece: &[u8]) -> Result<Vec<u8>, NotAuthentic> {
        let mut contents = Vec::new();
        while !piece.is_empty() {
            let (taken, rest) = piece.split_at(piece.len().min(UNIT_BYTES - self.unit.len()));
            self.unit.extend_from_slice(taken);
            piece = rest;
            if self.unit.len() == UNIT_BYTES {
                self.parts.open(&mut self.unit)?;
                contents.append(&mut self.unit);
            }
        }
        Ok(contents)
    }

    /// Ends the file, and returns the contents of its last part.
    pub(crate) fn finish(mut self) -> Result<Vec<u8>, NotAuthentic> {
        self.parts.open(&mut self.unit)?;
        Ok(self.unit)
    }
}

/// Decrypts a file that a [`SealedWriter`] has written.
#[derive(Debug)]
pub(crate) struct SealedReader<F> {
    file: F,
    parts: PartOpener,
    /// The contents of the part that was read last.
    part: Vec<u8>,
    /// Bytes of `part` that were given away.
    given_bytes: usize,
    has_ended: bool,
}

impl<F: Read> SealedReader<F> {
    pub(crate) fn new(file: F, keys: Arc<DataKeys>) -> SealedReader<F> {
        let (parts, part) = (PartOpener::new(keys), Vec::new());
        SealedReader { file, parts, part, given_bytes: 0, has_ended: false }
    }

    fn read_part(&mut self) -> io::Result<()> {
        let mut unit = std::mem::take(&mut self.part);
        unit.clear();
        (&mut self.file).take(UNIT_BYTES as u64).read_to_end(&mut unit)?;
        self.has_ended = unit.len() < UNIT_BYTES;
        self.parts.open(&mut unit)?;
        (self.part, self.given_bytes) = (unit, 0);
        Ok(())
    }
}

impl<F: Read> Read for SealedReader<F> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        while self.given_bytes == self.part.len() && !self.has_ended {
            self.read_part()?;
        }
        let given = (&self.part[self.given_bytes..]).read(bytes)?;
        self.given_bytes += given;
        Ok(given)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::data_keys;
    use super::*;

    fn sealed(keys: &Arc<DataKeys>, text: &[u8]) -> Vec<u8> {
        let folder = tempfile::tempdir().expect("temporary folder");
        let path = folder.path().join("file");
        let file = crate::files::create_truncated(&path).expect("create");
        let mut writer = SealedWriter::new(file, Arc::clone(keys));
        for chunk in text.chunks(50_000) {
            writer.write_all(chunk).expect("write");
        }
        writer.sync_all().expect("sync");
        std::fs::read(&path).expect("read")
    }

    /// Reads the file in both ways.
    fn read(keys: &Arc<DataKeys>, file: &[u8]) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        let read = SealedReader::new(file, Arc::clone(keys)).read_to_end(&mut text);
        let joined = join(SealedPieces::new(Arc::clone(keys)), file);
        assert_eq!(joined.ok(), read.is_ok().then(|| text.clone()));
        read.map(|_| text)
    }

    fn join(mut pieces: SealedPieces, file: &[u8]) -> Result<Vec<u8>, NotAuthentic> {
        let mut text = Vec::new();
        for piece in file.chunks(50_000) {
            text.extend(pieces.push(piece)?);
        }
        text.extend(pieces.finish()?);
        Ok(text)
    }

    #[test]
    fn files_of_all_lengths_read_back() {
        let keys = data_keys();
        for len in [0, 1, PART_BYTES - 1, PART_BYTES, PART_BYTES + 1, 3 * PART_BYTES + 5] {
            let text: Vec<u8> = (0..=250).cycle().take(len).collect();
            let file = sealed(&keys, &text);
            assert_eq!(read(&keys, &file).expect("read"), text, "{len} bytes");
            let (text_bytes, file_bytes) = (text.len() as u64, file.len() as u64);
            assert_eq!(sealed_bytes(text_bytes), file_bytes);
            assert_eq!(content_bytes(file_bytes), text_bytes);
        }
    }

    #[test]
    fn changed_cut_and_exchanged_parts_are_noticed() {
        let keys = data_keys();
        let file = sealed(&keys, &vec![7; 3 * PART_BYTES + 5]);
        let mut changed = file.clone();
        changed[2 * UNIT_BYTES + 9] ^= 1;
        let (first, rest) = file.split_at(UNIT_BYTES);
        let (second, rest) = rest.split_at(UNIT_BYTES);
        let other = sealed(&keys, &vec![7; 3 * PART_BYTES + 5]);
        let files = [
            changed,
            file[..2 * UNIT_BYTES].to_vec(),
            file[..2 * UNIT_BYTES + 100].to_vec(),
            Vec::new(),
            [second, first, rest].concat(),
            [first, rest].concat(),
            [first, &other[UNIT_BYTES..]].concat(),
        ];
        for (at, file) in files.iter().enumerate() {
            let error = read(&keys, file).expect_err("it was changed");
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "file {at}");
        }
    }
}
