//! Reads old entries from the log for members that are behind, on a thread of its own.
//!
//! It reads the files that the log disk is writing. No thread waits for it: if it is busy, raft asks again with the
//! next heartbeat.

use std::io;
use std::sync::mpsc;

use replication::messages::ConsensusInput;
use replication::wal::{LogRange, RangeReader};
use storage::log_disk::LogDir;

use crate::requests::inbox::CoreSender;
use crate::requests::messages::CoreInput;

/// The bytes of a segment that are in memory at a time.
const PART_BYTES: usize = 256 << 10;

/// The sending side; see the module.
pub(crate) struct LogReader(mpsc::Sender<LogRange>);

impl LogReader {
    /// Starts the thread, which reports to `core` and ends with this value.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub(crate) fn start(log: LogDir, core: CoreSender) -> io::Result<LogReader> {
        let (ranges, orders) = mpsc::channel::<LogRange>();
        let run = move || {
            let mut reader = RangeReader::new(PART_BYTES);
            while let Ok(range) = orders.recv() {
                let entries = reader.read(&range, |part| log.read_part(part));
                let entries = entries.unwrap_or_else(|error| {
                    tracing::warn!(%error, "failed to read old entries of the log");
                    Vec::new()
                });
                let input = ConsensusInput::Fetched { low: range.low, entries };
                // The core thread may have ended.
                let _ = core.send(CoreInput::Consensus([input].into()));
            }
        };
        thread_group::spawn("log-reader", || {
            telemetry::supervised::vital_thread("log-reader", run)
        })?;
        Ok(LogReader(ranges))
    }

    pub(crate) fn read(&self, range: LogRange) {
        // The thread ends only with this sender.
        let _ = self.0.send(range);
    }
}
