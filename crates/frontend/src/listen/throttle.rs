//! Slows down a client that sends HTTP/2 frames which cost processor time and serve no request.
//!
//! ```text
//! socket ─▶ UselessFrames counts ─▶ Pace of the address ── too many ─▶ the connection pauses before its next read
//! ```
//!
//! The connection stays open, because its client would open another one at once. Other connections of the address do not pause
//! unless they send many such frames as well.

use std::io;
use std::num::NonZeroU32;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use admission::pace::Pace;
use telemetry::metrics::METRICS;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use super::pings;
use super::useless_frames::UselessFrames;

/// Bytes that a connection reads between two such pauses: about twenty requests.
const THROTTLED_READ_BYTES: usize = 512;

/// Useless frames that each connection may send, whatever others at its address do.
const FREE_USELESS_FRAMES: u32 = 16;

#[derive(Debug)]
pub(super) struct ThrottledSocket<S> {
    socket: S,
    frames: UselessFrames,
    /// Useless frames that do not count. Each write of the server adds one.
    free_frames: u32,
    pace: Pace,
    /// A second divided by the allowed rate.
    frame_cost: Duration,
    /// Whether the next read is short, so that the work between two pauses is short.
    is_throttled: bool,
    pause: Option<Pin<Box<Sleep>>>,
}

impl<S> ThrottledSocket<S> {
    /// `rate` is in useless frames per second; `None` means no limit.
    pub(super) fn new(socket: S, pace: Pace, rate: Option<NonZeroU32>) -> ThrottledSocket<S> {
        ThrottledSocket {
            socket,
            frames: UselessFrames::default(),
            free_frames: FREE_USELESS_FRAMES,
            is_throttled: !pace.add(Duration::ZERO).is_zero(),
            pace,
            frame_cost: rate.map_or(Duration::ZERO, |rate| Duration::from_secs(1) / rate.get()),
            pause: None,
        }
    }

    /// Closes the connection of a client that pings more often; see [`pings`].
    pub(super) fn with_ping_interval(mut self, interval_min: Duration) -> ThrottledSocket<S> {
        self.frames.pings.interval_min = interval_min;
        self
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for ThrottledSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(context));
            self.pause = None;
        }
        let before = buffer.filled().len();
        if self.is_throttled {
            let part = buffer.initialize_unfilled_to(buffer.remaining().min(THROTTLED_READ_BYTES));
            let mut part = ReadBuf::new(part);
            ready!(Pin::new(&mut self.socket).poll_read(context, &mut part))?;
            let read_bytes = part.filled().len();
            buffer.advance(read_bytes);
        } else {
            ready!(Pin::new(&mut self.socket).poll_read(context, buffer))?;
        }
        let count = self.frames.count(&buffer.filled()[before..], Instant::now());
        if self.frames.pings.are_too_many() {
            METRICS.refused("pings");
            // The HTTP/2 library cannot send this reason. A client that does not read loses the connection without it.
            let refusal = pings::refusal(self.frames.newest_stream);
            let _ = Pin::new(&mut self.socket).poll_write(context, &refusal);
            let _ = Pin::new(&mut self.socket).poll_flush(context);
            buffer.set_filled(before);
            return Poll::Ready(Err(io::Error::other("too many pings")));
        }
        let free = count.min(self.free_frames);
        self.free_frames -= free;
        let count = count - free;
        let pause = if count > 0 { self.pace.add(self.frame_cost * count) } else { Duration::ZERO };
        self.is_throttled = !pause.is_zero();
        if self.is_throttled {
            METRICS.refused("useless_frames");
            self.pause = Some(Box::pin(tokio::time::sleep(pause)));
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ThrottledSocket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        let bytes = ready!(Pin::new(&mut self.socket).poll_write(context, buffer))?;
        self.frames.server_has_written(bytes);
        self.free_frames = FREE_USELESS_FRAMES.min(self.free_frames + 1);
        Poll::Ready(Ok(bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[tokio::test(start_paused = true)]
async fn a_flood_is_read_at_the_allowed_rate_and_other_connections_at_once() {
    let pace = super::sources::Sources::new(1).frame_pace(None);
    let seconds_to_read = async |frame: &[u8], count: usize| {
        let (begun, bytes) = (
            tokio::time::Instant::now(),
            [super::authority::PREFACE, &frame.repeat(count)].concat(),
        );
        let socket = tokio::io::join(&bytes[..], tokio::io::sink());
        let mut socket = ThrottledSocket::new(socket, pace.clone(), NonZeroU32::new(1000));
        let mut read = Vec::new();
        tokio::io::copy(&mut socket, &mut read).await.expect("memory");
        assert!(read == bytes);
        begun.elapsed().as_secs()
    };
    let (empty, useful) = (b"\0\0\0\0\0\0\0\0\x01", b"\0\0\x01\0\0\0\0\0\x01x");
    assert_eq!(seconds_to_read(empty, 100_000).await, 0, "the burst");
    assert_eq!(seconds_to_read(empty, 5500).await, 5, "a new connection has no new burst");
    assert_eq!(seconds_to_read(useful, 100_000).await, 0);
}
