//! The bytes of a backup, as they are stored.
//!
//! ```text
//! without a key   checkpoint, SHA-256
//! with a key      heading, then the same encrypted
//! ```

use std::io::{self, Write as _};

use aws_lc_rs::digest::{self, SHA256};
use bytes::Bytes;
use etcd_files::digest::DIGEST_BYTES;
use state::checkpoint::CheckpointWriter;
use state::engine::EngineError;

use super::heading::{HEADING_BYTES, Heading};
use super::name::BackupName;
use crate::encryption::{MasterKeys, NoRandomness, SealedWriter, sealed_bytes};

pub struct BackupContent {
    checkpoint: CheckpointWriter,
    /// Of what the checkpoint has given so far. `None` at the end.
    sum: Option<digest::Context>,
    /// Encrypts into memory, if there is a key.
    encrypted: Option<SealedWriter<Vec<u8>>>,
    total_bytes: u64,
}

impl BackupContent {
    /// Encrypts the checkpoint with the first of the keys, if there are any.
    ///
    /// # Errors
    /// The system gives no random numbers.
    pub fn new(
        name: &BackupName,
        checkpoint: CheckpointWriter,
        master: Option<&MasterKeys>,
    ) -> Result<BackupContent, NoRandomness> {
        let mut total_bytes = checkpoint.total_bytes() + DIGEST_BYTES as u64;
        let mut encrypted = None;
        if let Some(master) = master {
            let (heading, keys) = Heading::create(name, master)?;
            encrypted = Some(SealedWriter::new(heading, keys));
            total_bytes = HEADING_BYTES as u64 + sealed_bytes(total_bytes);
        }
        Ok(BackupContent {
            checkpoint,
            sum: Some(digest::Context::new(&SHA256)),
            encrypted,
            total_bytes,
        })
    }

    /// The length of the whole backup.
    pub fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    /// The next bytes, at most about 256 KiB; `None` at the end.
    ///
    /// # Errors
    /// The data of the member cannot be read.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, EngineError> {
        while let Some(sum) = &mut self.sum {
            let chunk = match self.checkpoint.next_chunk()? {
                Some(chunk) => {
                    sum.update(&chunk);
                    chunk
                }
                None => self
                    .sum
                    .take()
                    .map(|sum| sum.finish().as_ref().to_vec())
                    .unwrap_or_default()
                    .into(),
            };
            let chunk = self
                .encrypt(chunk)
                .map_err(|source| EngineError::Storage { operation: "encrypt a backup", source })?;
            // Encrypted parts may be longer than a chunk.
            if !chunk.is_empty() {
                return Ok(Some(chunk));
            }
        }
        Ok(None)
    }

    /// Returns the parts that are complete.
    fn encrypt(&mut self, chunk: Bytes) -> io::Result<Bytes> {
        let Some(encrypted) = &mut self.encrypted else { return Ok(chunk) };
        encrypted.write_all(&chunk)?;
        if self.sum.is_none() {
            encrypted.end()?;
        }
        Ok(std::mem::take(encrypted.file_mut()).into())
    }
}
