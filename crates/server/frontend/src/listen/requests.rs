//! One measurement for each request, from its headers to the last byte of its response.
//!
//! ```text
//! request ─▶ RequestMeasurement::begin ─▶ handler ─▶ MeasuredBody ─▶ client
//!                                                    └─ ended, or given up ─▶ the measurement is complete
//! ```
//!
//! Unary calls, streams, plain HTTP and refused requests all have a measurement. It is used for the metrics, and for the log of slow requests.

use std::borrow::Cow;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use api::limits::memory_budget::MemoryReservation;
use api::{Caller, header_names};
use bytes::{Buf, Bytes};
use http::{HeaderMap, Response};
use http_body::{Body, Frame, SizeHint};
use metastore_proto::calls::Method;
use telemetry::metrics::{CallMetrics, METRICS};
use telemetry::slow::{self, SlowCall};
use telemetry::stages::{RequestTimes, Stage, StageTime};
use telemetry::traces::{self, CallSpan};
use tonic::Code;

/// The measurements of one request so far.
#[derive(Debug)]
pub(super) struct RequestMeasurement {
    caller: Caller,
    path: Cow<'static, str>,
    /// When its headers had arrived.
    begun: Instant,
    /// How long it took until its answer began.
    answered: Duration,
    /// The status of a gRPC call; `None` for plain HTTP, and for a stream that was given up.
    grpc_status: Option<u16>,
    /// Bytes of the body that have been sent.
    response_bytes: u64,
    /// For large headers, of which the request may keep copies.
    pub(super) header_memory: Option<MemoryReservation>,
    /// The duration above which a unary call is logged as slow.
    slow: Duration,
    /// `None` for plain HTTP.
    metrics: Option<&'static CallMetrics>,
    is_open_ended: bool,
    /// `None` if the request is not traced.
    span: Option<Box<CallSpan>>,
}

impl RequestMeasurement {
    /// A request arrives. A unary call that takes longer than `slow` is logged.
    pub(super) fn begin(
        caller: Caller,
        method: Option<Method>,
        path: &str,
        slow: Duration,
    ) -> Box<RequestMeasurement> {
        let metrics = method.map(|method| METRICS.call_started(method));
        let begun = Instant::now();
        let is_open_ended = method.map_or_else(|| is_open_ended_http(path), Method::is_open_ended);
        let span = method
            .filter(|_| !is_open_ended)
            .and_then(|method| traces::begin(caller.trace.as_deref().copied(), method, begun));
        if let Some(span) = &span {
            caller.notes.set_span(span.id());
        }
        Box::new(RequestMeasurement {
            caller,
            path: method.map_or_else(|| path.to_owned().into(), |method| method.path().into()),
            begun,
            answered: Duration::ZERO,
            grpc_status: None,
            response_bytes: 0,
            header_memory: None,
            slow,
            metrics,
            is_open_ended,
            span,
        })
    }

    /// Records the start of the response. The returned body completes the measurement when it is dropped.
    pub(super) fn answer<B>(
        mut self: Box<Self>,
        mut response: Response<B>,
    ) -> Response<MeasuredBody<B>> {
        self.answered = self.begun.elapsed();
        self.grpc_status = grpc_status(response.headers());
        // By this a client knows that the header was not ignored, as etcd and older releases do.
        if let Some(name) = self.caller.keyspace.as_ref().and_then(|name| name.parse().ok()) {
            response.headers_mut().insert(&header_names::KEYSPACE, name);
        }
        response.map(|body| MeasuredBody { body, measurement: self })
    }

    /// The stages of a request that ended at `sent`; none if nobody has noted them.
    fn stages(&self, sent: Instant) -> Vec<StageTime> {
        let answered = self.begun + self.answered;
        let times = self.caller.notes.times();
        times.map(|times| times.stages(self.begun, answered, sent)).unwrap_or_default()
    }
}

