//! Counts the HTTP/2 frames of a client that cost processor time and serve no request.
//!
//! | frame | counts as |
//! |---|---|
//! | the reset of a new request that cannot have been answered (*rapid reset*) | one |
//! | more resets than requests, more window updates than answers can need | one each |
//! | data without bytes, or with padding only, that does not end its stream | one |
//! | headers above the usual size | one for each further KiB |
//! | a continuation of headers | one, and one for each KiB |
//! | pings, settings, priorities and unknown frames | one, after the first few of a read |
//!
//! It reads only the heads of frames and the length of padding. It also passes the frames to
//! [`LateStreams`], so that they are split only once.

use std::time::{Duration, Instant};

use api::limits::memory_budget::USUAL_HEADER_BYTES;

use super::frames::{
    ACK, FrameHead, FrameSplitter, HEADERS, KIND_AT, PADDED, PING, Piece, WINDOW_UPDATE,
};
use super::late_streams::{LateStreams, UNKNOWN_KIND};

/// A request that is cancelled after this time may have reached its deadline.
const RAPID_RESET_TIME: Duration = Duration::from_millis(50);

/// Pings, settings and priorities that honest clients send together.
const CONTROL_FRAMES_PER_READ: u32 = 8;

/// Types of frames.
const DATA: u8 = 0;
const RESET: u8 = 3;
const CONTINUATION: u8 = 9;
/// A flag of `DATA`.
const END_STREAM: u8 = 1;

#[derive(Debug, Default)]
pub(super) struct UselessFrames {
    splitter: FrameSplitter,
    late_streams: LateStreams,
    /// The length of a `DATA` frame that does not end its stream, if the next byte is the length of its padding.
    padded_length: Option<u32>,
    pub(super) newest_stream: u32,
    /// Streams up to this one may have been answered, or are old enough for a deadline.
    cancellable_stream: u32,
    /// When it was last raised for the age of the streams.
    raised_at: Option<Instant>,
    /// One for each request.
    resets_left: u64,
    /// Two for each request, and one for every fourth byte of the answers.
    window_updates_left: u64,
    /// In this read.
    control_frames: u32,
    /// Pings in this read.
    pub(super) pings: u32,
}

impl UselessFrames {
    /// Counts the useless frames whose head ends in `bytes`, which follow those of the last call.
    pub(super) fn count(&mut self, mut bytes: &mut [u8], now: Instant) -> u32 {
        if self.raised_at.take_if(|since| now >= *since + RAPID_RESET_TIME).is_some() {
            self.cancellable_stream = self.newest_stream;
        }
        self.raised_at.get_or_insert(now);
        (self.control_frames, self.pings) = (0, 0);
        let mut count = 0;
        while let Some((piece, length)) = self.splitter.next(bytes) {
            if let Some(payload_bytes) = self.padded_length.take() {
                count += u32::from(u32::from(bytes[0]) + 1 >= payload_bytes);
            }
            match piece {
                Piece::Head(head) => {
                    if self.late_streams.hides(&head) {
                        bytes[KIND_AT] = UNKNOWN_KIND;
                    }
                    count += self.begin_frame(head);
                }
                Piece::Payload { .. } => {
                    self.late_streams.read_payload(&bytes[..length], self.newest_stream);
                }
                Piece::Incomplete | Piece::Http1 => {}
            }
            bytes = &mut bytes[length..];
        }
        count
    }

    /// So many of the last bytes begin a frame that may have to be changed. The next call of
    /// [`UselessFrames::count`] must get them again.
    pub(super) fn take_back_head(&mut self) -> usize {
        if self.late_streams.is_draining() { self.splitter.take_back_head() } else { 0 }
    }

    pub(super) fn server_has_written(&mut self, bytes: usize) {
        self.cancellable_stream = self.newest_stream;
        self.window_updates_left += bytes as u64 / 4;
    }

