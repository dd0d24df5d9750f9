//! Hashes of a few pieces of bytes, one after the other. For a stream, use `aws_lc_rs::digest::Context`.

use aws_lc_rs::digest::{Algorithm, Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};

pub fn sha256(pieces: impl IntoIterator<Item = impl AsRef<[u8]>>) -> [u8; 32] {
    hash(&SHA256, pieces)
}

/// It protects nothing: etcd derives ids with it, and WebSockets their handshake.
pub fn sha1(pieces: impl IntoIterator<Item = impl AsRef<[u8]>>) -> [u8; 20] {
    hash(&SHA1_FOR_LEGACY_USE_ONLY, pieces)
}

fn hash<const BYTES: usize>(
    algorithm: &'static Algorithm,
    pieces: impl IntoIterator<Item = impl AsRef<[u8]>>,
) -> [u8; BYTES] {
    let mut context = Context::new(algorithm);
    for piece in pieces {
        context.update(piece.as_ref());
    }
    context.finish().as_ref().try_into().expect("the array has the size of the hash")
}

#[test]
fn pieces_have_the_hash_of_the_whole() {
    assert_eq!(sha256(["a", "", "bc"])[..4], [0xba, 0x78, 0x16, 0xbf]);
    assert_eq!(sha1(["ab", "c"])[..4], [0xa9, 0x99, 0x3e, 0x36]);
}
