//! Accepts connections and hands them to the threads in turn.
//!
//! Each endpoint has its own [`EndpointSlots`]: clients can use up theirs, and members and monitoring still connect.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use admission::connections::{ConnectionSlot, EndpointSlots};
use api::caller::RemoteAddress;
use futures_util::FutureExt as _;
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::Bound;

/// How long to wait after an error that the next attempt would meet again, such as too many open files.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// A connection on its way to its thread.
pub(super) struct AcceptedConnection {
    pub(super) socket: Socket,
    /// The other end.
    pub(super) peer: RemoteAddress,
    /// The index of its endpoint.
    pub(super) endpoint: usize,
    pub(super) port_offset: u16,
    pub(super) slot: ConnectionSlot,
}

pub(super) enum Socket {
    Tcp(std::net::TcpStream),
    Unix(UnixStream),
}

/// Distributes connections to the threads in turn. The slots of the endpoints limit the queues.
#[derive(Clone)]
pub(super) struct Dispatcher {
    threads: Vec<mpsc::UnboundedSender<AcceptedConnection>>,
    next: Arc<AtomicUsize>,
}

impl Dispatcher {
    pub(super) fn new(threads: Vec<mpsc::UnboundedSender<AcceptedConnection>>) -> Dispatcher {
        Dispatcher { threads, next: Arc::default() }
    }

    fn dispatch(&self, accepted: AcceptedConnection) {
        let thread = self.next.fetch_add(1, Ordering::Relaxed) % self.threads.len();
        // A thread that has ended is stopping: the connection is dropped, which closes it.
        let _ = self.threads[thread].send(accepted);
    }
}

enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener, PathBuf),
}

/// Accepts the connections of one port.
#[derive(Clone)]
pub(super) struct Acceptor {
    /// The index of its endpoint.
    pub(super) endpoint: usize,
    /// Not 0 for the port of a tenant.
    pub(super) port_offset: u16,
    pub(super) slots: Arc<EndpointSlots>,
    pub(super) dispatcher: Dispatcher,
    pub(super) stop: CancellationToken,
}

impl Acceptor {
    pub(super) fn spawn(self, bound: Bound) {
        tokio::spawn(telemetry::supervised::vital("accept", accept(bound, self)).boxed());
    }
}

/// Accepts from one socket until told to stop; then the address is free again.
async fn accept(bound: Bound, acceptor: Acceptor) {
    let Acceptor { endpoint, port_offset, slots, dispatcher, stop } = acceptor;
    let listener = match listen(bound) {
        Ok(listener) => listener,
        Err(error) => {
            tracing::error!(%error, "failed to register a listening socket");
            return;
        }
    };
    let accepting = async {
        loop {
            match listener.accept().await {
                Ok((socket, peer)) => {
                    let slot = slots.take().await;
                    dispatcher.dispatch(AcceptedConnection {
                        socket,
                        peer,
                        endpoint,
                        port_offset,
                        slot,
                    });
                }
                // The client has gone already.
                Err(error) if is_of_the_client(&error) => {}
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection; trying again");
                    tokio::time::sleep(RETRY_AFTER).await;
                }
            }
        }
    };
    // A client in the backlog may have sent its request. The yield lets the runtime notice it.
    let stopped = stop.cancelled().then(|()| tokio::task::yield_now());
    tokio::select! {
        biased;
        () = accepting => {}
        () = stopped => {}
    }
    listener.leave();
}

fn listen(bound: Bound) -> io::Result<Listener> {
    Ok(match bound {
        Bound::Tcp(listener) => Listener::Tcp(TcpListener::from_std(listener)?),
        Bound::Unix(listener, path) => Listener::Unix(UnixListener::from_std(listener)?, path),
    })
}

fn is_of_the_client(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionReset, Interrupted};
    matches!(error.kind(), ConnectionAborted | ConnectionReset | Interrupted)
}

impl Listener {
    async fn accept(&self) -> io::Result<(Socket, RemoteAddress)> {
        match self {
            Listener::Tcp(listener) => {
                let (socket, address) = listener.accept().await?;
                Ok((Socket::Tcp(socket.into_std()?), RemoteAddress::Tcp(address)))
            }
            Listener::Unix(listener, _) => {
                let (socket, _peer) = listener.accept().await?;
                Ok((Socket::Unix(socket.into_std()?), RemoteAddress::Local))
            }
        }
    }

    fn leave(self) {
        if let Listener::Unix(_, path) = &self
            && let Err(error) = std::fs::remove_file(path)
        {
            tracing::debug!(%error, path = %path.display(), "failed to remove a socket file");
        }
    }
}
