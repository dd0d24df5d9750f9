//! Prepares the files of the engine as a snapshot, while the applier goes on.
//!
//! ```text
//! applier ─▶ offer_files ─▶ a thread flushes and links ─┬─▶ SnapshotReady, at the entry that the files have
//!    ▲                                                  │
//!    └── PrepareSnapshot, this time from a view ◀─ failure
//! ```

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use replication::messages::ConsensusInput;
use state::FormatLevel;
use state::schema::{Table, meta};
use storage::file_set::Export;
use thread_group::task;

use super::OutgoingSnapshot;
use crate::peer::Peers;
use crate::requests::messages::{ApplierMessage, CoreInput};

/// How often a sender checks that its disk can afford the files.
const ROOM_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The thread that has prepared files last. It returns whether it has succeeded.
pub(in crate::peer) type Exporter = Option<JoinHandle<bool>>;

impl Peers {
    /// Begins to prepare a snapshot, and tells the consensus when it is ready. Returns `false` if the caller must offer a view.
    pub(crate) fn offer_files(&self, export: Export) -> bool {
        let mut exporter = self.0.exporter.lock();
        // The consensus asks only after the last response, so that thread has done its work.
        let has_failed = exporter.take().is_some_and(|thread| !thread.join().unwrap_or(false));
        let level = self.0.reader.published().tables.format_level;
        if has_failed || level < FormatLevel::REPAIR || self.0.closed.is_cancelled() {
            return false;
        }
        let peers = self.clone();
        let run = move || {
            let offered = catch_unwind(AssertUnwindSafe(|| peers.export(export)));
            let offered = offered.unwrap_or_else(|_| Err(anyhow!("the thread panicked")));
            if let Err(error) = &offered {
                tracing::warn!(
                    "failed to prepare files for a snapshot, sending a stream: {error:#}"
                );
                peers.tell_core(CoreInput::Applier(ApplierMessage::PrepareSnapshot));
            }
            offered.is_ok()
        };
        *exporter = thread_group::spawn("snapshot-files", run).ok();
        exporter.is_some()
    }

    fn export(&self, export: Export) -> Result<()> {
        let files = Arc::new(export()?);
        let view = Arc::clone(&files.view);
        let entry =
            view.meta(meta::APPLIED, meta::decode_applied)?.context("they have no entry")?;
        let conf_state = view.get(Table::Meta, meta::CONF_STATE)?.unwrap_or_default();
        let snapshot =
            OutgoingSnapshot { files: Some(files), ..OutgoingSnapshot::new(entry, view) };
        self.set_snapshot(Some(snapshot));
        self.report(ConsensusInput::SnapshotReady { entry, conf_state });
        Ok(())
    }

    pub(in crate::peer) fn set_snapshot(&self, snapshot: Option<OutgoingSnapshot>) {
        let old = std::mem::replace(&mut *self.0.outgoing_snapshot.lock(), snapshot);
        // The core thread must not wait for the removal of files.
        task::spawn_on(&self.0.runtime, async move { drop(old) });
    }

    /// Waits for files that are being prepared, and removes them.
    pub(in crate::peer) fn close_files(&self) {
        if let Some(thread) = self.0.exporter.lock().take() {
            // It has logged its failure.
            let _ = thread.join();
        }
        self.set_snapshot(None);
    }
}

impl OutgoingSnapshot {
    /// Resolves when the disk needs the space of the files, also while the receiver hangs.
    pub(super) async fn lacks_room(&self) {
        while self.files.as_ref().is_none_or(|files| files.has_room()) {
            tokio::time::sleep(ROOM_CHECK_INTERVAL).await;
        }
    }
}