    /// Returns what the frame counts as.
    fn begin_frame(&mut self, FrameHead { length, kind, flags, stream }: FrameHead) -> u32 {
        match kind {
            DATA if flags & END_STREAM != 0 => 0,
            DATA => {
                self.padded_length = (length > 0 && flags & PADDED != 0).then_some(length);
                u32::from(length == 0)
            }
            HEADERS => {
                self.newest_stream = self.newest_stream.max(stream);
                self.resets_left += 1;
                self.window_updates_left += 2;
                length.saturating_sub(USUAL_HEADER_BYTES) / 1024
            }
            CONTINUATION => 1 + length / 1024,
            RESET => {
                u32::from(!take_one(&mut self.resets_left) || stream > self.cancellable_stream)
            }
            WINDOW_UPDATE => u32::from(!take_one(&mut self.window_updates_left)),
            _ => {
                self.pings += u32::from(kind == PING && flags & ACK == 0);
                self.control_frames += 1;
                u32::from(self.control_frames > CONTROL_FRAMES_PER_READ)
            }
        }
    }
}

/// Returns whether one was left.
fn take_one(left: &mut u64) -> bool {
    std::mem::replace(left, left.saturating_sub(1)) > 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listen::frames::PREFACE;

    fn frame(kind: u8, stream: u8, length: u16) -> Vec<u8> {
        let [middle, low] = length.to_be_bytes();
        [vec![0, middle, low, kind, 0, 0, 0, 0, stream], vec![0; length.into()]].concat()
    }

    #[test]
    fn the_count_does_not_depend_on_how_the_bytes_are_cut() {
        let useless =
            [frame(CONTINUATION, 1, 2048), frame(DATA, 1, 0), frame(RESET, 1, 4)].concat();
        let bytes = [PREFACE, &frame(HEADERS, 1, 90), &useless, &frame(DATA, 3, 50)].concat();
        for piece in 1..100 {
            let (mut frames, now) = (UselessFrames::default(), Instant::now());
            assert_eq!(
                bytes.chunks(piece).map(|read| frames.count(&mut read.to_vec(), now)).sum::<u32>(),
                5
            );
        }
    }

    #[test]
    fn padding_is_no_data() {
        for (payload, expected) in [(&[0][..], 1), (&[2, 0, 0], 1), (&[1, b'x', 0], 0)] {
            let length = u8::try_from(payload.len()).expect("it is short");
            let bytes = [PREFACE, &[0, 0, length, DATA, PADDED, 0, 0, 0, 1], payload].concat();
            for piece in [1, bytes.len()] {
                let (mut frames, now) = (UselessFrames::default(), Instant::now());
                let count: u32 =
                    bytes.chunks(piece).map(|read| frames.count(&mut read.to_vec(), now)).sum();
                assert_eq!(count, expected, "{payload:?}");
            }
        }
    }

    #[test]
    fn a_request_may_be_cancelled_once_after_an_answer_or_a_deadline() {
        let (mut frames, now) = (UselessFrames::default(), Instant::now());
        assert_eq!(
            frames.count(&mut [PREFACE, &frame(HEADERS, 1, 9000)].concat(), now),
            0,
            "a long token"
        );
        frames.server_has_written(100);
        assert_eq!(frames.count(&mut frame(RESET, 1, 4).repeat(3), now), 2);
        assert_eq!(frames.count(&mut frame(HEADERS, 3, 90), now), 0);
        assert_eq!(frames.count(&mut frame(RESET, 3, 4), now + RAPID_RESET_TIME), 0);
        assert_eq!(frames.count(&mut frame(WINDOW_UPDATE, 0, 4).repeat(30), now), 1);
    }

    #[test]
    fn http1_has_no_frames() {
        let mut request = [b"PUT /kv/a", &[0; 900][..]].concat();
        assert_eq!(UselessFrames::default().count(&mut request, Instant::now()), 0);
    }
}
