//! Snapshots between members.
//!
//! ```text
//! sender                                              receiver
//! how much do you have? ─────────────────────────────▶ 4,000,000 bytes
//! a thread reads the state, skips these, sends the rest ▶ a thread checks and writes them ─▶ durable
//! ```
//!
//! The state is a view, so the sender goes on with its work. [`replication::snapshots`] decides where a broken transfer continues.
//! If the sender has prepared [`engine_files`], and the receiver says that it takes them, the bytes are those of the files.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use config::Url;
use futures_util::stream::try_unfold;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Body, Frame};
use replication::messages::EntryId;
use replication::snapshots::{Reception, SnapshotSource, TransferId, WrongOffset};
use state::MemberId;
use state::engine::{EngineError, EngineView};
use storage::file_set::{FILES_FORMAT, FileSet, FileSource};
use storage::snapshots::{ReceiveError, ReceivingSnapshot, SnapshotFiles, SnapshotName};
use telemetry::metrics::METRICS;
use thread_group::task;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

use super::compression::Compressor;
use super::frames::{self, FrameReader};
use super::headers::{FILES, FRAMED, TOTAL_BYTES};
use super::outgoing::{ConnectError, Link, PeerBody, connect, request};
use super::{PATH, Peers};

pub(super) mod engine_files;
pub(super) mod leftovers;
pub(super) mod room;

/// Attempts without progress before the consensus is told that a snapshot has failed. Each goes on where the last one broke.
const SNAPSHOT_ATTEMPTS: u32 = 3;

/// The pause after an attempt to send a snapshot has failed. It doubles with each.
const SNAPSHOT_PAUSE_MIN: Duration = Duration::from_millis(500);

/// The pause before the next offer to a member that has no room.
const NO_ROOM_PAUSE: Duration = Duration::from_secs(5);

/// Time without a part after which an attempt fails. The leader keeps its log for as long as a transfer lasts.
const SNAPSHOT_STALL: Duration = Duration::from_secs(60);

/// Parts of a snapshot in memory on their way between disk and network: up to 128 KiB each.
const SNAPSHOT_PARTS_WAITING: usize = 64;

/// The answer for a snapshot that has arrived as a whole.
const COMPLETE: &str = "complete";

/// A state that can be sent.
#[derive(Clone)]
pub(super) struct OutgoingSnapshot {
    pub(super) entry: EntryId,
    view: Arc<dyn EngineView>,
    view_id: u64,
    /// The same state as files.
    files: Option<Arc<FileSet>>,
}

impl OutgoingSnapshot {
    pub(super) fn new(entry: EntryId, view: Arc<dyn EngineView>) -> OutgoingSnapshot {
        OutgoingSnapshot { entry, view, view_id: fastrand::u64(..), files: None }
    }
}

/// The snapshots that this member receives.
pub(super) struct Receiving {
    files: SnapshotFiles,
    /// Locked while bytes arrive.
    received: tokio::sync::Mutex<Reception<ReceivingSnapshot>>,
    /// Ends the transfer under way. This member may notice later than the sender that their connection is broken.
    transfer: parking_lot::Mutex<CancellationToken>,
}

