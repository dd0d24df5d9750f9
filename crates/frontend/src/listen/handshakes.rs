//! Threads for TLS handshakes.
//!
//! A handshake takes up to two milliseconds of a processor, and anybody can ask for one. On the connection threads, a thousand
//! per second would stop the requests of all established connections.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Clones share the threads, which end with the last one.
#[derive(Clone)]
pub(super) struct HandshakeThreads(Arc<Threads>);

struct Threads {
    runtimes: Vec<Handle>,
    next: AtomicUsize,
    _running: DropGuard,
}

impl HandshakeThreads {
    pub(super) fn start(count: usize) -> io::Result<HandshakeThreads> {
        let ended = CancellationToken::new();
        let running = ended.clone().drop_guard();
        let start = |_| {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            let (handle, ended) = (runtime.handle().clone(), ended.clone());
            std::thread::Builder::new().name("handshakes".to_owned()).spawn(move || {
                runtime.block_on(ended.cancelled());
                runtime.shutdown_background();
            })?;
            Ok(handle)
        };
        let runtimes = (0..count).map(start).collect::<io::Result<_>>()?;
        Ok(HandshakeThreads(Arc::new(Threads { runtimes, next: 0.into(), _running: running })))
    }

    /// Runs a handshake on one of the threads. It is cancelled with this future.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        handshake: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        let Threads { runtimes, next, .. } = &*self.0;
        let (mut sender, result) = oneshot::channel();
        runtimes[next.fetch_add(1, Ordering::Relaxed) % runtimes.len()].spawn(async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                done = handshake => drop(sender.send(done)),
            }
        });
        result.await.unwrap_or_else(|_| Err(io::Error::other("the handshake has panicked")))
    }
}

#[tokio::test]
async fn a_busy_handshake_leaves_the_thread_of_its_connection_free_and_ends_with_it() {
    let threads = HandshakeThreads::start(1).expect("a thread");
    let (go_on, wait) = std::sync::mpsc::channel::<()>();
    let (begun, has_begun) = oneshot::channel();
    let (socket, closed) = oneshot::channel::<()>();
    let handshake = threads.run(async move {
        let _socket = socket;
        begun.send(()).expect("the test waits");
        wait.recv_timeout(testkit::PATIENCE).expect("the test has run meanwhile");
        std::future::pending::<io::Result<()>>().await
    });
    tokio::select! {
        ended = handshake => panic!("{ended:?}"),
        _ = has_begun => go_on.send(()).expect("it waits"),
    }
    closed.await.expect_err("the socket is dropped");
}
