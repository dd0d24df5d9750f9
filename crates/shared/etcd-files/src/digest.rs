//! The SHA-256 at the end of a snapshot. A file that was copied from a data directory has none.

use std::io::{self, Read};

use aws_lc_rs::digest::{Context, SHA256};

pub const DIGEST_BYTES: usize = 32;
/// A snapshot is a multiple of this, plus its digest.
const BLOCK_BYTES: u64 = 512;
const READ_BYTES: usize = 1 << 20;

/// Whether a file must end with its SHA-256.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Digest {
    Required,
    /// For a file that was copied from a data directory of etcd.
    Ignored,
}

/// A file ends with `expected`, but its content has the SHA-256 `found`.
#[derive(Debug)]
pub struct Mismatch {
    pub expected: Vec<u8>,
    pub found: Vec<u8>,
}

/// The size of a file without its digest, or `None` if it has no digest.
pub fn bytes_before_digest(file_bytes: u64) -> Option<u64> {
    (file_bytes % BLOCK_BYTES == DIGEST_BYTES as u64).then(|| file_bytes - DIGEST_BYTES as u64)
}

/// Compares the SHA-256 of the first `content_bytes` with the rest of the file. `report` gets the number of bytes read so far.
///
/// # Errors
/// The file cannot be read.
pub fn find_mismatch(
    file: impl Read,
    content_bytes: u64,
    mut report: impl FnMut(u64),
) -> io::Result<Option<Mismatch>> {
    let (mut content, mut buffer) = (file.take(content_bytes), vec![0; READ_BYTES]);
    let mut sum = Context::new(&SHA256);
    loop {
        match content.read(&mut buffer)? {
            0 => break,
            count => sum.update(&buffer[..count]),
        }
        report(content_bytes - content.limit());
    }
    let (mut expected, found) = (Vec::new(), sum.finish().as_ref().to_vec());
    content.into_inner().read_to_end(&mut expected)?;
    Ok((found != expected).then_some(Mismatch { expected, found }))
}
