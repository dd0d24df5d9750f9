//! Finds a client that is gone. Any byte is a sign of life, because the response to a ping may wait
//! behind a long download.

use std::future::{pending, poll_fn};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::AsyncRead;
use tokio::time::{Instant, sleep};

use super::ClientSocket;
use crate::listen::coalescing::CoalescingWriter;

/// After a pause of this process, timers fire before the runtime knows which sockets have bytes.
const LAST_LOOK: Duration = Duration::from_millis(20);

/// When an idle client gets a ping, and how long it may stay silent after that.
#[derive(Clone, Copy, Debug)]
pub(in crate::listen) struct PingTimes {
    pub(in crate::listen) interval: Duration,
    pub(in crate::listen) timeout: Duration,
}

/// Waits until the client has sent nothing in both times.
pub(in crate::listen) async fn until_silent<S: AsyncRead + Unpin>(
    socket: &CoalescingWriter<ClientSocket<S>>,
    times: Option<PingTimes>,
) {
    let Some(PingTimes { interval, timeout }) = times else { return pending().await };
    let look =
        || poll_fn(|context| Poll::Ready(socket.with_socket(|it| last_sign_of_life(it, context))));

    let mut last = socket.with_socket(|it| it.last_read);
    loop {
        // After a pause of this process, the ping is as late as the end of the first sleep.
        let mut pauses = [interval.saturating_sub(last.elapsed()), timeout, LAST_LOOK].into_iter();
        let before = last;
        while last == before {
            let Some(pause) = pauses.next() else { return };
            Box::pin(sleep(pause)).await;
            last = look().await;
        }
    }
}

/// Nobody reads from a client while it does not take its responses, so this looks into the socket.
fn last_sign_of_life<S: AsyncRead + Unpin>(
    socket: &mut ClientSocket<S>,
    context: &mut Context<'_>,
) -> Instant {
    if socket.input.read_ahead(context) {
        socket.last_read = Instant::now();
        context.waker().wake_by_ref();
    }
    socket.last_read
}

#[cfg(test)]
mod tests {
    use api::limits::memory_budget::MemoryBudget;
    use bytes::BytesMut;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

    use super::*;
    use crate::listen::opening::OpenedSocket;

    fn connect() -> (DuplexStream, CoalescingWriter<ClientSocket<DuplexStream>>) {
        let limits = config::Config::from_flags(&[]).expect("the defaults").config.limits;
        let (client, socket) = tokio::io::duplex(100);

        let opened = OpenedSocket { first_bytes: BytesMut::new(), socket };
        (client, CoalescingWriter::new(ClientSocket::new(opened, MemoryBudget::default(), &limits)))
    }

    #[tokio::test(start_paused = true)]
    async fn any_byte_is_a_sign_of_life_even_if_the_library_does_not_read() {
        let (mut client, mut socket) = connect();

        let begun = Instant::now();
        let send = async {
            for byte in b"abc" {
                client.write_u8(*byte).await.expect("there is space");
                sleep(Duration::from_millis(3500)).await;
            }
        };
        let times = PingTimes { interval: Duration::from_secs(3), timeout: Duration::from_secs(1) };
        tokio::join!(send, until_silent(&socket, Some(times)));
        assert_eq!(begun.elapsed().as_secs(), 13, "the last byte is seen after 9 s");

        let mut read = [0; 3];
        socket.read_exact(&mut read).await.expect("they have arrived");
        assert_eq!(&read, b"abc");
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_gets_the_whole_timeout_after_a_pause_of_the_member() {
        let (_client, socket) = connect();

        let begun = Instant::now();
        let times = PingTimes { interval: Duration::from_secs(3), timeout: Duration::from_secs(2) };
        tokio::join!(
            until_silent(&socket, Some(times)),
            tokio::time::advance(Duration::from_secs(7))
        );
        assert_eq!(begun.elapsed().as_secs(), 9);
    }

    #[tokio::test(start_paused = true)]
    async fn a_byte_counts_if_the_runtime_reports_it_just_after_the_timeout() {
        let (mut client, socket) = connect();

        let begun = Instant::now();
        let send = async {
            sleep(Duration::from_millis(4001)).await;
            client.write_u8(b'a').await.expect("there is space");
        };
        let times = PingTimes { interval: Duration::from_secs(3), timeout: Duration::from_secs(1) };
        tokio::join!(send, until_silent(&socket, Some(times)));

        assert_eq!(begun.elapsed().as_secs(), 8);
    }
}
