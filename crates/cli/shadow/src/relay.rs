//! Passes bytes between clients and the primary, and copies them.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::net::{TcpListener, TcpStream};

use super::tls::{Connector, Sockets};

/// Memory for the bytes that are read. Several small messages share it, as long as there are copies of them.
const BUFFER_BYTES: usize = 64 << 10;
/// The least space for the next message.
const READ_BYTES_MIN: usize = 8 << 10;

/// The pause after a connection could not be accepted, for example because too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Copies that wait for the observer. Above, connections are no longer observed, so that memory stays free.
const COPIES_BYTES_MAX: usize = 256 << 20;

/// Who has sent something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Client,
    Primary,
}

/// What has happened on a connection.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) connection: u64,
    pub(super) content: Content,
    pub(super) at: Instant,
    /// The bytes of all parts that exist.
    waiting_bytes: Arc<AtomicUsize>,
}

#[derive(Debug)]
pub(super) enum Content {
    Bytes(Side, Bytes),
    Closed,
    /// Too many copies wait. The connection continues without them.
    Dropped,
}

impl Drop for Part {
    fn drop(&mut self) {
        if let Content::Bytes(_, bytes) = &self.content {
            self.waiting_bytes.fetch_sub(bytes.len(), Ordering::Relaxed);
        }
    }
}

/// The copies of one connection.
struct Copies {
    connection: u64,
    sender: Sender<Part>,
    waiting_bytes: Arc<AtomicUsize>,
    is_observed: AtomicBool,
}

impl Copies {
    fn push(&self, side: Side, bytes: &Bytes) {
        if !self.is_observed.load(Ordering::Relaxed) {
            return;
        }
        if self.waiting_bytes.load(Ordering::Relaxed) > COPIES_BYTES_MAX {
            self.is_observed.store(false, Ordering::Relaxed);
            return self.send(Content::Dropped);
        }
        self.waiting_bytes.fetch_add(bytes.len(), Ordering::Relaxed);
        self.send(Content::Bytes(side, bytes.clone()));
    }

    fn send(&self, content: Content) {
        let (connection, waiting_bytes) = (self.connection, Arc::clone(&self.waiting_bytes));
        // An error means that the comparison has ended.
        let _ = self.sender.send(Part { connection, content, at: Instant::now(), waiting_bytes });
    }
}

/// Serves clients until the command ends.
pub(super) async fn serve(listener: &TcpListener, connector: Connector, copies: &Sender<Part>) {
    let (connector, waiting_bytes) = (Arc::new(connector), Arc::new(AtomicUsize::new(0)));
    for connection in 0..=u64::MAX {
        let Ok((client, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let (sender, waiting_bytes) = (copies.clone(), Arc::clone(&waiting_bytes));
        let copies = Copies { connection, sender, waiting_bytes, is_observed: true.into() };
        let connector = Arc::clone(&connector);
        tokio::spawn(async move {
            // The client sees a closed connection, as without the relay.
            let _ = relay(client, &connector, &copies).await;
            copies.send(Content::Closed);
        });
    }
}

async fn relay(client: TcpStream, connector: &Connector, copies: &Copies) -> io::Result<()> {
    let Sockets { client, primary } = connector.connect(client).await?;
    let (client_reader, client_writer) = split(client);
    let (primary_reader, primary_writer) = split(primary);
    tokio::try_join!(
        pass(client_reader, primary_writer, Side::Client, copies),
        pass(primary_reader, client_writer, Side::Primary, copies),
    )?;
    Ok(())
}

async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    side: Side,
    copies: &Copies,
) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    loop {
        if buffer.capacity() < READ_BYTES_MIN {
            buffer.reserve(BUFFER_BYTES);
        }
        if from.read_buf(&mut buffer).await? == 0 {
            return to.shutdown().await;
        }
        let bytes = buffer.split().freeze();
        // The bytes are copied first, so that the observer knows a request before it sees its effects. That wakes no thread.
        copies.push(side, &bytes);
        to.write_all(&bytes).await?;
        to.flush().await?;
    }
}
