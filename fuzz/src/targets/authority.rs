//! The first bytes of a connection: only authorities change, however the bytes are cut.
//!
//! The first byte says into which pieces the others are cut.

use frontend::listen::authority::Frames;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub fn run(input: &[u8]) {
    let Some((piece_bytes, frames)) = input.split_first() else { return };
    let sent = [PREFACE, frames].concat();
    let whole = rewritten(&sent, sent.len());
    assert_eq!(whole, rewritten(&sent, usize::from(*piece_bytes) + 1));

    let mut is_overwritten = false;
    for (before, after) in sent.iter().zip(&whole) {
        is_overwritten = *after == b'-' && (is_overwritten || b",%/".contains(before));
        assert!(
            before == after || (*before, *after) == (0x41, 0x66) || is_overwritten,
            "{before:x} became {after:x}"
        );
    }
}

fn rewritten(sent: &[u8], piece_bytes: usize) -> Vec<u8> {
    let (mut bytes, mut frames) = (sent.to_vec(), Frames::default());
    for piece in bytes.chunks_mut(piece_bytes) {
        if !frames.rewrite(piece) {
            break;
        }
    }
    bytes
}
