//! Any stream is rejected, or can be restored and written again with the same bytes.

use bytes::Bytes;
use state::State;
use state::alarms::Quota;
use state::checkpoint::restore;
use state::engine::memory::MemoryEngine;

use crate::snapshot::{Snapshot, parse};
use crate::store::written;

pub fn run(input: &[u8]) {
    let Snapshot { stream, piece_bytes } = parse(input);
    let mut pieces = stream.chunks(piece_bytes);
    let mut next = || -> Result<Option<Bytes>, std::io::Error> {
        Ok(pieces.next().map(Bytes::copy_from_slice))
    };
    let mut engine = MemoryEngine::new();
    let Ok(header) = restore(&mut next, &mut engine) else { return };
    // The reader does not check the contents of all rows.
    let Ok(state) = State::open(Box::new(engine), Quota(None)) else { return };
    let (again, header_again) = written(&state, header.cluster);
    assert_eq!(header_again, header);
    assert!(again == stream, "the restored state has a different checkpoint");
}
