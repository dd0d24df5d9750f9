//! A socket that sends what a connection writes in one turn with one system call.
//!
//! ```text
//! connection is polled ─▶ frame, frame, … frame ─▶ buffer ── poll_send ──▶ socket
//! ```
//!
//! The HTTP/2 library flushes after every 16 KiB and after every DATA frame of 1 KiB or more. With hundreds of
//! streams on a connection that is many small writes, and each costs more than copying its bytes. So a flush does
//! nothing here: [`CoalescingWriter::run`] sends the buffer each time after it has polled the connection.
//!
//! A client that does not read is not read either: otherwise it could send requests without end, and the HTTP/2
//! library would keep all their answers. HTTP/2 asks clients to read at any time, so that nobody waits for ever.
//!
//! The library reads until the socket is empty. So a turn ends after some bytes, and its requests and the other connections of the
//! thread run. This also bounds the requests that the library holds before the member sees them, cancelled ones included.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Bytes that are sent together. A larger buffer saves no time: the kernel copies them in pieces anyway.
const BUFFER_BYTES_MAX: usize = 64 << 10;

/// Bytes after which a connection reads no more in this turn: less than a millisecond of work, also if they are headers.
const READ_BYTES_PER_TURN: usize = 64 << 10;

thread_local! {
    /// The buffer of the connections of a thread: one needs it from its first write until it has sent everything,
    /// and few are interrupted in between by a client that does not read.
    static SPARE_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Clones share the socket.
#[derive(Debug)]
pub(super) struct CoalescingWriter<S>(Arc<Mutex<Buffered<S>>>);

#[derive(Debug)]
struct Buffered<S> {
    socket: S,
    buffer: Vec<u8>,
    /// How much of `buffer` has been sent.
    sent: usize,
    /// Bytes that were read in this turn. Only `run` resets it: the library reads again for each request that it hands over.
    read: usize,
}

impl<S> Clone for CoalescingWriter<S> {
    fn clone(&self) -> CoalescingWriter<S> {
        CoalescingWriter(Arc::clone(&self.0))
    }
}

impl<S> CoalescingWriter<S> {
    pub(super) fn new(socket: S) -> CoalescingWriter<S> {
        let buffered = Buffered { socket, buffer: Vec::new(), sent: 0, read: 0 };
        CoalescingWriter(Arc::new(Mutex::new(buffered)))
    }

    pub(super) fn with_socket<T>(&self, action: impl FnOnce(&mut S) -> T) -> T {
        action(&mut self.lock().socket)
    }

    /// Only the task of the connection locks it, so that it never waits.
    fn lock(&self) -> MutexGuard<'_, Buffered<S>> {
        self.0.lock()
    }
}

impl<S: AsyncWrite + Unpin> CoalescingWriter<S> {
    /// Runs a connection that reads and writes a clone of this socket. Cancel safe if `connection` is.
    pub(super) async fn run<C>(&self, mut connection: Pin<&mut C>) -> C::Output
    where
        C: Future + ?Sized,
    {
        poll_fn(|context| {
            self.lock().read = 0;
            let poll = connection.as_mut().poll(context);
            // A socket that fails here fails the next read or write of the connection as well, and wakes it for that.
            let _ = self.lock().poll_send(context);
            poll
        })
        .await
    }
}

