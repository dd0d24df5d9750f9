//! The limits that several modules share, or that depend on each other.

use std::time::Duration;

/// Longer durations mean "forever". The clock can represent them.
pub(crate) const DURATION_MAX: Duration = Duration::from_secs(30 * 365 * 24 * 60 * 60);

/// The bytes that wait in this process for a program that does not read them, for example the events of one watch.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// The same for all streams of a connection: the maximum of HTTP/2, because otherwise some paused watches would block all
/// other requests.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;

/// A lease is renewed this many times before it would expire.
pub(crate) const RENEWALS_PER_TTL: u32 = 3;
