//! The socket of a client, as the HTTP library reads it. It slows down a client whose HTTP/2 frames cost CPU time and serve no request.
//! That needs `--max-useless-frames-per-second`, because calls that time out while a member is paused look the same.
//!
//! ```text
//! first bytes, socket ─▶ UselessFrames counts ─▶ the authority is renamed ─▶ library
//!                         └▶ bucket of the address ── too many ─▶ the connection pauses before its next read
//! ```
//!
//! The connection stays open, because its client would open another one at once. Other connections of the address do not pause
//! unless they send many such frames as well.

mod read_ahead;
pub(super) mod silence;

use std::io;
use std::num::NonZeroU32;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use api::limits::memory_budget::MemoryBudget;
use bytes::{Buf as _, BytesMut};
use config::Limits;
use telemetry::metrics::METRICS;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use super::authority::Frames;
use super::frames::FRAME_HEAD_BYTES;
use super::opening::OpenedSocket;
use super::pings::{self, Pings};
use super::useless_frames::UselessFrames;
use read_ahead::ReadAhead;

/// Bytes that a connection reads between two such pauses: about twenty requests.
const THROTTLED_READ_BYTES: usize = 512;

/// Useless frames that each connection may send, whatever others at its address do.
const FREE_USELESS_FRAMES: u32 = 16;

#[derive(Debug)]
pub(super) struct ClientSocket<S> {
    input: ReadAhead<S>,
    /// Checked already, but the library has had no space for them.
    checked_bytes: BytesMut,
    last_read: Instant,
    /// `None` once the client is known to send `host:port`.
    authorities: Option<Frames>,
    frames: UselessFrames,
    /// Useless frames that do not count. Each write of the server adds one.
    free_frames: u32,
    pings: Pings,
    memory: MemoryBudget,
    /// Useless frames per second; `None` means no limit.
    rate: Option<NonZeroU32>,
    /// Whether the next read is short, so that the work between two pauses is short.
    is_throttled: bool,
    pause: Option<Pin<Box<Sleep>>>,
}

