//! What a connection does after HTTP, if a request has switched its protocol.
//!
//! ```text
//! request ─▶ handler ─▶ 101 Switching Protocols ─▶ NextProtocol: a future, which runs in the task of the connection
//! ```
//!
//! So it counts as a connection, has its limits, and ends when the member stops.

use std::pin::Pin;
use std::sync::Arc;

use parking_lot::Mutex;

type Conversation = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Each request that wants to switch has a clone as an extension.
#[derive(Clone, Default)]
pub struct NextProtocol(Arc<Mutex<Option<Conversation>>>);

impl NextProtocol {
    /// Continues with this after the answer to the request.
    pub(super) fn set(&self, conversation: impl Future<Output = ()> + Send + 'static) {
        *self.0.lock() = Some(Box::pin(conversation));
    }

    /// How the connection continues, if it does.
    pub fn take(&self) -> Option<Conversation> {
        self.0.lock().take()
    }
}
