//! Rejects snapshots while they cannot fit, and tells the consensus, which may give up the old data for them.

use std::time::Instant;

use config::{Config, Engine};
use parking_lot::Mutex;
use replication::disk_space::SnapshotOffer;
use replication::messages::ConsensusInput;
use replication::snapshots::TransferId;
use storage::data_dir::DataDir;
use storage::snapshots::ReceiveError;

use super::PartError;
use crate::peer::Peers;

pub(in crate::peer) struct Room {
    started: Instant,
    /// The last offer that was tried, if it did not fit.
    failed: Mutex<Option<SnapshotOffer>>,
    has_engine_files: bool,
    has_given_up_state: bool,
}

impl Room {
    pub(in crate::peer) fn new(config: &Config, data_dir: &DataDir) -> Room {
        Room {
            started: Instant::now(),
            failed: Mutex::default(),
            has_engine_files: config.engine != Engine::Memory,
            has_given_up_state: data_dir.marks().has_given_up_state(),
        }
    }
}

impl Peers {
    /// See [`Receiving::receive`](super::Receiving::receive). `total_bytes` is 0 if the sender has not named them.
    pub(in crate::peer) async fn receive_if_it_fits(
        &self,
        transfer: TransferId,
        offset: u64,
        total_bytes: u64,
        body: axum::body::Body,
    ) -> Result<(), PartError> {
        let (room, receiving) = (&self.0.snapshot_room, &self.0.receiving);
        let offer = || SnapshotOffer {
            at_ms: u64::try_from(room.started.elapsed().as_millis()).expect("below 2^64 ms"),
            total_bytes,
            free_bytes: receiving.files.volume().free_bytes,
        };
        let (before, failed) = (offer(), *room.failed.lock());
        if total_bytes > 0 && failed.is_some_and(|failed| !before.may_fit_after(&failed)) {
            self.report(ConsensusInput::RoomForSnapshot(false));
            return Err(ReceiveError::NoRoom.into());
        }
        self.report(ConsensusInput::RoomForSnapshot(true));
        // RocksDB is filled from a stream. The memory engine would be stuck again at once without room for its next save.
        let needs_copy = room.has_engine_files
            || room.has_given_up_state && self.0.reader.published().applied.0 == 0;
        let received = receiving.receive(transfer, offset, needs_copy, body).await;
        let lacks_room = received.as_ref().is_err_and(PartError::is_lack_of_room);
        // Space may have come or gone during the transfer.
        let after = offer();
        let free_bytes = before.free_bytes.min(after.free_bytes);
        *room.failed.lock() = lacks_room.then_some(SnapshotOffer { free_bytes, ..after });
        if lacks_room {
            self.report(ConsensusInput::RoomForSnapshot(false));
        }
        received
    }
}
