//! Tells damage from the other errors of RocksDB. Its C API reports them only as text.

use std::io;

use rustix::io::Errno;

/// How RocksDB names the operations that read a file. A write that fails is no damage.
const READS: [&str; 4] =
    ["While pread", "While reading", "for random read", "for sequentially reading"];

/// Whether an error says that a file fails a checksum, or that a read has failed with `EIO`.
pub(super) fn is_damage(message: &str) -> bool {
    // The C libraries have different texts for it.
    let eio = io::Error::from(Errno::IO).to_string();
    let eio = eio.split_once(" (").map_or(&*eio, |(text, _)| text);

    message.starts_with("Corruption")
        || message.contains(eio) && READS.iter().any(|read| message.contains(read))
}

#[test]
fn only_wrong_checksums_and_unreadable_blocks_are_damage() {
    for (message, expected) in [
        ("Corruption: block checksum mismatch", true),
        ("IO error: While pread offset 4096 len 2048: 000012.sst: Input/output error", true),
        ("IO error: While reading file sequentially: MANIFEST-000005: Input/output error", true),
        ("IO error: While open a file for random read: 000012.sst: Too many open files", false),
        ("IO error: While appending to file: 000013.sst: Input/output error", false),
        ("IO error: While fdatasync: 000013.sst: Input/output error", false),
    ] {
        assert_eq!(is_damage(message), expected, "{message}");
    }
}
