//! Writes a file as an LZ4 frame, encrypts it if there is a key, and syncs it now and then.

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;

use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

use super::SnapshotFiles;
use crate::encryption::SealedWriter;
use crate::files::{DurableFile, FileError, SyncingWriter};

/// Bytes that are compressed together. Two blocks are in memory.
const BLOCK_SIZE: BlockSize = BlockSize::Max256KB;

pub(super) struct CompressedFile {
    path: PathBuf,
    encoder: FrameEncoder<SyncingWriter<Box<dyn DurableFile>>>,
}

impl CompressedFile {
    /// Creates the file, or truncates an existing one.
    pub(super) fn create(files: &SnapshotFiles, name: &str) -> Result<CompressedFile, FileError> {
        let path = files.path.join(name);
        let file = files.folder.create(name).map_err(FileError::new("create", &path))?;
        let file: Box<dyn DurableFile> = match &files.keys {
            Some(keys) => Box::new(SealedWriter::new(file, Arc::clone(keys))),
            None => file,
        };
        let writer = SyncingWriter::new(file, files.sync_bytes);
        let frame = FrameInfo::new().block_size(BLOCK_SIZE).block_mode(BlockMode::Linked);
        Ok(CompressedFile { path, encoder: FrameEncoder::with_frame_info(frame, writer) })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), FileError> {
        self.encoder.write_all(bytes).map_err(FileError::new("write", &self.path))
    }

    /// Makes the file durable and returns its size.
    pub(super) fn finish(self) -> Result<u64, FileError> {
        let CompressedFile { path, encoder } = self;
        let ended = encoder.finish().map_err(io::Error::from);
        let writer = ended.map_err(FileError::new("write", &path))?;
        let bytes = writer.written_bytes();
        writer.finish().map_err(FileError::new("sync", &path))?;
        Ok(bytes)
    }
}