impl<S: AsyncWrite + Unpin> Buffered<S> {
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.sent < self.buffer.len() {
            let rest = &self.buffer[self.sent..];
            let sent = ready!(Pin::new(&mut self.socket).poll_write(context, rest))?;
            if sent == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.sent += sent;
        }
        self.sent = 0;
        if self.buffer.capacity() > 0 {
            self.buffer.clear();
            SPARE_BUFFER.set(std::mem::take(&mut self.buffer));
        }
        // TLS may still hold a part of it, encrypted.
        Pin::new(&mut self.socket).poll_flush(context)
    }

    /// Takes as much as there is space for.
    fn poll_write(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.buffer.len() == BUFFER_BYTES_MAX {
            ready!(self.poll_send(context))?;
        }
        if self.buffer.capacity() == 0 {
            self.buffer = SPARE_BUFFER.take();
            self.buffer.reserve_exact(BUFFER_BYTES_MAX);
        }
        let taken = bytes.len().min(BUFFER_BYTES_MAX - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        Poll::Ready(Ok(taken))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CoalescingWriter<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.lock().poll_write(context, bytes)
    }

    /// Does nothing; see the module.
    fn poll_flush(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffered = self.lock();
        ready!(buffered.poll_send(context))?;
        Pin::new(&mut buffered.socket).poll_shutdown(context)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for CoalescingWriter<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut buffered = self.lock();
        ready!(buffered.poll_send(context))?;
        let before = buffer.filled().len();
        if buffered.read >= READ_BYTES_PER_TURN {
            // It wakes this task after the thread has polled its other sockets.
            let _ = pin!(tokio::task::yield_now()).poll(context);
            return Poll::Pending;
        }
        ready!(Pin::new(&mut buffered.socket).poll_read(context, buffer))?;
        buffered.read += buffer.filled().len() - before;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::time::timeout;

    use super::*;

    /// Everything that arrives on the other side of a socket that takes at most `capacity` bytes at once.
    async fn arriving(capacity: usize, writes: Vec<Vec<u8>>) -> Vec<u8> {
        let (near, mut far) = tokio::io::duplex(capacity);
        let writer = async move {
            let socket = CoalescingWriter::new(near);
            let mut near = socket.clone();
            let connection = async move {
                for write in writes {
                    near.write_all(&write).await.expect("the other side reads");
                    tokio::task::yield_now().await;
                }
                near.shutdown().await.expect("the other side reads");
            };
            socket.run(std::pin::pin!(connection)).await;
        };
        let mut arrived = Vec::new();
        let (_, read) = tokio::join!(writer, far.read_to_end(&mut arrived));
        read.expect("the socket does not fail");
        arrived
    }

    #[tokio::test]
    async fn bytes_arrive_in_order_however_they_are_cut() {
        let lengths = [1, 3000, 2000, 4096, 0, 17, 65_536, 100, 70_000, 5, 60_000, 10_000];
        let writes: Vec<Vec<u8>> =
            (0u8..).zip(lengths).map(|(byte, length)| vec![byte; length]).collect();
        for capacity in [1, 7, 1000, 4096, 4100, 100_000] {
            assert_eq!(
                arriving(capacity, writes.clone()).await,
                writes.concat(),
                "capacity {capacity}"
            );
        }
    }

    #[tokio::test]
    async fn other_tasks_run_while_a_client_sends_without_a_pause() {
        let (near, mut far) = tokio::io::duplex(1 << 20);
        let mut bytes = vec![0; 4 * READ_BYTES_PER_TURN];
        far.write_all(&bytes).await.expect("there is space");
        let (mut socket, other) = (CoalescingWriter::new(near), tokio::spawn(async {}));
        let runner = socket.clone();
        let connection = async {
            for frame in bytes.chunks_mut(16 << 10) {
                // Like the HTTP/2 library, it tries again within the same turn.
                if socket.read_exact(frame).now_or_never().is_none() {
                    socket.read_exact(frame).await.expect("it has arrived");
                }
            }
        };
        runner.run(pin!(connection)).await;
        assert!(other.is_finished());
    }

    #[tokio::test]
    async fn what_a_connection_writes_in_one_turn_leaves_together() {
        let (near, mut far) = tokio::io::duplex(BUFFER_BYTES_MAX);
        let socket = CoalescingWriter::new(near);
        let mut near = socket.clone();
        let connection = async move {
            near.write_all(b"one ").await.expect("buffered");
            near.flush().await.expect("it does nothing");
            near.write_all(b"two").await.expect("buffered");
            std::future::pending::<()>().await;
        };
        let mut connection = std::pin::pin!(connection);
        let mut buffer = [0; 16];
        let length = tokio::select! {
            () = socket.run(connection.as_mut()) => panic!("the connection does not end"),
            length = far.read(&mut buffer) => length.expect("sent"),
        };
        assert_eq!(&buffer[..length], b"one two");
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_is_neither_written_to_nor_read() {
        let (near, mut far) = tokio::io::duplex(8);
        far.write_all(b"request").await.expect("there is space");
        let mut near = CoalescingWriter::new(near);
        let bytes = vec![0; 2 * BUFFER_BYTES_MAX];
        let write = near.write_all(&bytes);
        timeout(Duration::ZERO, write).await.expect_err("there is space for half of it");
        assert_eq!(near.lock().buffer.len(), BUFFER_BYTES_MAX);
        let mut buffer = vec![0; BUFFER_BYTES_MAX];
        timeout(Duration::ZERO, near.read(&mut buffer))
            .await
            .expect_err("the client does not read");
        let mut sent = vec![0; BUFFER_BYTES_MAX];
        let (read, _) = tokio::join!(near.read(&mut buffer[..7]), async {
            far.read_exact(&mut sent).await.expect("sent")
        });
        assert_eq!(read.expect("read"), 7);
    }
}
