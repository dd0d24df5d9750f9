//! Watching: which streams receive which changes.
//!
//! ```text
//!  applier                │ queue, bounded │  one task per gRPC stream
//!  turn's events ─▶ WatchHub ──┼─▶ Arc<batch> ──┼─▶ WatchStream ─▶ Outbox ─▶ transport
//!                     ▲        │                │     │    ▲
//!                     └────────┼── HubInput ◀───┼─────┘    └ History, if deliveries were lost
//! ```
//!
//! The applier sends one message per interested *stream*: it finds the streams by key and range
//! and gives each the same [`EventBatch`]. The task of the stream does the rest: it matches watchers,
//! filters events, and assembles responses from records that all streams share. A
//! stream that cannot keep up loses its deliveries and nothing else: its watchers read history instead
//! until they have caught up.
//!
//! # Example
//!
//! ```
//! use state::Revision;
//! use watch::{HubInput, StreamId, StreamInput, HubRequestId, WatchHub};
//!
//! let mut hub = WatchHub::new(Revision(1));
//! let (stream, request_id) = (StreamId(7), HubRequestId(1));
//! let range = state::KeyRange::single("a");
//! let answer = hub.handle(HubInput::Watch { stream, range, from: Revision(2), request_id });
//! // From now on the stream gets the changes of "a" after revision 1.
//! let Some((to, StreamInput::Reached { revision, .. })) = answer else { panic!() };
//! assert_eq!((to, revision), (stream, Revision(1)));
//! ```
//!
//! # Guarantees for each watcher
//!
//! It gets every change of its range from its start on, once and in order; all changes of one revision
//! in one response (or its fragments); nothing after its cancellation; a progress notification at R only
//! after everything up to R. A change is lost only if it was compacted before it could be sent; the
//! watcher is then canceled with that reason. A compaction of revisions in which the hub knows its range
//! to be unchanged does not cancel it.
//!
//! # What it does not do
//!
//! Watchers are neither replicated nor durable: clients create them again after a reconnect. There are
//! no channels and no tasks here: the server owns the queues, and [`stream`] describes how it drives a
//! stream.

mod batch;
mod encode;
mod history;
mod hub;
mod interest;
mod large_response;
mod look_back;
mod outbox;
mod quiet;
mod range_tree;
mod request;
mod send;
pub mod stream;
mod watchers;

pub use batch::EventBatch;
pub use encode::Sender;
pub use history::{History, RevisionView};
pub use hub::{Deliveries, HubInput, HubRequestId, StreamId, StreamInput, WatchHub};
pub use large_response::{LargeResponse, ResponseSize};
pub use outbox::{MESSAGE_PREFIX_BYTES, Outbox, Responses};
pub use quiet::NeededChanges;
pub use request::{
    NO_WATCH_ID, REASON_COMPACTED, REASON_DUPLICATE_ID, REASON_EMPTY_RANGE, ReadEverything,
    ReadPermission, WatchCreate, WatchRequest,
};
pub use stream::{FinishedRead, HistoryRead, StreamConfig, WatchStream};

/// Most revisions in one catch-up response: etcd's limit, which clients rely on.
pub const CATCH_UP_REVISIONS_MAX: usize = 1000;
/// Bytes after which a slice of history ends, with a whole revision: the memory of one stream that
/// catches up, and small enough that live watchers of the stream hardly wait for it. Previous values
/// count. A revision that is larger by itself becomes a [`LargeResponse`].
pub const CATCH_UP_BYTES_MAX: usize = 512 * 1024;
/// Responses are split into fragments from this size on, added to that of the largest request.
pub const FRAGMENT_OVERHEAD_BYTES: usize = 512 * 1024;