/// The body was sent completely, or the client has cancelled the request, perhaps before its answer.
impl Drop for RequestMeasurement {
    fn drop(&mut self) {
        self.caller.count_if_unidentified();
        let sent = Instant::now();
        if let Some(metrics) = self.metrics {
            // A call without a status was given up by its client.
            let code = self.grpc_status.map_or(Code::Cancelled as usize, usize::from);
            metrics.ended(code, sent.saturating_duration_since(self.begun));
        }
        if self.is_open_ended {
            return;
        }
        // The users of `default` see the prefixes, so those of tenants are not counted.
        let notes = &self.caller.notes;
        METRICS
            .prefixes
            .count(|| notes.range().filter(|_| notes.tenant().is_none()).map(|range| &*range.key));
        if let Some(RequestTimes::Write(times)) = self.caller.notes.times() {
            METRICS.stages.observe(Stage::Send, sent.saturating_duration_since(times.applied));
        }
        if let Some(span) = self.span.take() {
            span.end(self.grpc_status, sent, &self.stages(sent));
        }
        if self.answered > self.slow {
            let trace = self.caller.trace.as_ref().map(|trace| format!("{:032x}", trace.trace_id));
            let range = self.caller.notes.range();
            slow::unary(&SlowCall {
                stages: self.stages(sent),
                begun: self.begun,
                answered: self.answered,
                remote: &self.caller.connection.remote_address,
                keyspace: self.caller.notes.tenant(),
                path: &self.path,
                response_bytes: self.response_bytes,
                trace,
                request_content: range.map(|range| slow::keys(&range.key, &range.range_end)),
            });
        }
    }
}

/// Whether a request of plain HTTP takes as long as its client wants.
fn is_open_ended_http(path: &str) -> bool {
    let is_open_ended_call = Method::of_gateway_path(path).is_some_and(Method::is_open_ended);
    is_open_ended_call || path == "/ui/clients" || path.starts_with("/locks/")
}

fn grpc_status(headers: &HeaderMap) -> Option<u16> {
    header_names::find(headers, &header_names::GRPC_STATUS)?.to_str().ok()?.parse().ok()
}

/// The body of an answer, which completes the measurement of its request.
#[derive(Debug)]
pub(super) struct MeasuredBody<B> {
    body: B,
    measurement: Box<RequestMeasurement>,
}

impl<B: Body<Data = Bytes> + Unpin> Body for MeasuredBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Ok(frame)) = &frame {
            if let Some(data) = frame.data_ref() {
                self.measurement.response_bytes += data.remaining() as u64;
                self.measurement.caller.notes.count_response(data.remaining());
            } else if let Some(trailers) = frame.trailers_ref() {
                self.measurement.grpc_status = grpc_status(trailers);
            }
        } else if frame.is_some() && self.measurement.metrics.is_some() {
            // The call is reset.
            self.measurement.grpc_status = Some(Code::Unavailable as u16);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use api::caller::{Connection, RemoteAddress};
    use api::limits::memory_budget::MemoryBudget;
    use http_body_util::{BodyExt as _, Full};

    use super::*;

    #[tokio::test]
    async fn a_record_knows_status_and_bytes() {
        let memory = MemoryBudget::default();
        let connection = Connection::new(RemoteAddress::Local, None, memory);
        let caller = Caller::new(Arc::new(connection), &HeaderMap::new());
        let measurement = RequestMeasurement::begin(caller, None, "/x", Duration::MAX);
        let trailers = async { Some(Ok(HeaderMap::from_iter([("grpc-status", "5")].map(header)))) };
        let body = Full::new(Bytes::from("12345678")).with_trailers(trailers);
        let mut answer = measurement.answer(Response::new(Box::pin(body)));
        while answer.body_mut().frame().await.is_some() {}
        let measurement = &answer.body().measurement;
        assert_eq!((measurement.response_bytes, measurement.grpc_status), (8, Some(5)));
    }

    #[test]
    fn a_wait_for_a_lock_is_open_ended_at_each_of_its_paths() {
        for path in ["/v3/lock/lock", "/v3beta/lock/lock", "/locks/a"] {
            assert!(is_open_ended_http(path), "{path}");
        }
        assert!(!is_open_ended_http("/v3beta/lock/unlock"));
    }

    fn header(
        (name, value): (&'static str, &'static str),
    ) -> (http::HeaderName, http::HeaderValue) {
        (http::HeaderName::from_static(name), http::HeaderValue::from_static(value))
    }
}
