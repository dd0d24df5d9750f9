//! Limits of the gRPC services, each with its unit and its reason.

use std::time::Duration;

use api::WHOLE_LIST_BYTES;

/// Election timeouts without a leader after which the streams of clients end that need one; etcd's number.
pub const NO_LEADER_SAMPLES: u32 = 3;

/// What gRPC's framing and metadata may add to a request of the configured size; etcd's number.
pub const GRPC_OVERHEAD_BYTES: usize = 512 << 10;

/// Bytes of key-values in one message of a range stream, and of one step of its work. At most two of them
/// are in memory.
pub const STREAM_CHUNK_BYTES: usize = 128 << 10;

/// Bytes of the first message of a range stream: small, so that the client can start early.
pub const STREAM_FIRST_CHUNK_BYTES: usize = 16 << 10;

/// Responses with up to this many bytes of key-values are encoded at once.
pub const WHOLE_RESPONSE_BYTES: usize = WHOLE_LIST_BYTES;

/// Bytes of key-values in each chunk of a larger response.
pub const CHUNK_BYTES: usize = STREAM_CHUNK_BYTES;

/// The time a long stream works between two decisions whether to pause: a put may wait this long. A pause takes at
/// least a millisecond, the resolution of the runtime's clock.
pub const WORK_MIN: Duration = Duration::from_micros(250);

/// The longest time of one item that counts as work: a message of [`STREAM_CHUNK_BYTES`] takes this long to encode
/// and send. More is waiting for the client.
pub const ITEM_TIME_MAX: Duration = Duration::from_micros(200);

/// Bytes of a stream's messages that are not charged: an open stream takes as much memory anyway, and most events
/// are smaller.
pub const UNCHARGED_BYTES_MAX: usize = 512;

/// Bytes of watch responses that are given to the connection together. A client that stops reading
/// holds about two of them.
pub const WATCH_OUTBOX_BYTES: usize = 256 << 10;

/// Watch responses that are given to the connection together: bounds the time that a stream works without
/// reading its requests.
pub const WATCH_OUTBOX_RESPONSES: usize = 1024;

/// Requests of a watch stream that are handled together if they have arrived: their responses stay far below
/// [`WATCH_OUTBOX_BYTES`], and the thread serves others after some 50 µs.
pub const WATCH_REQUESTS_TOGETHER: usize = 64;

/// Keep-alives of one stream that are renewed together if they have arrived. The thread serves others after some 200 µs.
pub const KEEP_ALIVES_TOGETHER: usize = 256;

/// Memory that is charged for each keep-alive of such a group: its future and its query.
pub const KEEP_ALIVE_BYTES: u64 = 1 << 10;

/// Bytes in front of each message: whether it is compressed, and its length.
pub const PREFIX_BYTES: usize = 5;

/// A request of up to so many bytes cannot have too many fields: each takes two bytes at least.
pub(super) const UNCOUNTED_REQUEST_BYTES: usize = 32 << 10;
