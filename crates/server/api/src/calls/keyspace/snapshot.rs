//! A copy of the member's data, with its checksum at the end.
//!
//! ```text
//! etcd's database ─┬▶ parts of 32 KiB ─┬▶ adapter ─▶ client
//! or checkpoint    └▶ SHA-256 ─────────┘
//! ```
//!
//! Tools append all parts to a file and take it for whole if its size is a multiple of 512, which that of
//! both formats is, plus the 32 bytes of the checksum. While the client takes some parts, threads for scans hash
//! them and read the next ones; a client that reads nothing keeps no thread.
//!
//! etcd's format needs a first pass that computes the layout of the file (*measuring*).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use admission::{Busy, DutyCycle, Pool, Running};
use aws_lc_rs::digest::{Context, Digest, SHA256};
use bytes::{Bytes, BytesMut};
use config::SnapshotFormat;
use state::ClusterId;
use state::catalog::Catalog;
use state::checkpoint::CheckpointWriter;
use state::engine::{EngineError, EngineView};
use state::view::ReadBudget;
use storage::etcd::EtcdImage;
use telemetry::metrics::METRICS;

use crate::{EtcdError, Result};

/// Bytes of data in one message of a snapshot; etcd's number.
const SNAPSHOT_MESSAGE_BYTES: usize = 32 << 10;

/// Bytes of a snapshot that are read at a time, while the client takes those before: hides the time of a
/// hand-over between threads.
const SNAPSHOT_STEP_BYTES: usize = 512 << 10;

/// The longest time of one step of measuring or hashing a snapshot that counts as work. More is waiting for the disk or a processor.
const SNAPSHOT_STEP_TIME_MAX: Duration = Duration::from_millis(1);

/// Clients tell a snapshot with a checksum by its size: the data is a multiple of this, and the 32
/// bytes of the checksum follow.
const SNAPSHOT_BLOCK_BYTES: u64 = 512;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotPart {
    /// The bytes: data, or in the last part its checksum.
    pub bytes: Bytes,
    /// Bytes of data after this part.
    pub remaining_bytes: u64,
}

/// A snapshot that is being read.
pub struct SnapshotReader {
    threads: Pool,
    /// The chunks that are being read; `None` once the last ones are.
    step: Option<Running<Result<Step, EngineError>>>,
    /// Read and in no part yet.
    chunks: VecDeque<Bytes>,
    /// Adds the chunks that were read last.
    hashing: Running<Hasher>,
    /// `None` once the data has ended.
    cutter: Option<Cutter>,
    begun: Instant,
}

/// What one step has read.
struct Step {
    chunks: VecDeque<Bytes>,
    /// `None` at the end.
    rest: Option<Content>,
}

impl SnapshotReader {
    pub(crate) async fn open(
        view: Arc<dyn EngineView>,
        cluster: ClusterId,
        is_tenant: bool,
        format: SnapshotFormat,
        threads: Pool,
        busy: &Busy,
    ) -> Result<SnapshotReader> {
        let (begun, duty_cycle) = (Instant::now(), busy.duty_cycle());
        let open = move |budget| -> Result<(u64, Content), EngineError> {
            match format {
                SnapshotFormat::Etcd => {
                    let between_steps = pause_between_steps(duty_cycle, budget);
                    let mut image =
                        EtcdImage::in_steps(view, is_tenant.then_some(cluster), between_steps)?;
                    Ok((image.total_bytes(), Box::new(move || image.next_chunk())))
                }
                SnapshotFormat::MetaStore => {
                    let mut checkpoint = CheckpointWriter::new(view, cluster)?;
                    Ok((checkpoint.total_bytes(), Box::new(move || checkpoint.next_chunk())))
                }
            }
        };
        let (total_bytes, content) = threads.run_boxed(open).await??;
        Ok(SnapshotReader::of(total_bytes, content, threads, busy, begun))
    }

    fn of(
        total_bytes: u64,
        content: Content,
        threads: Pool,
        busy: &Busy,
        begun: Instant,
    ) -> SnapshotReader {
        let cutter = Some(Cutter::new(total_bytes));
        let step = Some(threads.start(|_| read_step(content)));
        let hasher = Hasher { hash: Context::new(&SHA256), duty_cycle: busy.duty_cycle() };
        let hashing = threads.start(|_| hasher);
        SnapshotReader { threads, step, chunks: VecDeque::new(), hashing, cutter, begun }
    }

