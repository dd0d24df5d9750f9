//! A copy of the member's data, with its checksum at the end.
//!
//! ```text
//! etcd's database ─┬▶ parts of 32 KiB ─▶ SHA-256 ─▶ adapter ─▶ client
//! or checkpoint    ┘   65536, 32768, 0    0          remaining_bytes
//! ```
//!
//! Tools append all parts to a file and take it for whole if its size is a multiple of 512, which that of
//! both formats is, plus the 32 bytes of the checksum. While the client takes some parts the next are read on
//! a background thread; a client that reads nothing keeps no thread.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use sha2::{Digest, Sha256};
use state::ClusterId;
use state::checkpoint::CheckpointWriter;
use state::engine::{EngineError, EngineView};
use storage::etcd::EtcdImage;

use super::EtcdError;
use super::limits::{SNAPSHOT_BLOCK_BYTES, SNAPSHOT_MESSAGE_BYTES, SNAPSHOT_STEP_BYTES};
use super::threads::{ReadThreads, Running};
use crate::config::SnapshotFormat;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotPart {
    /// The bytes: data, or in the last part its checksum.
    pub bytes: Bytes,
    /// Bytes of data after this part.
    pub remaining_bytes: u64,
}

/// A snapshot that is being read.
pub struct SnapshotReader {
    threads: ReadThreads,
    /// The parts that are being read; `None` once the last ones are.
    step: Option<Running<Result<Step, EngineError>>>,
}

/// What one step has read.
struct Step {
    parts: Vec<SnapshotPart>,
    /// Reads on; `None` at the end.
    copy: Option<Copy>,
}

impl SnapshotReader {
    pub(super) async fn open(
        view: Arc<dyn EngineView>,
        cluster: ClusterId,
        format: SnapshotFormat,
        threads: ReadThreads,
    ) -> Result<SnapshotReader, EtcdError> {
        let open = move |_| {
            Ok::<_, EngineError>(match format {
                SnapshotFormat::Etcd => Content::Etcd(Box::new(EtcdImage::new(view)?)),
                SnapshotFormat::MetaStore => {
                    Content::Checkpoint(Box::new(CheckpointWriter::new(view, cluster)?))
                }
            })
        };
        let copy = Copy::new(threads.run(open).await??);
        let step = Some(threads.start(|_| copy.step()));
        Ok(SnapshotReader { threads, step })
    }

    /// The next parts in their order; none after the checksum.
    ///
    /// # Errors
    /// The storage failed: the copy is not whole.
    pub async fn next(&mut self) -> Result<Vec<SnapshotPart>, EtcdError> {
        let Some(step) = &mut self.step else { return Ok(Vec::new()) };
        let step = step.finish().await?.map_err(|error| {
            let error: &dyn std::error::Error = &error;
            tracing::error!(error, "failed to read a snapshot for a client");
            EtcdError::SnapshotCut
        });
        self.step = None;
        let Step { parts, copy } = step?;
        self.step = copy.map(|copy| self.threads.start(|_| copy.step()));
        Ok(parts)
    }
}

/// The data in one of the formats.
enum Content {
    Etcd(Box<EtcdImage>),
    Checkpoint(Box<CheckpointWriter>),
}

impl Content {
    fn total_bytes(&self) -> u64 {
        match self {
            Content::Etcd(image) => image.total_bytes(),
            Content::Checkpoint(checkpoint) => checkpoint.total_bytes(),
        }
    }

    fn next_chunk(&mut self) -> Result<Option<Bytes>, EngineError> {
        match self {
            Content::Etcd(image) => image.next_chunk(),
            Content::Checkpoint(checkpoint) => checkpoint.next_chunk(),
        }
    }
}

/// Cuts the data into parts.
struct Copy {
    content: Content,
    cutter: Cutter,
}

impl Copy {
    fn new(content: Content) -> Copy {
        let cutter = Cutter::new(content.total_bytes());
        Copy { content, cutter }
    }

