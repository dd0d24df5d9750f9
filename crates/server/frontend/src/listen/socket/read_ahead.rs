//! Keeps the bytes that were read from a socket before anybody wanted them.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, ReadBuf};

use crate::listen::frames::FRAME_HEAD_BYTES;
use crate::listen::opening::OpenedSocket;

/// The most that is read only to see that a client lives: the window updates of a long download.
const READ_AHEAD_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
pub(super) struct ReadAhead<S> {
    pub(super) socket: S,
    /// Read already, but not by the HTTP library.
    first_bytes: BytesMut,
    /// So many of them begin the head of a frame, which the library gets only with its end.
    withheld_bytes: usize,
}

impl<S: AsyncRead + Unpin> ReadAhead<S> {
    pub(super) fn new(opened: OpenedSocket<S>) -> ReadAhead<S> {
        ReadAhead { socket: opened.socket, first_bytes: opened.first_bytes, withheld_bytes: 0 }
    }

    /// Takes what has arrived from the socket, and returns whether there was anything.
    pub(super) fn read_ahead(&mut self, context: &mut Context<'_>) -> bool {
        let bytes_before = self.first_bytes.len();

        let mut bytes = [0; 1 << 10];
        while self.first_bytes.len() < READ_AHEAD_BYTES_MAX {
            let mut buffer = ReadBuf::new(&mut bytes);
            let poll = Pin::new(&mut self.socket).poll_read(context, &mut buffer);
            if !matches!(poll, Poll::Ready(Ok(()))) || buffer.filled().is_empty() {
                break;
            }
            self.first_bytes.extend_from_slice(buffer.filled());
        }

        self.first_bytes.len() > bytes_before
    }

    /// Takes the last bytes out of `buffer`, until more have arrived.
    pub(super) fn withhold(&mut self, bytes: usize, buffer: &mut ReadBuf<'_>) {
        self.withheld_bytes = bytes;
        if bytes > 0 {
            let end = buffer.filled().len() - bytes;
            self.first_bytes = [&buffer.filled()[end..], &self.first_bytes].concat()[..].into();
            buffer.set_filled(end);
        }
    }

    pub(super) fn poll_bytes(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.first_bytes.is_empty() {
            return Pin::new(&mut self.socket).poll_read(context, buffer);
        }
        if self.first_bytes.len() == self.withheld_bytes {
            let mut rest = [0; FRAME_HEAD_BYTES];
            let mut rest = ReadBuf::new(&mut rest);
            ready!(Pin::new(&mut self.socket).poll_read(context, &mut rest))?;
            if rest.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            self.first_bytes.extend_from_slice(rest.filled());
        }

        self.withheld_bytes = 0;
        let taken = self.first_bytes.len().min(buffer.remaining());
        buffer.put_slice(&self.first_bytes[..taken]);
        self.first_bytes.advance(taken);
        if self.first_bytes.is_empty() {
            // Frees the memory.
            self.first_bytes = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }
}