    /// The next part; none after the checksum. The snapshot ends with a call that fails or is cancelled.
    ///
    /// # Errors
    /// The storage failed: the copy is not whole.
    pub async fn next(&mut self) -> Result<Option<SnapshotPart>> {
        let Some(mut cutter) = self.cutter.take() else { return Ok(None) };
        loop {
            if let Some(part) = cutter.cut(&mut self.chunks) {
                self.cutter = Some(cutter);
                return Ok(Some(part));
            }
            let hasher = self.hashing.finish().await?;
            let Some(step) = &mut self.step else {
                METRICS.maintenance.snapshots.observe(self.begun.elapsed().as_secs_f64());
                return cutter.finish(&hasher.hash.finish()).map(Some).map_err(log_read_error);
            };
            let Step { chunks, rest } = step.finish().await?.map_err(log_read_error)?;
            self.chunks.clone_from(&chunks);
            self.hashing = self.threads.start(move |_| hasher.add(&chunks));
            self.step = rest.map(|content| self.threads.start(|_| read_step(content)));
        }
    }
}

/// The format for a snapshot of all keyspaces.
///
/// # Errors
/// The operator has chosen etcd's, which has no place for tenants. Another format, or `default` alone, would be noticed only by the restore.
pub(super) fn format_of_cluster(
    view: &dyn EngineView,
    chosen: Option<SnapshotFormat>,
) -> Result<SnapshotFormat> {
    let has_tenants = Catalog::read(view)?.tenants().any(|tenant| !tenant.is_restoring);
    match (chosen, has_tenants) {
        (Some(SnapshotFormat::Etcd), true) => {
            tracing::warn!("rejected a snapshot: --snapshot-format=etcd has no place for tenants");
            Err(EtcdError::SnapshotOfTenants)
        }
        (Some(format), _) => Ok(format),
        (None, true) => Ok(SnapshotFormat::MetaStore),
        (None, false) => Ok(SnapshotFormat::Etcd),
    }
}

/// What runs between the steps of measuring etcd's format. It pauses if other requests have arrived, and fails if the client has left.
fn pause_between_steps(
    mut duty_cycle: DutyCycle,
    budget: Arc<ReadBudget>,
) -> impl FnMut() -> Result<(), EngineError> {
    let mut resumed = Instant::now();
    move || {
        pause(&mut duty_cycle, resumed);
        resumed = Instant::now();
        budget.check()
    }
}

