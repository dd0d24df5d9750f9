//! Ends the connections whose certificates a reload rejects.
//!
//! ```text
//! handshake ─▶ add ─▶ Rejection: the connection waits for it
//! changed CAs or revocations ─▶ verify_again ─▶ the Rejection of each such connection completes
//! ```
//!
//! The thread of the reload verifies, so a connection pays only for polling a channel of its own.
//! A certificate that has expired since its handshake ends no connection: a cluster may be running
//! on such connections while its operator replaces the files.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, UnixTime};
use tokio::sync::oneshot;

use crate::accepted::common_name;
use crate::credentials::{Credentials, Part, Role};

/// The connections of one server or client.
#[derive(Default)]
pub(super) struct OpenConnections(Mutex<State>);

#[derive(Default)]
struct State {
    /// Some of them have ended.
    connections: Vec<Connection>,
    /// The credentials of the last reload.
    reloaded: Option<Credentials>,
}

struct Connection {
    handshake: Arc<Handshake>,
    reject: oneshot::Sender<()>,
}

struct Handshake {
    shown: Vec<CertificateDer<'static>>,
    role: Role,
    time: UnixTime,
}

/// Completes when a reload rejects the certificate of a connection. The default never does.
#[derive(Debug, Default)]
pub struct Rejection {
    pending: Option<oneshot::Receiver<()>>,
    is_complete: bool,
}

impl OpenConnections {
    /// Notes a connection on which the other side has shown certificates that `used` accepts.
    ///
    /// # Errors
    /// A reload during the handshake rejects them.
    pub(super) fn add(
        &self,
        shown: &[CertificateDer<'static>],
        role: Role,
        used: &Credentials,
    ) -> io::Result<Rejection> {
        let handshake = Arc::new(Handshake { shown: shown.to_vec(), role, time: UnixTime::now() });
        let (reject, pending) = oneshot::channel();

        let reloaded = {
            let State { connections, reloaded } = &mut *self.0.lock();
            if connections.len() == connections.capacity() {
                connections.retain(|it| !it.reject.is_closed());
                // So that the search for ended connections stays rare.
                connections.reserve(connections.len());
            }

            connections.push(Connection { handshake: Arc::clone(&handshake), reject });
            reloaded.as_ref().filter(|it| !it.accepts_like(used)).cloned()
        };

        reloaded.map_or(Ok(()), |it| handshake.verify(&it))?;
        Ok(Rejection { pending: Some(pending), is_complete: false })
    }

    /// Ends the connections that `new` rejects because of its `changed` part. To be called before
    /// any handshake uses `new`.
    pub(super) fn verify_again(&self, new: &Credentials, changed: &Part) {
        // New connections do not wait while thousands of signatures are verified.
        let connections = {
            let mut state = self.0.lock();
            state.reloaded = Some(new.clone());
            std::mem::take(&mut state.connections)
        };

        let mut kept = Vec::new();
        for connection in connections.into_iter().filter(|it| !it.reject.is_closed()) {
            let handshake = &connection.handshake;
            let verified = match changed {
                Part::Identity(_) => Ok(()),
                Part::Authorities(_) => handshake.verify(new),
                Part::Revoked(_) => new.accepted.check(&handshake.shown),
            };

            match verified {
                Ok(()) => kept.push(connection),
                Err(error) => connection.close(&error),
            }
        }

        self.0.lock().connections.append(&mut kept);
    }
}

impl Connection {
    fn close(self, error: &io::Error) {
        let name = self.handshake.shown.first().and_then(common_name);
        tracing::info!(name, %error, "closing a connection whose certificate is now rejected");

        // An error means that it has just ended.
        let _ = self.reject.send(());
    }
}

impl Handshake {
    fn verify(&self, credentials: &Credentials) -> io::Result<()> {
        let verify_at = |time| credentials.verify(&self.shown, &self.role, time);

        // The certificate of a renewed CA may begin after the handshake.
        verify_at(self.time).or_else(|_| verify_at(UnixTime::now()))
    }
}

impl Future for Rejection {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if let Some(pending) = &mut self.pending {
            // An error means that the connection has outlived its server or client.
            let received = ready!(Pin::new(pending).poll(context));
            *self = Rejection { pending: None, is_complete: received.is_ok() };
        }

        if self.is_complete { Poll::Ready(()) } else { Poll::Pending }
    }
}
