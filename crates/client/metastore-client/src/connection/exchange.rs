//! Hides the types of a request and its response from the code that repeats it, so that this code is compiled once and not for each call.

use std::sync::{Mutex, PoisonError};

use futures_core::future::BoxFuture;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::{Answer, ChosenEndpoint};

pub(super) trait Attempt: Sync {
    /// Sends the request once, with the metadata of `head`, and keeps the response.
    fn send(&self, channel: Channel, head: Request<()>) -> BoxFuture<'_, Result<(), Status>>;
}

pub(super) struct Exchange<M, S, R> {
    message: M,
    send: S,
    response: Mutex<Option<R>>,
}

impl<M, S, R> Exchange<M, S, R> {
    pub(super) fn new<A>(message: M, send: S) -> Exchange<M, S, R>
    where
        S: Fn(Channel, Request<M>) -> A,
        A: Future<Output = Result<Response<R>, Status>>,
    {
        Exchange { message, send, response: Mutex::new(None) }
    }

    /// After an attempt has succeeded at this endpoint.
    pub(super) fn into_answer(self, endpoint: ChosenEndpoint) -> Answer<R> {
        let response = self.response.into_inner().unwrap_or_else(PoisonError::into_inner);
        Answer { value: response.expect("an attempt has succeeded"), endpoint }
    }
}

impl<M, S, R, A> Attempt for Exchange<M, S, R>
where
    M: Clone + Sync,
    S: Fn(Channel, Request<M>) -> A + Sync,
    R: Send,
    A: Future<Output = Result<Response<R>, Status>> + Send,
{
    fn send(&self, channel: Channel, head: Request<()>) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async move {
            let response = (self.send)(channel, head.map(|()| self.message.clone())).await?;
            *self.response.lock().unwrap_or_else(PoisonError::into_inner) =
                Some(response.into_inner());
            Ok(())
        })
    }
}
