//! Reads and encodes a large response as its client takes it.
//!
//! ```text
//! reserve ─▶ wait for a place ─▶ read ─▶ encode ─▶ the transport writes and drops the piece
//!                  ▲───────────────────────────────────────────────┘
//! ```
//!
//! All memory is reserved before the first byte, so no response is refused halfway. A client that
//! stops reading keeps a few pieces, and a [hold](admission::holds) on the rest.

use std::sync::Arc;

use admission::holds::Held;
use admission::{Pool, Reservation, with_reservation};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, try_unfold};
use futures_util::{StreamExt as _, TryStreamExt as _};
use state::engine::{EngineError, EngineView};
use state::gaps::KeyValues as _;
use telemetry::metrics::METRICS;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use watch::LargeResponse;

use super::large_message::LargeMessage;
use super::response_values::{Unread, WHOLE_LIST_BYTES};
use crate::error::too_large_for_memory;
use crate::limits::memory_budget::MemoryBudget;
use crate::{Caller, EtcdError, KeyspaceApi, Result};

/// The size of a piece, unless one value is larger.
pub const PIECE_BYTES: usize = 128 << 10;

/// A piece is larger than that only if so many of its size would fit into the budget.
const PIECES_PER_BUDGET: u64 = 256;

/// No client takes a larger message, and etcd sends none.
pub const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// So many pieces of a list are read side by side: a thread reads one value at a time.
const READS_MAX: usize = 2;
/// The pieces of one response that are in memory: those, and one that is being sent.
const PIECES_MAX: usize = READS_MAX + 1;

/// The bytes of a response. They carry its reservation, and the next ones wait until they are dropped.
pub type Pieces = BoxStream<'static, Result<Bytes>>;

/// The memory of one response.
#[derive(Clone)]
struct Window {
    places: Arc<Semaphore>,
    memory: Arc<Reservation>,
}

/// What one piece keeps until it has been sent.
struct Place {
    _permit: OwnedSemaphorePermit,
    _memory: Arc<Reservation>,
}

impl KeyspaceApi {
    /// The bytes of a message that was made of a [`PartialReply`](crate::PartialReply).
    ///
    /// # Errors
    /// There is no memory for it.
    pub fn pieces<'a>(
        &'a self,
        caller: &'a Caller,
        message: LargeMessage,
        mut unread: Unread,
    ) -> BoxFuture<'a, Result<Pieces>> {
        let piece_bytes =
            if unread.has_gaps() { read_piece_bytes(caller.memory()) } else { PIECE_BYTES };
        let bytes = Window::bytes(message.encoded_len(), piece_bytes.max(message.kv_bytes_max));
        let keys_bytes = unread.charge_keys(caller.memory(), message.kvs_count);

        let threads = unread.has_gaps().then(|| self.shared.readers.clone());
        let rest = self.store.keep_response(None, (message, unread.view.take()));

        Box::pin(async move {
            let window = caller.memory().reserve_large(bytes, keys_bytes?).await.map(Window::new);
            let window = window.map_err(|error| unread.failure(error))?;

            let reads =
                try_unfold((window, rest, threads), move |(window, rest, threads)| async move {
                    if rest.with(|(message, _)| message.encoded_len())? == 0 {
                        return Ok(None);
                    }
                    let place = window.place().await;
                    let piece = rest.with(|(message, _)| message.split_piece(piece_bytes))?;
                    let read = read_piece(piece, place, rest.clone(), threads.clone());
                    Ok::<_, EtcdError>(Some((read, (window, rest, threads))))
                });
            Ok(reads.try_buffered(READS_MAX).boxed())
        })
    }

    /// The framed messages of a watcher for a large revision.
    pub(super) async fn event_pieces(
        &self,
        memory: &MemoryBudget,
        response: Box<LargeResponse>,
    ) -> Result<Pieces> {
        let threads = self.shared.readers.clone();
        let held = self.store.keep_response(response.held_revision(), response);
        let size = step(&threads, &held, LargeResponse::measure).await?;
        if size.message_bytes_max > MESSAGE_BYTES_MAX {
            return Err(too_large_for_memory());
        }

        let bytes = Window::bytes(
            size.events_count * size.event_bytes_max,
            PIECE_BYTES.max(size.event_bytes_max),
        );
        let window =
            memory.reserve_large(bytes + size.memory_bytes as u64, 0).await.map(Window::new);
        // After this error, clients create their watchers again.
        let window = window.map_err(|_| EtcdError::Timeout)?;

        step(&threads, &held, LargeResponse::find_previous).await?;
        let rest = self.store.keep_response(None, held.into_inner().ok_or(EtcdError::HoldEnded)?);
        METRICS.watches.events.inc_by(size.events_count as u64);

        let pieces = try_unfold((window, rest, threads), |(window, rest, threads)| async move {
            let place = window.place().await;
            let piece = step(&threads, &rest, |rest| rest.next_piece(PIECE_BYTES)).await?;
            Ok(piece.map(|piece| (with_reservation(piece.into(), place), (window, rest, threads))))
        });
        Ok(pieces.boxed())
    }
}

/// Values that lie together on the disk are read faster together, so a piece grows with its budget.
fn read_piece_bytes(memory: &MemoryBudget) -> usize {
    let bytes = usize::try_from(memory.unread().lists.available() / PIECES_PER_BUDGET);
    bytes.unwrap_or(usize::MAX).clamp(PIECE_BYTES, WHOLE_LIST_BYTES)
}

/// Without `threads`, the piece has no gaps.
async fn read_piece(
    mut piece: LargeMessage,
    place: Place,
    rest: Held<(LargeMessage, Option<Arc<dyn EngineView>>)>,
    threads: Option<Pool>,
) -> Result<Bytes> {
    let Some(threads) = threads else { return Ok(with_reservation(piece.encode().into(), place)) };

    let read = move |_| {
        // Taken only now, so that queued work keeps no view after the hold has ended.
        if let Some(view) = rest.with(|(_, view)| view.clone())? {
            piece.read_from(&*view)?;
        }
        Ok(with_reservation(piece.encode().into(), place))
    };
    threads.run_boxed(read).await?
}

async fn step<T: Send + 'static>(
    threads: &Pool,
    response: &Held<Box<LargeResponse>>,
    step: fn(&mut LargeResponse) -> Result<T, EngineError>,
) -> Result<T> {
    let response = response.clone();
    Ok(threads.run_boxed(move |_| response.with(|response| step(response))?).await??)
}

impl Window {
    /// The memory of the pieces of a response.
    fn bytes(response_bytes: usize, piece_bytes: usize) -> u64 {
        response_bytes.min(PIECES_MAX * piece_bytes) as u64
    }

    fn new(memory: Reservation) -> Window {
        Window { places: Arc::new(Semaphore::new(PIECES_MAX)), memory: Arc::new(memory) }
    }

    async fn place(&self) -> Place {
        let permit = Arc::clone(&self.places).acquire_owned().await.expect("it is never closed");
        Place { _permit: permit, _memory: Arc::clone(&self.memory) }
    }
}
