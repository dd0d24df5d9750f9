//! Frees the disk space of snapshots that were received in vain.
//!
//! A leader may fail during a transfer, or right after it. If the next one still has the entries, this member catches up from
//! the log, and nothing else touches the file again.

use std::time::Duration;

use state::LogIndex;
use storage::files::FileError;

use super::Receiving;
use crate::peer::Peers;

/// How often a member looks for received snapshots that it no longer needs. The check does not touch the disk.
const LEFTOVERS_INTERVAL: Duration = Duration::from_secs(2);

/// Runs until the runtime of the peers ends.
pub(in crate::peer) async fn remove(peers: Peers) {
    loop {
        tokio::time::sleep(LEFTOVERS_INTERVAL).await;
        let applied = peers.0.reader.published().applied;
        // This thread carries no heartbeats, so it may wait for the disk.
        if let Err(error) = peers.0.receiving.discard_before(applied) {
            let error = anyhow::Error::new(error);
            tracing::warn!("failed to remove a snapshot that is not needed: {error:#}");
        }
    }
}

impl Receiving {
    /// Removes what was received of states before `applied`, unless a transfer is under way.
    fn discard_before(&self, applied: LogIndex) -> Result<(), FileError> {
        let Ok(mut received) = self.received.try_lock() else { return Ok(()) };
        if received.forget_before(applied) { self.files.discard_overtaken(applied) } else { Ok(()) }
    }
}

#[tokio::test]
async fn a_received_snapshot_is_removed_once_the_log_has_overtaken_it() {
    use futures_util::stream::iter;
    use http_body_util::StreamBody;
    use hyper::body::Frame;
    use state::checkpoint::CheckpointWriter;
    use state::engine::Engine as _;
    use state::engine::memory::MemoryEngine;
    use state::{ClusterId, EntryId};
    use storage::snapshots::SnapshotFiles;

    for is_whole in [false, true] {
        let folder = tempfile::tempdir().expect("a directory");
        let receiving = Receiving::new(SnapshotFiles::open(folder.path()).expect("a directory"));
        let writer = CheckpointWriter::new(MemoryEngine::new().view(), ClusterId(7));
        let mut writer = writer.expect("a state");
        let chunks = std::iter::from_fn(|| writer.next_chunk().expect("memory"));
        let frames =
            chunks.map(|chunk| Ok(Frame::data(chunk))).chain((!is_whole).then_some(Err(())));
        let transfer = super::TransferId { entry: EntryId::default(), view_id: 1 };
        let received = receiving.receive(transfer, 0, false, StreamBody::new(iter(frames))).await;
        assert_eq!(received.is_ok(), is_whole);
        for (applied, files) in [(0, 1), (1, 0)] {
            receiving.discard_before(LogIndex(applied)).expect("no fault");
            assert_eq!(folder.path().read_dir().expect("a directory").count(), files);
        }
    }
}
