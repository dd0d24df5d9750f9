//! Compresses the bytes for a member in another region, as one stream of LZ4.
//!
//! ```text
//! block: length of the plain bytes, 4 bytes big-endian │ the next part of the stream
//! ```
//!
//! A block may refer to the 64 KiB before it, so that even a single small entry shrinks. It can be read as soon as it has arrived.

use std::collections::VecDeque;
use std::io::{self, Read as _, Write as _};

use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};

/// The plain bytes of a block. The receiver allocates that much before it can check them.
pub(super) const BLOCK_BYTES_MAX: usize = 256 << 10;

pub(super) struct Compressor(FrameEncoder<Vec<u8>>);

pub(super) struct Decompressor(FrameDecoder<VecDeque<u8>>);

impl Compressor {
    pub(super) fn new() -> Compressor {
        let format = FrameInfo::new().block_mode(BlockMode::Linked).block_size(BlockSize::Max64KB);
        Compressor(FrameEncoder::with_frame_info(format, Vec::new()))
    }

    /// `plain` has at most [`BLOCK_BYTES_MAX`].
    pub(super) fn block(&mut self, plain: &[u8]) -> Vec<u8> {
        let length = u32::try_from(plain.len()).expect("the caller limits it");
        self.0.get_mut().extend(length.to_be_bytes());
        self.0.write_all(plain).and_then(|()| self.0.flush()).expect("it writes to memory");
        std::mem::take(self.0.get_mut())
    }
}

impl Decompressor {
    pub(super) fn new() -> Decompressor {
        Decompressor(FrameDecoder::new(VecDeque::new()))
    }

    /// # Errors
    /// The block is not the next one of a [`Compressor`].
    pub(super) fn plain(&mut self, block: &[u8]) -> io::Result<Vec<u8>> {
        let invalid = || io::Error::from(io::ErrorKind::InvalidData);
        let (length, compressed) = block.split_first_chunk().ok_or_else(invalid)?;
        let length = u32::from_be_bytes(*length) as usize;
        if length > BLOCK_BYTES_MAX {
            return Err(invalid());
        }
        self.0.get_mut().extend(compressed);
        let mut plain = vec![0; length];
        self.0.read_exact(&mut plain)?;
        if self.0.get_ref().is_empty() { Ok(plain) } else { Err(invalid()) }
    }
}
