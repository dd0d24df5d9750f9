//! One type for all handlers of HTTP, because axum compiles several services for each type.

use std::sync::Arc;

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use futures_util::future::BoxFuture;

/// The future of every function that is a handler. axum has boxed it already.
pub(super) type HandlerFuture = BoxFuture<'static, Response>;

#[derive(Clone)]
pub(super) struct BoxedHandler<S>(Arc<dyn Fn(Request, S) -> HandlerFuture + Send + Sync>);

pub(super) fn boxed<T, S>(handler: impl Handler<T, S, Future = HandlerFuture>) -> BoxedHandler<S> {
    BoxedHandler(Arc::new(move |request, state| handler.clone().call(request, state)))
}

impl<S: Clone + 'static> Handler<(), S> for BoxedHandler<S> {
    type Future = HandlerFuture;

    fn call(self, request: Request, state: S) -> HandlerFuture {
        (self.0)(request, state)
    }
}
