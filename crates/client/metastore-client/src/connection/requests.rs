//! The messages that this side sends on a stream.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_core::Stream;
use tokio::sync::mpsc;

/// A first message, and those from a channel.
pub(crate) struct Requests<M> {
    first: Option<M>,
    more: Option<mpsc::Receiver<M>>,
}

impl<M> Requests<M> {
    /// A single message.
    pub(crate) fn one(message: M) -> Requests<M> {
        Requests { first: Some(message), more: None }
    }

    /// The stream stays open as long as the channel.
    pub(crate) fn open(first: M, more: mpsc::Receiver<M>) -> Requests<M> {
        Requests { first: Some(first), more: Some(more) }
    }
}

impl<M: Unpin> Stream for Requests<M> {
    type Item = M;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<M>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Some(first));
        }
        match &mut self.more {
            Some(more) => more.poll_recv(context),
            None => Poll::Ready(None),
        }
    }
}