    fn step(mut self) -> Result<Step, EngineError> {
        let mut parts = Vec::with_capacity(SNAPSHOT_STEP_BYTES / SNAPSHOT_MESSAGE_BYTES + 2);
        while parts.len() * SNAPSHOT_MESSAGE_BYTES < SNAPSHOT_STEP_BYTES {
            let Some(chunk) = self.content.next_chunk()? else {
                self.cutter.finish(&mut parts)?;
                return Ok(Step { parts, copy: None });
            };
            self.cutter.cut(chunk, &mut parts);
        }
        Ok(Step { parts, copy: Some(self) })
    }
}

struct Cutter {
    /// Bytes that the content still owes.
    unread_bytes: u64,
    /// Read and in no part yet.
    buffer: BytesMut,
    digest: Sha256,
}

impl Cutter {
    fn new(total_bytes: u64) -> Cutter {
        assert!(
            total_bytes.is_multiple_of(SNAPSHOT_BLOCK_BYTES),
            "a snapshot of {total_bytes} bytes hides the checksum behind it"
        );
        Cutter { unread_bytes: total_bytes, buffer: BytesMut::new(), digest: Sha256::new() }
    }

    /// Adds the parts that a chunk completes. Only those that span two chunks are copied.
    fn cut(&mut self, mut chunk: Bytes, parts: &mut Vec<SnapshotPart>) {
        self.digest.update(&chunk);
        while !chunk.is_empty() {
            let piece = chunk.split_to(chunk.len().min(SNAPSHOT_MESSAGE_BYTES - self.buffer.len()));
            let unread_bytes = self.unread_bytes.checked_sub(piece.len() as u64);
            self.unread_bytes = unread_bytes.expect("a snapshot knows how long it is");
            if piece.len() == SNAPSHOT_MESSAGE_BYTES {
                parts.push(self.part(piece));
                continue;
            }
            self.buffer.reserve(SNAPSHOT_MESSAGE_BYTES - self.buffer.len());
            self.buffer.extend_from_slice(&piece);
            if self.buffer.len() == SNAPSHOT_MESSAGE_BYTES {
                let bytes = self.buffer.split().freeze();
                parts.push(self.part(bytes));
            }
        }
    }

    /// Adds what is left, and the checksum: only if the data is whole.
    fn finish(mut self, parts: &mut Vec<SnapshotPart>) -> Result<(), EngineError> {
        if self.unread_bytes > 0 {
            return Err(EngineError::Interrupted);
        }
        if !self.buffer.is_empty() {
            let bytes = self.buffer.split().freeze();
            parts.push(self.part(bytes));
        }
        let checksum = Bytes::copy_from_slice(&self.digest.clone().finalize());
        parts.push(self.part(checksum));
        Ok(())
    }

    fn part(&self, bytes: Bytes) -> SnapshotPart {
        SnapshotPart { bytes, remaining_bytes: self.unread_bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_is_followed_by_its_checksum() {
        let data = [(1, 70_000), (2, 3), (3, 0), (4, 653)].map(|(byte, len)| vec![byte; len]);
        let whole = data.concat();
        let total_bytes = whole.len() as u64;
        let mut cutter = Cutter::new(total_bytes);
        let mut parts = Vec::new();
        data.into_iter().for_each(|chunk| cutter.cut(chunk.into(), &mut parts));
        cutter.finish(&mut parts).expect("the data is whole");

        let (checksum, parts) = parts.split_last().expect("at least the checksum");
        let mut sent = Vec::new();
        for part in parts {
            sent.extend_from_slice(&part.bytes);
            assert!(part.bytes.len() <= 32_768, "a part of {} bytes", part.bytes.len());
            assert_eq!(part.remaining_bytes, total_bytes - sent.len() as u64);
        }
        assert_eq!(sent, whole);
        assert_eq!(checksum.remaining_bytes, 0);
        assert_eq!(checksum.bytes[..], Sha256::digest(&sent)[..]);
    }

    #[test]
    fn a_copy_that_ends_early_never_looks_whole() {
        let mut cutter = Cutter::new(70_144);
        let mut parts = Vec::new();
        cutter.cut(vec![1; 70_143].into(), &mut parts);
        let parts_count = parts.len();
        cutter.finish(&mut parts).expect_err("a byte is missing");
        assert_eq!(parts.len(), parts_count, "no checksum follows");
    }
}
