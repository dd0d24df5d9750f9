//! Changes the log of a member in a way that its checksums do not show.

use std::path::Path;

use replication::wal::segment::HEADER_BYTES;
use replication::wal::{Segment, record};

/// Lets a stopped member apply something else than the others: replaces bytes in its log, and makes the checksums fit.
pub(crate) fn replace_in_log(data_dir: &Path, from: &[u8], to: &[u8]) {
    assert_eq!(from.len(), to.len());
    let mut replaced = 0;
    for file in std::fs::read_dir(data_dir.join(testkit::files::LOG)).expect("it has a log") {
        let path = file.expect("a file").path();
        if path.extension().is_none_or(|extension| extension != "wal") {
            continue;
        }
        let mut bytes = std::fs::read(&path).expect("it can be read");
        let seed = Segment::decode(&bytes).expect("a segment").seed();
        let mut offset = HEADER_BYTES;
        while let Some(frame) = record::decode(&bytes[offset..], seed) {
            let logged = &mut bytes[offset..offset + frame.bytes];
            if let Some(at) = logged.windows(from.len()).position(|window| window == from) {
                logged[at..at + to.len()].copy_from_slice(to);
                let crc = crc32c::crc32c_append(seed, &logged[..4]);
                let crc = crc32c::crc32c_append(crc, &logged[8..]);
                logged[4..8].copy_from_slice(&crc.to_le_bytes());
                replaced += 1;
            }
            offset += frame.bytes;
        }
        std::fs::write(&path, bytes).expect("it can be written");
    }
    assert!(replaced > 0, "the log does not contain it");
}