/// Pauses after a step of work if other requests have arrived.
fn pause(duty_cycle: &mut DutyCycle, begun: Instant) {
    std::thread::sleep(duty_cycle.pause_after(begun.elapsed().min(SNAPSHOT_STEP_TIME_MAX)));
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn log_read_error(error: EngineError) -> EtcdError {
    if matches!(error, EngineError::HoldEnded) {
        return EtcdError::HoldEnded;
    }
    let error: &dyn std::error::Error = &error;
    tracing::error!(error, "failed to read a snapshot for a client");
    EtcdError::SnapshotCut
}

/// Returns the next chunk of the data, in either format.
type Content = Box<dyn FnMut() -> Result<Option<Bytes>, EngineError> + Send>;

fn read_step(mut content: Content) -> Result<Step, EngineError> {
    let (mut chunks, mut bytes) = (VecDeque::new(), 0);
    while bytes < SNAPSHOT_STEP_BYTES {
        let Some(chunk) = content()? else { return Ok(Step { chunks, rest: None }) };
        bytes += chunk.len();
        chunks.push_back(chunk);
    }
    Ok(Step { chunks, rest: Some(content) })
}

/// Computes the checksum, which takes longer than to send the data.
struct Hasher {
    /// Of ring, which is faster than `sha2` on processors without instructions for SHA-256.
    hash: Context,
    duty_cycle: DutyCycle,
}

impl Hasher {
    fn add(mut self, chunks: &VecDeque<Bytes>) -> Hasher {
        for piece in chunks.iter().flat_map(|chunk| chunk.chunks(SNAPSHOT_MESSAGE_BYTES)) {
            let begun = Instant::now();
            self.hash.update(piece);
            pause(&mut self.duty_cycle, begun);
        }
        self
    }
}

/// Cuts the data into parts.
struct Cutter {
    /// Bytes that are in no part yet.
    remaining_bytes: u64,
    /// The beginning of a part that spans chunks. Only such parts are copied.
    buffer: BytesMut,
}

impl Cutter {
    fn new(total_bytes: u64) -> Cutter {
        assert!(
            total_bytes.is_multiple_of(SNAPSHOT_BLOCK_BYTES),
            "a snapshot of {total_bytes} bytes hides the checksum behind it"
        );
        Cutter { remaining_bytes: total_bytes, buffer: BytesMut::new() }
    }

    /// Takes the next part from the chunks; `None` if they end before it.
    fn cut(&mut self, chunks: &mut VecDeque<Bytes>) -> Option<SnapshotPart> {
        let remaining_bytes = usize::try_from(self.remaining_bytes).unwrap_or(usize::MAX);
        let part_bytes = remaining_bytes.min(SNAPSHOT_MESSAGE_BYTES);
        loop {
            chunks.retain(|chunk| !chunk.is_empty());
            let chunk = chunks.front_mut()?;
            assert!(part_bytes > 0, "a snapshot knows how long it is");
            let piece = chunk.split_to(chunk.len().min(part_bytes - self.buffer.len()));
            if piece.len() == part_bytes {
                return Some(self.part(piece));
            }
            self.buffer.reserve(part_bytes - self.buffer.len());
            self.buffer.extend_from_slice(&piece);
            if self.buffer.len() == part_bytes {
                let bytes = self.buffer.split().freeze();
                return Some(self.part(bytes));
            }
        }
    }

    fn part(&mut self, bytes: Bytes) -> SnapshotPart {
        self.remaining_bytes -= bytes.len() as u64;
        SnapshotPart { bytes, remaining_bytes: self.remaining_bytes }
    }

    /// The checksum: only if the data is whole.
    fn finish(self, checksum: &Digest) -> Result<SnapshotPart, EngineError> {
        if self.remaining_bytes > 0 {
            return Err(EngineError::Interrupted);
        }
        Ok(SnapshotPart { bytes: Bytes::copy_from_slice(checksum.as_ref()), remaining_bytes: 0 })
    }
}

#[cfg(test)]
mod tests {
    use conventions::sha256;

    use super::*;

    fn reader(total_bytes: usize, chunks: Vec<Vec<u8>>) -> SnapshotReader {
        let mut chunks = chunks.into_iter();
        let content = Box::new(move || Ok(chunks.next().map(Bytes::from)));
        let threads = Pool::new("scan", 2).expect("threads");
        SnapshotReader::of(total_bytes as u64, content, threads, &Busy::default(), Instant::now())
    }

    #[tokio::test]
    async fn the_data_of_several_steps_is_followed_by_its_checksum() {
        let sizes = [70_000, SNAPSHOT_STEP_BYTES, 3, 0, SNAPSHOT_STEP_BYTES, 653];
        let data: Vec<_> = (1..).zip(sizes).map(|(byte, size)| vec![byte; size]).collect();
        let whole = data.concat();
        let (mut reader, mut sent) = (reader(whole.len(), data), Vec::new());
        while sent.len() < whole.len() {
            let part = reader.next().await.expect("it is read").expect("a part");
            sent.extend_from_slice(&part.bytes);
            assert!(part.bytes.len() <= 32_768, "a part of {} bytes", part.bytes.len());
            assert_eq!(part.remaining_bytes, (whole.len() - sent.len()) as u64);
        }
        assert_eq!(sent, whole);
        let bytes = Bytes::copy_from_slice(&sha256([&sent]));
        assert_eq!(reader.next().await, Ok(Some(SnapshotPart { bytes, remaining_bytes: 0 })));
        assert_eq!(reader.next().await, Ok(None));
    }

    #[tokio::test]
    async fn a_copy_that_ends_early_never_looks_whole() {
        let mut reader = reader(33_280, vec![vec![1; 33_279]]);
        reader.next().await.expect("the first part is there");
        assert_eq!(reader.next().await, Err(EtcdError::SnapshotCut));
        assert_eq!(reader.next().await, Ok(None));
    }

    #[test]
    fn measuring_pauses_for_other_requests_and_ends_when_its_client_leaves() {
        let (busy, budget) = (Busy::default(), Arc::new(ReadBudget::until_cancelled()));
        let mut between_steps = pause_between_steps(busy.duty_cycle(), Arc::clone(&budget));
        let begun = Instant::now();
        while begun.elapsed() < SNAPSHOT_STEP_TIME_MAX {
            busy.note();
        }
        busy.note();
        between_steps().expect("the client waits");
        assert!(begun.elapsed() >= 4 * SNAPSHOT_STEP_TIME_MAX);
        budget.cancel();
        between_steps().expect_err("the client has left");
    }
}