#[derive(Debug, thiserror::Error)]
enum SendError {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error("send the state")]
    Http(#[from] hyper::Error),
    #[error("the receiver answers {0}")]
    Refused(http::StatusCode),
    #[error("the receiver does not say how much it has")]
    Answer,
    #[error("the receiver takes no data")]
    Stalled,
    #[error("read the state")]
    State(#[from] EngineError),
    #[error("start a thread")]
    Thread(#[source] io::Error),
}

/// Why a part of a snapshot was not taken.
#[derive(Debug, thiserror::Error)]
pub(super) enum PartError {
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error(transparent)]
    Offset(#[from] WrongOffset),
    #[error("the connection broke after {0} bytes")]
    Broken(u64),
    #[error("the writing thread panicked")]
    Panicked,
}

impl PartError {
    pub(super) fn is_lack_of_room(&self) -> bool {
        matches!(self, PartError::Receive(error) if error.is_lack_of_room())
    }
}

/// Sends a state to another member; returns whether all of it has arrived.
///
/// # Errors
/// The state cannot be read.
pub(super) async fn send(
    peers: &Peers,
    to: MemberId,
    urls: &[Url],
    snapshot: OutgoingSnapshot,
) -> Result<bool, EngineError> {
    let index = snapshot.entry.index;
    let (mut failures, mut offset_max) = (0, 0);
    for url in urls.iter().cycle() {
        let before = offset_max;
        let sent = tokio::select! {
            sent = send_rest(peers, to, url, &snapshot, &mut offset_max) => sent,
            () = snapshot.lacks_room() => {
                tracing::warn!(%to, "failed to send a snapshot: no room on the disk to keep its files");
                break;
            }
        };
        match sent {
            Ok(()) => {
                tracing::info!(%to, index = index.0, etcd = "sent database snapshot", "sent a snapshot");
                return Ok(true);
            }
            Err(SendError::State(error)) => return Err(error),
            Err(SendError::Refused(http::StatusCode::INSUFFICIENT_STORAGE)) => {
                tracing::warn!(%to, "failed to send a snapshot: the receiver has no room for it");
                tokio::time::sleep(NO_ROOM_PAUSE).await;
                // Two such receivers would keep this state in turns, and never be offered a smaller one.
                peers.drop_snapshot();
                break;
            }
            Err(error) => {
                let error = anyhow::Error::new(error);
                tracing::warn!(%to, index = index.0, "failed to send a snapshot: {error:#}");
                failures = if offset_max > before { 1 } else { failures + 1 };
                // The disk of the receiver may be full.
                tokio::time::sleep(SNAPSHOT_PAUSE_MIN * 2_u32.pow(failures - 1)).await;
                if failures == SNAPSHOT_ATTEMPTS {
                    break;
                }
            }
        }
    }
    Ok(false)
}

/// Raises `offset_max` to what the receiver has at the beginning.
async fn send_rest(
    peers: &Peers,
    to: MemberId,
    url: &Url,
    snapshot: &OutgoingSnapshot,
    offset_max: &mut u64,
) -> Result<(), SendError> {
    let name = SnapshotName::from(snapshot.entry).to_string();
    let name = name.strip_suffix(".snap").unwrap_or(&name);
    let path = format!("{PATH}/snapshot/{name}/{}", snapshot.view_id);
    let (mut sender, connected) = connect(peers, url).await?;
    let ask =
        request(peers, to, url, "GET", &path).body(PeerBody::Right(axum::body::Body::empty()));
    let answer = sender.send_request(ask.expect("all parts are valid"));
    let answer =
        tokio::time::timeout(SNAPSHOT_STALL, answer).await.map_err(|_| SendError::Stalled)??;
    if !answer.status().is_success() {
        return Err(SendError::Refused(answer.status()));
    }
    let takes_files = answer.headers().get(FILES).is_some_and(|format| format == FILES_FORMAT);
    let files = snapshot.files.as_ref().filter(|_| takes_files);
    let answer = answer.into_body().collect().await?.to_bytes();
    drop(connected);
    if answer == COMPLETE {
        return Ok(());
    }
    let offset = std::str::from_utf8(&answer).ok().and_then(|text| text.parse().ok());
    let offset: u64 = offset.ok_or(SendError::Answer)?;
    *offset_max = offset.max(*offset_max);
    let source = match files {
        Some(files) => {
            tracing::info!(%to, offset, bytes = files.total_bytes(), "sending the files of the engine");
            Source::Files(FileSource::new(Arc::clone(files), offset).map_err(SendError::Thread)?)
        }
        None => Source::Stream(SnapshotSource::new(
            Arc::clone(&snapshot.view),
            peers.0.cluster,
            offset,
        )?),
    };

    let total_bytes = match &source {
        Source::Stream(stream) => stream.total_bytes(),
        Source::Files(_) => files.map_or(0, |files| files.total_bytes()),
    };
    let is_remote = peers.0.links.lock().get(&to).is_some_and(Link::is_remote);
    let StateParts { parts, mut failed, flow } = read_state(peers, source, is_remote)?;
    let (mut sender, _connected) = connect(peers, url).await?;
    let rest = request(peers, to, url, "POST", &format!("{path}/{offset}"))
        .header(TOTAL_BYTES, total_bytes);
    let rest = if is_remote { rest.header(FRAMED, "lz4") } else { rest };
    let body = axum::body::Body::new(StreamBody::new(ReceiverStream::new(parts)));
    let rest = rest.body(PeerBody::Right(body));
    let answer = tokio::select! {
        answer = sender.send_request(rest.expect("all parts are valid")) => answer,
        () = flow.stalled() => return Err(SendError::Stalled),
    };
    if let Ok(error) = failed.try_recv() {
        return Err(SendError::State(error));
    }
    let answer = answer?;
    if answer.status().is_success() { Ok(()) } else { Err(SendError::Refused(answer.status())) }
}

enum Source {
    Stream(SnapshotSource),
    Files(FileSource),
}

impl Source {
    fn next_part(&mut self) -> Result<Option<Bytes>, EngineError> {
        match self {
            Source::Stream(source) => source.next_part(),
            Source::Files(source) => source.next_part(),
        }
    }
}

/// A state on its way to another member.
struct StateParts {
    /// An error breaks the connection, so that the receiver does not take the parts for the whole state.
    parts: mpsc::Receiver<Result<Frame<Bytes>, Unreadable>>,
    /// Why the state cannot be read.
    failed: oneshot::Receiver<EngineError>,
    flow: Flow,
}

/// Shows whether the receiver takes parts.
struct Flow {
    queue: mpsc::WeakSender<Result<Frame<Bytes>, Unreadable>>,
    has_moved: Arc<AtomicBool>,
}

impl Flow {
    /// Returns when the queue is full, and has taken no part for [`SNAPSHOT_STALL`].
    async fn stalled(&self) {
        let is_full = || self.queue.upgrade().is_some_and(|queue| queue.capacity() == 0);
        while self.has_moved.swap(false, Ordering::Relaxed) || !is_full() {
            tokio::time::sleep(SNAPSHOT_STALL).await;
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the state cannot be read")]
struct Unreadable;

/// Reads the state on a thread of its own.
fn read_state(
    peers: &Peers,
    mut source: Source,
    is_compressed: bool,
) -> Result<StateParts, SendError> {
    let (parts, receiver) = mpsc::channel(SNAPSHOT_PARTS_WAITING);
    let (failing, failed) = oneshot::channel();
    let rate = peers.0.snapshot_rate;
    let has_moved = Arc::new(AtomicBool::new(true));
    let flow = Flow { queue: parts.downgrade(), has_moved: Arc::clone(&has_moved) };
    let read = move || {
        let (mut sent, begun) = (0, Instant::now());
        let mut compressor = is_compressed.then(Compressor::new);
        loop {
            let part = match source.next_part() {
                Ok(Some(part)) => match &mut compressor {
                    Some(compressor) => compressed(&part, compressor),
                    None => part,
                },
                Ok(None) => return,
                Err(error) => {
                    // The connection may be gone.
                    let _ = (failing.send(error), parts.blocking_send(Err(Unreadable)));
                    return;
                }
            };
            sent += part.len() as u64;
            has_moved.store(true, Ordering::Relaxed);
            if parts.blocking_send(Ok(Frame::data(part))).is_err() {
                return; // The connection is gone.
            }
            if let Some(rate) = rate {
                let due = Duration::from_millis(sent.saturating_mul(1000) / rate);
                std::thread::sleep(due.saturating_sub(begun.elapsed()));
            }
        }
    };
    thread_group::spawn("snapshot-sender", read).map_err(SendError::Thread)?;
    Ok(StateParts { parts: receiver, failed, flow })
}

fn compressed(part: &[u8], compressor: &mut Compressor) -> Bytes {
    let mut framed = BytesMut::new();
    frames::put(part, &mut framed);
    frames::compress(&framed, compressor).freeze()
}

/// The parts in a body with the header [`FRAMED`]. A damaged frame counts as a broken connection.
pub(super) fn decompressed(body: axum::body::Body) -> axum::body::Body {
    let next = async |(mut body, mut reader): (axum::body::Body, FrameReader)| loop {
        if let Some(part) = reader.next().map_err(axum::Error::new)? {
            return Ok::<_, axum::Error>(Some((part, (body, reader))));
        }
        match body.frame().await.transpose()? {
            Some(frame) => reader.push(frame.data_ref().map_or(&[], |bytes| bytes)),
            None => return Ok(None),
        }
    };
    axum::body::Body::from_stream(try_unfold((body, FrameReader::default()), next))
}

impl Receiving {
    pub(super) fn new(files: SnapshotFiles) -> Receiving {
        Receiving { files, received: Default::default(), transfer: Default::default() }
    }

    pub(super) fn takes_engine_files(&self) -> bool {
        self.files.takes_engine_files()
    }

    /// How much of a snapshot has arrived. The sender asks before it sends the rest on another connection.
    pub(super) async fn progress(&self, transfer: TransferId) -> String {
        self.transfer.lock().cancel();
        let received = self.received.lock().await;
        // Whoever has sent it: the data is that of the entry. If the directory cannot be listed, the transfer says why.
        if self.files.has_received(transfer.entry.into()).unwrap_or(false) {
            return COMPLETE.to_owned();
        }
        received.progress(transfer).to_string()
    }

    /// Receives the rest of a snapshot, and makes it durable. If the connection breaks, it keeps what has arrived: it must
    /// not be dropped before it ends. [`ReceivingSnapshot::check_room`] explains `needs_copy`.
    pub(super) async fn receive<B>(
        &self,
        transfer: TransferId,
        offset: u64,
        needs_copy: bool,
        mut body: B,
    ) -> Result<(), PartError>
    where
        B: Body<Data = Bytes> + Unpin,
    {
        let mut received = self.received.lock().await;
        let (begun, ended) = (Instant::now(), CancellationToken::new());
        *self.transfer.lock() = ended.clone();
        let mut snapshot = match received.resume(transfer, offset)? {
            Some(snapshot) => snapshot,
            None => self.files.receive(transfer.entry.into()).map_err(ReceiveError::from)?,
        };
        let (parts, mut waiting) = mpsc::channel::<Bytes>(SNAPSHOT_PARTS_WAITING);
        let write = task::spawn_blocking(move || {
            while let Some(bytes) = waiting.blocking_recv() {
                snapshot.append(&bytes)?;
                snapshot.check_room(needs_copy)?;
            }
            Ok::<_, ReceiveError>(snapshot)
        });
        let is_whole = loop {
            let frame = tokio::select! {
                frame = body.frame() => frame,
                () = ended.cancelled() => break false,
            };
            match frame {
                Some(Ok(frame)) => {
                    let Ok(bytes) = frame.into_data() else { continue };
                    if parts.send(bytes).await.is_err() {
                        break false; // The thread has failed, and says why.
                    }
                }
                Some(Err(_)) => break false,
                None => break true,
            }
        };
        drop(parts);
        let snapshot = match write.await.map_err(|_| PartError::Panicked)? {
            Ok(snapshot) => snapshot,
            Err(error) => {
                // It takes space that the log may need.
                self.files.discard_parts().map_err(ReceiveError::from)?;
                return Err(error.into());
            }
        };
        if !is_whole {
            let bytes = snapshot.bytes();
            received.interrupt(transfer, bytes, snapshot);
            return Err(PartError::Broken(bytes));
        }
        let written = Instant::now();
        let finished = task::spawn_blocking(move || snapshot.finish()).await;
        if let Err(error) = finished.map_err(|_| PartError::Panicked)? {
            self.files.discard_parts().map_err(ReceiveError::from)?;
            return Err(error.into());
        }
        METRICS.peers.snapshot_syncs.observe(written.elapsed().as_secs_f64());
        METRICS.peers.snapshot_saves.observe(begun.elapsed().as_secs_f64());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use state::ClusterId;
    use state::checkpoint::CheckpointWriter;
    use state::engine::Engine as _;
    use state::engine::memory::MemoryEngine;

    use super::*;

    /// Sends the bytes, and breaks the connection after them unless they are the last.
    async fn send(
        receiving: &Receiving,
        transfer: TransferId,
        offset: usize,
        bytes: &[u8],
        is_last: bool,
    ) -> Result<(), PartError> {
        let mut frames = vec![Ok(Frame::data(Bytes::copy_from_slice(bytes)))];
        frames.extend((!is_last).then(|| Err(io::Error::from(io::ErrorKind::ConnectionReset))));
        let body = StreamBody::new(tokio_stream::iter(frames));
        receiving.receive(transfer, offset as u64, false, body).await
    }

    #[tokio::test]
    async fn a_transfer_goes_on_with_the_same_view_and_begins_anew_with_another() {
        let folder = tempfile::tempdir().expect("a folder");
        let files = SnapshotFiles::open(folder.path()).expect("a folder");
        let receiving = Receiving::new(files.clone());
        let view = MemoryEngine::new().view();
        let mut writer = CheckpointWriter::new(view, ClusterId(7)).expect("a state");
        let mut bytes = Vec::new();
        while let Some(chunk) = writer.next_chunk().expect("memory") {
            bytes.extend(chunk);
        }
        let entry = EntryId::default();
        let [first, second] = [1, 2].map(|view_id| TransferId { entry, view_id });

        let broken = send(&receiving, first, 0, &bytes[..100], false).await;
        assert!(matches!(broken, Err(PartError::Broken(100))), "{broken:?}");
        assert_eq!(receiving.progress(first).await, "100");
        assert_eq!(receiving.progress(second).await, "0");
        let joined = send(&receiving, second, 100, &bytes[100..], true).await;
        assert!(
            matches!(joined, Err(PartError::Offset(WrongOffset { expected: 0, .. }))),
            "{joined:?}"
        );

        let broken = send(&receiving, second, 0, &bytes[..200], false).await;
        assert!(matches!(broken, Err(PartError::Broken(200))), "{broken:?}");
        send(&receiving, second, 200, &bytes[200..], true).await.expect("it is whole");
        // Whoever has sent it: the data is that of the entry.
        assert_eq!(receiving.progress(first).await, COMPLETE);
        // It is sent again after an installation has used it up.
        files.adopt(entry.into()).expect("it has arrived");
        assert_eq!(receiving.progress(first).await, "0");
    }
}