impl<S: AsyncRead + Unpin> ClientSocket<S> {
    pub(super) fn new(
        opened: OpenedSocket<S>,
        memory: MemoryBudget,
        limits: &Limits,
    ) -> ClientSocket<S> {
        let rate = limits.useless_frame_rate;
        ClientSocket {
            input: ReadAhead::new(opened),
            checked_bytes: BytesMut::new(),
            last_read: Instant::now(),
            authorities: Some(Frames::default()),
            frames: UselessFrames::default(),
            free_frames: FREE_USELESS_FRAMES,
            pings: Pings::new(limits.ping_interval_min),
            is_throttled: rate.is_some_and(|rate| !memory.client().frames_pause(0, rate).is_zero()),
            memory,
            rate,
            pause: None,
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for ClientSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.checked_bytes.is_empty() {
            if buffer.remaining() >= FRAME_HEAD_BYTES {
                return self.poll_checked(context, buffer);
            }

            // A withheld head must become whole, however little space the library has.
            let mut head = [0; FRAME_HEAD_BYTES];
            let mut head = ReadBuf::new(&mut head);
            ready!(self.poll_checked(context, &mut head))?;
            self.checked_bytes.extend_from_slice(head.filled());
        }

        let taken = self.checked_bytes.len().min(buffer.remaining());
        buffer.put_slice(&self.checked_bytes[..taken]);
        self.checked_bytes.advance(taken);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> ClientSocket<S> {
    /// `buffer` must have space for the head of a frame.
    fn poll_checked(
        &mut self,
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
            ready!(self.input.poll_bytes(context, &mut part))?;
            let read_bytes = part.filled().len();
            buffer.advance(read_bytes);
        } else {
            ready!(self.input.poll_bytes(context, buffer))?;
        }
        self.last_read = Instant::now();
        let now = self.last_read.into_std();
        let count = self.frames.count(&mut buffer.filled_mut()[before..], now);
        let head_bytes = self.frames.take_back_head();
        self.input.withhold(head_bytes, buffer);
        if head_bytes > 0 && buffer.filled().len() == before {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        (0..self.frames.pings).for_each(|_| self.pings.received(now));
        if self.pings.are_too_many() {
            METRICS.refused("pings");
            // The HTTP/2 library cannot send this reason. A client that does not read loses the connection without it.
            let refusal = pings::refusal(self.frames.newest_stream);
            let _ = Pin::new(&mut self.input.socket).poll_write(context, &refusal);
            let _ = Pin::new(&mut self.input.socket).poll_flush(context);
            buffer.set_filled(before);
            return Poll::Ready(Err(io::Error::other("too many pings")));
        }
        if let Some(authorities) = &mut self.authorities
            && !authorities.rewrite(&mut buffer.filled_mut()[before..])
        {
            self.authorities = None;
        }
        let free = count.min(self.free_frames);
        self.free_frames -= free;
        let count = count - free;
        let rate = self.rate.filter(|_| count > 0);
        let pause =
            rate.map_or(Duration::ZERO, |rate| self.memory.client().frames_pause(count, rate));
        self.is_throttled = !pause.is_zero();
        if self.is_throttled {
            METRICS.refused("useless_frames");
            self.pause = Some(Box::pin(sleep(pause)));
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ClientSocket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &[u8],
    ) -> Poll<io::Result<usize>> {
        let bytes = ready!(Pin::new(&mut self.input.socket).poll_write(context, buffer))?;
        self.memory.unread().note_progress();
        self.frames.server_has_written(bytes);
        self.pings.server_has_written(bytes);
        self.free_frames = FREE_USELESS_FRAMES.min(self.free_frames + 1);
        Poll::Ready(Ok(bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.input.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.input.socket).poll_shutdown(context)
    }
}

#[tokio::test(start_paused = true)]
async fn a_flood_is_read_at_the_allowed_rate_and_other_connections_at_once() {
    let memory = MemoryBudget::default();
    let config = config::Config::from_flags(&["--max-useless-frames-per-second=1000"]);
    let limits = config.expect("valid").config.limits;
    let seconds_to_read = async |frame: &[u8], count: usize| {
        let (begun, bytes) =
            (Instant::now(), [super::frames::PREFACE, &frame.repeat(count)].concat());
        let socket = tokio::io::join(&bytes[..], tokio::io::sink());
        let opened = OpenedSocket { first_bytes: BytesMut::new(), socket };
        let mut socket = ClientSocket::new(opened, memory.clone(), &limits);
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

#[tokio::test]
async fn only_updates_of_late_streams_are_hidden_however_the_bytes_are_cut() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::frames::{ACK, HEADERS, PING, PREFACE, WINDOW_UPDATE};
    use super::late_streams::{SHUTDOWN_PING, UNKNOWN_KIND};

    let frame = |kind, flags, stream, payload: &[u8]| {
        let length = u8::try_from(payload.len()).expect("it is short");
        [&[0, 0, length, kind, flags, 0, 0, 0, stream], payload].concat()
    };
    let connection = |late_kind| {
        let update = |kind, stream| frame(kind, 0, stream, &[0, 0, 0, 5]);
        let frames = [
            frame(PING, ACK, 0, b"any ping"),
            frame(HEADERS, 4, 3, b""),
            update(WINDOW_UPDATE, 3),
            frame(PING, ACK, 0, &SHUTDOWN_PING),
            frame(HEADERS, 4, 5, b""),
            update(late_kind, 5),
            update(WINDOW_UPDATE, 3),
            update(WINDOW_UPDATE, 0),
        ];
        [PREFACE, &frames.concat()].concat()
    };

    let limits = config::Config::from_flags(&[]).expect("the defaults").config.limits;
    let sent = connection(WINDOW_UPDATE);
    for (piece_bytes, capacity) in
        (1..=sent.len()).flat_map(|it| (1..=12).map(move |capacity| (it, capacity)))
    {
        let (mut client, socket) = tokio::io::duplex(piece_bytes);
        let opened = OpenedSocket { first_bytes: BytesMut::new(), socket };
        let mut socket = ClientSocket::new(opened, MemoryBudget::default(), &limits);

        let mut read = Vec::new();
        let read_all = async {
            let mut buffer = vec![0; if capacity == 12 { sent.len() } else { capacity }];
            while let count @ 1.. = socket.read(&mut buffer).await? {
                read.extend_from_slice(&buffer[..count]);
            }
            std::io::Result::Ok(())
        };
        let write = async {
            client.write_all(&sent).await?;
            client.shutdown().await
        };
        tokio::try_join!(write, read_all).expect("it is in memory");
        assert_eq!(read, connection(UNKNOWN_KIND), "in pieces of {piece_bytes} and {capacity}");
    }
}
