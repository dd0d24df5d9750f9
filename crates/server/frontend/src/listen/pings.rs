//! Finds a client that pings more often than `--grpc-keepalive-min-time` allows, by the rule of gRPC.
//!
//! A ping after data of the server is never early: clients measure the bandwidth with it.

use std::time::{Duration, Instant};

use super::frames::FRAME_HEAD_BYTES;

/// Pings that may come too early before a connection is closed; the number of gRPC for Go.
const EARLY_PINGS_MAX: u32 = 2;

const ANSWER_BYTES: usize = FRAME_HEAD_BYTES + 8;

#[derive(Debug, Default)]
pub(super) struct Pings {
    /// Zero means no limit.
    interval_min: Duration,
    /// The last ping, unless the server has sent data since.
    last: Option<Instant>,
    early: u32,
    /// Bytes of answers to pings that the server has not written yet. Everything else counts as data.
    unanswered_bytes: usize,
}

impl Pings {
    pub(super) fn new(interval_min: Duration) -> Pings {
        Pings { interval_min, ..Pings::default() }
    }

    pub(super) fn received(&mut self, now: Instant) {
        self.unanswered_bytes += ANSWER_BYTES;
        let since = self.last.replace(now).map(|last| now.saturating_duration_since(last));
        self.early += u32::from(since.is_some_and(|since| since < self.interval_min));
    }

    pub(super) fn server_has_written(&mut self, bytes: usize) {
        if bytes > self.unanswered_bytes {
            (self.last, self.early) = (None, 0);
        }
        self.unanswered_bytes = self.unanswered_bytes.saturating_sub(bytes);
    }

    pub(super) fn are_too_many(&self) -> bool {
        self.early > EARLY_PINGS_MAX
    }
}

/// The frame `GOAWAY` after which a gRPC client doubles the time between its pings.
pub(super) fn refusal(last_stream: u32) -> Vec<u8> {
    const HEAD: [u8; FRAME_HEAD_BYTES] = [0, 0, 22, 7, 0, 0, 0, 0, 0];
    let reason = u32::from(h2::Reason::ENHANCE_YOUR_CALM);
    [&HEAD[..], &last_stream.to_be_bytes(), &reason.to_be_bytes(), b"too_many_pings"].concat()
}

#[test]
fn only_early_pings_without_data_between_them_count() {
    let interval_min = Duration::from_secs(5);
    let is_refused = |interval: Duration, written_bytes| {
        let (mut pings, begun) = (Pings::new(interval_min), Instant::now());
        (0..4).any(|number| {
            pings.received(begun + number * interval);
            let is_refused = pings.are_too_many();
            pings.server_has_written(written_bytes);
            is_refused
        })
    };
    assert!(is_refused(interval_min / 2, ANSWER_BYTES));
    assert!(!is_refused(interval_min, ANSWER_BYTES));
    assert!(!is_refused(interval_min / 2, ANSWER_BYTES + FRAME_HEAD_BYTES));
}
