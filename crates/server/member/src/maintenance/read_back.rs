//! Reads the files of this member back slowly, so that damage is found while the member or another one has the contents.
//!
//! | damaged | remedy |
//! |---|---|
//! | a snapshot file | saves the state, and removes the older files |
//! | a segment of the log | the same, and the log then begins after that segment |
//! | `DIRECTORY` | writes it again |
//! | a file of RocksDB | the leader's state |
//!
//! [`storage::read_back`] checks the bytes.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures_util::future::BoxFuture;
use replication::consensus::DurableFiles;
use replication::messages::{ConsensusInput, DamagedFile, SegmentId};
use state::repair::Cause;
use storage::data_dir::DataDir;
use storage::read_back::{Damage, Throttle, check_log};
use telemetry::metrics::METRICS;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::replacement::{self, AlarmAction, corrupt_alarm, has_source, is_automatic};
use crate::handle::MemberHandle;
use crate::requests::messages::{ApplierMessage, CoreInput};

/// A pass pauses after each step, which limits it to 8 MiB a second.
const STEP_BYTES: usize = 256 << 10;
const STEP_PAUSE: Duration = Duration::from_micros(1_000_000 / 32);

/// The next pass begins one `--corrupt-check-time` later for each such amount that the last one has read. So the average cost does not
/// grow with the data.
const BYTES_PER_INTERVAL: usize = 32 << 20;

/// How long the log may take to drop a segment, and how often that is checked. It needs one write.
const RELEASE_MAX: Duration = Duration::from_secs(60);
const RELEASE_POLL: Duration = Duration::from_millis(20);

/// Runs as long as the member does.
pub fn run(handle: MemberHandle, data_dir: Arc<DataDir>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let reader =
            ReadBack { handle: handle.clone(), data_dir, pass_bytes: 0, reported: BTreeSet::new() };
        tokio::join!(reader.run(), watch_engine(&handle));
    })
}

/// Replaces the data when a pass or a request has found the engine's own files damaged.
async fn watch_engine(handle: &MemberHandle) {
    let mut changes = handle.status.engine_damage.subscribe();
    let pause = handle.config().raft.election;
    while let Ok(Some(damage)) = changes.wait_for(Option::is_some).await.map(|it| it.clone()) {
        report(&damage, is_automatic(handle) && has_source(handle));
        while changes.borrow().as_ref() == Some(&damage) {
            // Data that differs must be kept, which is the job of the comparison.
            if !is_automatic(handle) || !has_source(handle) || handle.has_wrong_data() {
                sleep(pause).await;
            } else if replacement::replace(handle, Cause::DataDamaged).await.is_ok() {
                report_rewritten(&damage);
            } else {
                return;
            }
        }
    }
}

fn report(Damage { path, finding }: &Damage, is_repaired: bool) {
    METRICS.data.damaged_files.inc();
    let remedy = match is_repaired {
        true => "this member replaces it",
        false => {
            "it is not repaired automatically, and the next startup may fail: see docs/repair.md"
        }
    };
    tracing::error!(file = %path.display(), %finding, "found a damaged file; check the disk; {remedy}");
}

fn report_rewritten(damage: &Damage) {
    METRICS.data.rewritten_files.inc();
    tracing::info!(file = %damage.path.display(), "replaced a damaged file");
}

struct ReadBack {
    handle: MemberHandle,
    data_dir: Arc<DataDir>,
    pass_bytes: usize,
    /// The damaged files that were reported and not replaced.
    reported: BTreeSet<PathBuf>,
}

impl ReadBack {
    async fn run(mut self) {
        let Some(interval) = self.handle.config().comparisons.interval else { return };
        loop {
            let intervals =
                std::mem::take(&mut self.pass_bytes).div_ceil(BYTES_PER_INTERVAL).max(1);
            sleep(interval.saturating_mul(u32::try_from(intervals).unwrap_or(u32::MAX))).await;
            if !self.data_dir.is_in_place() {
                tracing::warn!("the data directory of this running member was moved or removed");
                continue;
            }
            let results =
                [self.check_directory().await, self.check_state().await, self.check_log().await];
            for error in results.into_iter().filter_map(Result::err) {
                tracing::warn!("failed to check the files, or to replace a damaged one: {error:#}");
            }
        }
    }

    async fn check_directory(&mut self) -> Result<()> {
        if !self.durable_files().await?.has_directory {
            return Ok(());
        }
        let found = self.read(|data_dir, _| Ok(data_dir.read_back_directory()?)).await?;
        if let Some(damage) = found.filter(|damage| self.must_rewrite(damage)) {
            self.tell_consensus(DamagedFile::Directory)?;
            // The reply follows the turn that has written the file.
            self.ask(CoreInput::Position).await?;
            self.rewritten(&damage);
        }
        Ok(())
    }

