//! Ends a connection to another member that shows no sign of life.
//!
//! The response to a ping is one. But a ping waits behind all that was written before it, which
//! takes long on a thin link. So it also counts that a full socket takes more bytes.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// Reading fails after the silence. HTTP/2 is always reading.
pub(super) struct SilenceLimit<S> {
    socket: S,
    silence: Duration,
    deadline: Pin<Box<Sleep>>,
    /// The last write has had to wait.
    is_full: bool,
}

impl<S> SilenceLimit<S> {
    pub(super) fn new(socket: S, silence: Duration) -> SilenceLimit<S> {
        SilenceLimit { socket, silence, deadline: Box::pin(sleep(silence)), is_full: false }
    }

    fn note_life(&mut self) {
        self.deadline.as_mut().reset(Instant::now() + self.silence);
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for SilenceLimit<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.socket).poll_read(context, buffer);
        if read.is_ready() {
            self.note_life();
            return read;
        }

        ready!(self.deadline.as_mut().poll(context));
        let message = format!("no sign of life for {:?}", self.silence);
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, message)))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for SilenceLimit<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write(context, bytes);

        let was_full = std::mem::replace(&mut self.is_full, written.is_pending());
        if was_full && written.is_ready() {
            self.note_life();
        }

        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_lives_while_a_full_socket_takes_bytes_and_no_longer() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let (near, mut far) = tokio::io::duplex(10);
    let (mut reader, mut writer) =
        tokio::io::split(SilenceLimit::new(near, Duration::from_secs(4)));
    let begun = Instant::now();

    // The other side takes ten bytes a second for twenty seconds, and sends nothing.
    let slow_link = async {
        for _ in 0..20 {
            sleep(Duration::from_secs(1)).await;
            far.read_exact(&mut [0; 10]).await.expect("it is open");
        }
        sleep(Duration::from_secs(60)).await;
    };

    let error = tokio::select! {
        read = reader.read_u8() => read.expect_err("nothing was sent"),
        written = writer.write_all(&[0; 1000]) => panic!("the link has taken all: {written:?}"),
        () = slow_link => panic!("the silence was not noticed"),
    };
    assert_eq!((error.kind(), begun.elapsed().as_secs()), (io::ErrorKind::TimedOut, 24));
}
