//! The first bytes of a client, up to where it has begun its protocol.
//!
//! ```text
//! HTTP/2   PRI * HTTP/2.0 … SM … │ head of the first frame
//! HTTP/1   GET /health HTTP/1.1 … headers … │ an empty line
//! ```
//!
//! Until then the connection is not established, and its place may be given to another one: see
//! [`admission::connections`]. What is no HTTP at all is left to the HTTP library, which refuses it at once.

use std::io;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt as _};

use super::frames::{FRAME_HEAD_BYTES, FrameSplitter, PREFACE, Piece};

/// Bytes of an HTTP/1 request after which its client has begun, even if there are more headers.
const OPENING_BYTES_MAX: usize = 4 << 10;
/// Bytes that are read at first: most requests of HTTP/1 fit.
const OPENING_BYTES: usize = 512;
/// Headers that are looked at.
const HEADERS_MAX: usize = 64;

/// A socket whose client has begun its protocol.
#[derive(Debug)]
pub(super) struct OpenedSocket<S> {
    /// Read already, but not by the HTTP library.
    pub(super) first_bytes: BytesMut,
    pub(super) socket: S,
}

impl<S: AsyncRead + Unpin> OpenedSocket<S> {
    /// Waits until the client has begun its protocol.
    ///
    /// # Errors
    /// The connection has ended before.
    pub(super) async fn open(socket: S) -> io::Result<OpenedSocket<S>> {
        let first_bytes = BytesMut::with_capacity(OPENING_BYTES);
        let mut opened = OpenedSocket { first_bytes, socket };
        opened.read_until(has_begun).await?;
        Ok(opened)
    }

    /// Waits until the client has sent a request although the server has said nothing. Cancel safe.
    ///
    /// HTTP clients do so. gRPC clients wait for the settings of the server, and use their other endpoints meanwhile.
    ///
    /// # Errors
    /// The connection has ended before.
    pub(super) async fn until_request(&mut self) -> io::Result<()> {
        self.read_until(has_request).await
    }

    pub(super) fn is_http2(&self) -> bool {
        self.first_bytes.starts_with(PREFACE)
    }

    async fn read_until(&mut self, is_enough: fn(&[u8]) -> bool) -> io::Result<()> {
        while !is_enough(&self.first_bytes) {
            if self.socket.read_buf(&mut self.first_bytes).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    }
}

/// Whether a client that has begun speaks HTTP/1, or has sent a frame of a stream.
fn has_request(bytes: &[u8]) -> bool {
    let (mut splitter, mut rest) = (FrameSplitter::default(), bytes);
    while let Some((piece, count)) = splitter.next(rest) {
        match piece {
            Piece::Http1 => return true,
            Piece::Head(head) if head.stream != 0 => return true,
            _ => rest = &rest[count..],
        }
    }
    bytes.len() >= OPENING_BYTES_MAX
}

fn has_begun(bytes: &[u8]) -> bool {
    let common = bytes.len().min(PREFACE.len());
    if bytes[..common] == PREFACE[..common] {
        return bytes.len() >= PREFACE.len() + FRAME_HEAD_BYTES;
    }
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let parsed = httparse::Request::new(&mut headers).parse(bytes);
    bytes.len() >= OPENING_BYTES_MAX || parsed != Ok(httparse::Status::Partial)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::AsyncWriteExt as _;
    use tokio::time::timeout;

    use super::*;
    use crate::listen::socket::ClientSocket;

    const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00";
    const HTTP1: &[u8] = b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n";

    #[tokio::test(start_paused = true)]
    async fn a_client_has_begun_with_its_first_frame_or_request() {
        for opening in [HTTP2, HTTP1] {
            let (near, mut far) = tokio::io::duplex(1 << 10);
            let mut opened = std::pin::pin!(OpenedSocket::open(near));
            for byte in opening {
                let wait = timeout(Duration::from_secs(600), opened.as_mut());
                wait.await.expect_err("the client has not said enough");
                far.write_all(&[*byte]).await.expect("there is space");
            }
            let memory = api::limits::memory_budget::MemoryBudget::default();
            let limits = config::Config::from_flags(&[]).expect("valid").config.limits;
            let mut opened =
                ClientSocket::new(opened.await.expect("it has begun"), memory, &limits);
            far.write_all(b"rest").await.expect("there is space");
            let mut read = vec![0; opening.len() + 4];
            opened.read_exact(&mut read).await.expect("all bytes are there");
            assert_eq!(read, [opening, b"rest"].concat());
        }
    }

    #[tokio::test]
    async fn nonsense_and_long_headers_are_left_to_the_http_library() {
        // The beginning of TLS on a port without it.
        let tls: &[u8] = b"\x16\x03\x01\x02\x00\x01\x00\x01";
        let long = [b"GET / HTTP/1.1\r\nA: ", &[b'a'; OPENING_BYTES_MAX][..]].concat();
        for opening in [tls, &long] {
            let (near, mut far) = tokio::io::duplex(2 * OPENING_BYTES_MAX);
            far.write_all(opening).await.expect("there is space");
            OpenedSocket::open(near).await.expect("nothing more is needed");
        }
    }
}