    async fn check_state(&mut self) -> Result<()> {
        let check = self.ask(|reply| CoreInput::Applier(ApplierMessage::CheckState(reply))).await?;
        let mut found = self.read(move |_, throttle| check(throttle)).await?;
        found.retain(|damage| self.must_rewrite(damage));
        if !found.is_empty() {
            self.save_state().await?;
            found.iter().for_each(|damage| self.rewritten(damage));
        }
        Ok(())
    }

    async fn check_log(&mut self) -> Result<()> {
        let durable = self.durable_files().await?;
        let found = self
            .read(move |data_dir, throttle| Ok(check_log(&data_dir.log(), &durable, throttle)?));
        let Some((segment, damage)) = found.await? else { return Ok(()) };
        // The file of a segment is recycled only after the consensus has dropped it.
        if self.last_entry_through(segment).await?.is_none() || !self.must_rewrite(&damage) {
            return Ok(());
        }
        self.tell_consensus(DamagedFile::Segment(segment))?;
        // A command without an effect follows all entries of the segment. Without a quorum, those may be applied all the same.
        let _ =
            self.handle.propose(corrupt_alarm(AlarmAction::List, self.handle.member_id())).await;
        let last = self.last_entry_through(segment).await?;
        ensure!(
            last <= Some(self.handle.status().applied),
            "the segment has entries that are not committed"
        );
        self.save_state().await?;
        let begun = Instant::now();
        while self.last_entry_through(segment).await?.is_some() || damage.path.exists() {
            ensure!(begun.elapsed() < RELEASE_MAX, "the log still has the segment");
            sleep(RELEASE_POLL).await;
        }
        self.rewritten(&damage);
        Ok(())
    }

    /// The highest entry in the segments up to this one; `None` if the log begins after it.
    async fn last_entry_through(&self, segment: SegmentId) -> Result<Option<u64>> {
        let segments = self.durable_files().await?.segments.into_iter();
        Ok(segments.filter(|it| it.id <= segment).map(|it| it.last_index).max())
    }

    /// Reports damage once. Returns whether it is to be repaired.
    fn must_rewrite(&mut self, damage: &Damage) -> bool {
        let is_repaired = is_automatic(&self.handle) && self.data_dir.is_in_place();
        if self.reported.insert(damage.path.clone()) {
            report(damage, is_repaired);
        }
        is_repaired
    }

    fn rewritten(&mut self, damage: &Damage) {
        self.reported.remove(&damage.path);
        report_rewritten(damage);
    }

    /// Runs a check slowly, on a thread of its own. It ends early if the member stops, or replaces its data: it would keep the files
    /// of the old engine.
    async fn read<T: Send + 'static>(
        &mut self,
        check: impl FnOnce(&DataDir, Throttle<'_>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (reply, result) = oneshot::channel();
        let (data_dir, installations) =
            (Arc::clone(&self.data_dir), self.handle.status.installations.subscribe());
        let work = move || {
            let (mut read_bytes, mut throttled_bytes) = (0, 0);
            let checked = check(&data_dir, &mut |bytes| {
                read_bytes += bytes;
                while read_bytes - throttled_bytes >= STEP_BYTES {
                    throttled_bytes += STEP_BYTES;
                    std::thread::sleep(STEP_PAUSE);
                    if reply.is_closed() || installations.has_changed().unwrap_or(true) {
                        return ControlFlow::Break(());
                    }
                }
                ControlFlow::Continue(())
            });
            drop(reply.send((checked, read_bytes)));
        };
        thread_group::spawn("read-back", work).context("start a thread")?;
        let (checked, read_bytes) = result.await.context("the thread panicked")?;
        self.pass_bytes += read_bytes;
        METRICS.data.read_back_bytes.inc_by(read_bytes as u64);
        checked
    }

    async fn save_state(&self) -> Result<()> {
        let is_saved =
            self.ask(|reply| CoreInput::Applier(ApplierMessage::RewriteState(reply))).await?;
        ensure!(is_saved, "the state cannot be saved");
        Ok(())
    }

    async fn durable_files(&self) -> Result<DurableFiles> {
        self.ask(CoreInput::DurableFiles).await
    }

    fn tell_consensus(&self, file: DamagedFile) -> Result<()> {
        Ok(self.handle.send(CoreInput::Consensus([ConsensusInput::Damaged(file)].into()))?)
    }

    async fn ask<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> CoreInput) -> Result<T> {
        let (reply, response) = oneshot::channel();
        self.handle.send(request(reply))?;
        response.await.context("the member has stopped")
    }
}
