//! Traces of requests, for a collector that speaks OTLP.
//!
//! ```text
//! traceparent ─▶ span of the call ─┬─ receive, queue, log, sync, replicate, apply, send ─▶ batches ─▶ collector
//! of the client                    ├─ confirm, read, send
//!                                  └─ each other member: command ── queue, log, sync, replicate, apply
//! ```
//!
//! A request is traced if its client traces it. Of the others, `--distributed-tracing-sampling-rate` in a million are, each in a trace of
//! its own. The spans of the stages are made when the request has ended, from the times that [`stages`](super::stages) has taken
//! anyway, so that a request that is not traced costs nothing. The member that got a traced request tells the others the
//! [`SpanId`]; see `member::traced_commands`.
//!
//! Streams are not traced: they take as long as their clients want.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use config::{METASTORE_VERSION, TraceSettings};
use metastore_dial::Connector;
use metastore_proto::calls::Method;
use opentelemetry::trace::{
    Span as _, SpanBuilder, SpanContext, SpanKind, Status, TraceContextExt as _, TraceFlags,
    TraceState, Tracer as _, TracerProvider as _,
};
use opentelemetry::{Context, KeyValue};
use opentelemetry_otlp::{
    ExporterBuildError, OTEL_EXPORTER_OTLP_TIMEOUT, OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT,
    OTEL_EXPORTER_OTLP_TRACES_TIMEOUT, WithTonicConfig as _,
};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{SdkTracer, SdkTracerProvider, Span, SpanData, SpanExporter};
use thread_group::Local;
use thread_group::task;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::transport::{Channel, Endpoint};

use super::stages::{CommandTimes, StageTime};
use super::trace_context::TraceContext;
use crate::supervised;

/// How long the end of the process waits until the last traces are sent.
const TRACES_FLUSH_MAX: Duration = Duration::from_secs(3);

/// Traces requests, if traces are on.
static TRACER: Local<OnceLock<Tracer>> = Local::new(OnceLock::new);

/// Why there are no traces.
#[derive(Debug, thiserror::Error)]
pub enum TraceError {
    #[error("start the thread for traces")]
    Thread(#[from] io::Error),
    #[error("--distributed-tracing-address")]
    Exporter(#[from] ExporterBuildError),
    #[error("--distributed-tracing-address")]
    Address(#[from] tonic::transport::Error),
}

/// Sends traces until it is dropped. Dropping it sends what still waits.
pub struct Traces {
    provider: SdkTracerProvider,
    /// Ends the thread of the connection.
    _connection: DropGuard,
}

struct Tracer {
    tracer: Arc<SdkTracer>,
    rate_per_million: u32,
}

/// Names a span of any member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpanId {
    pub trace_id: u128,
    pub span_id: u64,
}

/// The span of a call that has not ended.
#[derive(Debug)]
pub struct CallSpan {
    span: Span,
    clock: Clock,
    tracer: Arc<SdkTracer>,
}

/// Spans have the time of the system. Those of one call are computed from the same moment, so that there is no gap.
#[derive(Clone, Copy, Debug)]
struct Clock {
    now: Instant,
    system_now: SystemTime,
}

impl Traces {
    /// Starts to trace requests.
    ///
    /// # Errors
    /// See [`TraceError`]. That nobody listens at the address is no error: the collector may start later.
    pub fn start(settings: &TraceSettings) -> Result<Traces, TraceError> {
        let runtime = thread_group::runtime().enable_all().build()?;
        let closed = CancellationToken::new();
        let exporter = {
            // The connection runs where it is created.
            let _context = runtime.enter();
            let exporter = opentelemetry_otlp::SpanExporter::builder().with_tonic();
            exporter.with_channel(channel(&settings.address)?).build()?
        };
        let end = closed.clone();
        let run =
            move || supervised::run_thread("traces", || task::block_on(&runtime, end.cancelled()));
        thread_group::spawn("traces", run)?;
        let mut resource = Resource::builder().with_service_name(settings.service.clone());
        if !settings.instance.is_empty() {
            let instance = KeyValue::new("service.instance.id", settings.instance.clone());
            resource = resource.with_attribute(instance);
        }
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(LoggedExporter { exporter, is_failing: AtomicBool::new(false) })
            .with_resource(
                resource
                    .with_attribute(KeyValue::new("service.version", METASTORE_VERSION))
                    .build(),
            )
            .build();
        let tracer = Arc::new(provider.tracer("metastore"));
        // A member starts its traces once.
        let _ = TRACER
            .with(|it| it.set(Tracer { tracer, rate_per_million: settings.rate_per_million }));
        Ok(Traces { provider, _connection: closed.drop_guard() })
    }
}

impl Drop for Traces {
    fn drop(&mut self) {
        if let Err(error) = self.provider.shutdown_with_timeout(TRACES_FLUSH_MAX) {
            tracing::warn!(%error, "the last traces were not sent");
        }
    }
}

/// The connection to the collector. The exporter does not apply its timeout to a connection that it is given.
fn channel(address: &str) -> Result<Channel, tonic::transport::Error> {
    let timeout = [OTEL_EXPORTER_OTLP_TRACES_TIMEOUT, OTEL_EXPORTER_OTLP_TIMEOUT]
        .into_iter()
        .find_map(|name| std::env::var(name).ok()?.parse().ok())
        .map_or(OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT, Duration::from_millis);
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?.timeout(timeout);
    Ok(endpoint.connect_with_connector_lazy(Connector::new(timeout)))
}

/// Whether this member sends traces.
pub fn are_on() -> bool {
    TRACER.with(|it| it.get().is_some())
}

/// Begins the span of a call. `None` if it is not traced. `parent` is the trace of the client.
pub fn begin(
    parent: Option<TraceContext>,
    method: Method,
    begun: Instant,
) -> Option<Box<CallSpan>> {
    let is_sampled = |tracer: &&Tracer| match parent {
        Some(parent) => parent.is_sampled,
        None => fastrand::u32(..1_000_000) < tracer.rate_per_million,
    };
    let tracer = TRACER.with(|it| Some(Arc::clone(&it.get().filter(is_sampled)?.tracer)))?;
    let clock = Clock::new();
    let span = SpanBuilder::from_name(method.path().trim_start_matches('/'))
        .with_kind(SpanKind::Server)
        .with_start_time(clock.system_time(begun))
        .with_attributes([
            KeyValue::new("rpc.system", "grpc"),
            KeyValue::new("rpc.service", method.service()),
            KeyValue::new("rpc.method", method.name()),
        ]);
    let parent = parent.map(|TraceContext { trace_id, parent_id, .. }| {
        SpanId { trace_id, span_id: parent_id }.context()
    });
    let span = tracer.build_with_context(span, &parent.unwrap_or_default());
    Some(Box::new(CallSpan { span, clock, tracer }))
}

/// Sends the spans of a command that this member has applied. Another one got the `request`.
pub fn record_command(request: SpanId, times: &CommandTimes) {
    let Some(tracer) = TRACER.with(|it| Some(Arc::clone(&it.get()?.tracer))) else { return };
    let clock = Clock::new();
    let span = SpanBuilder::from_name("command")
        .with_kind(SpanKind::Consumer)
        .with_start_time(clock.system_time(times.submitted));
    let mut span = tracer.build_with_context(span, &request.context());
    send_stages(&tracer, &span, clock, &times.stages());
    span.end_with_timestamp(clock.system_time(times.applied));
}

impl CallSpan {
    pub fn id(&self) -> SpanId {
        let context = self.span.span_context();
        let (trace_id, span_id) = (context.trace_id().to_bytes(), context.span_id().to_bytes());
        SpanId { trace_id: u128::from_be_bytes(trace_id), span_id: u64::from_be_bytes(span_id) }
    }

    /// Sends it with its stages. The status is `None` if the client has given up the call.
    pub fn end(mut self, grpc_status: Option<u16>, ended: Instant, stages: &[StageTime]) {
        if let Some(status) = grpc_status {
            let status = KeyValue::new("rpc.grpc.status_code", i64::from(status));
            self.span.set_attribute(status);
        }
        if grpc_status != Some(0) {
            self.span.set_status(Status::error(""));
        }
        send_stages(&self.tracer, &self.span, self.clock, stages);
        self.span.end_with_timestamp(self.clock.system_time(ended));
    }
}

fn send_stages(tracer: &SdkTracer, parent: &Span, clock: Clock, stages: &[StageTime]) {
    let within = Context::new().with_remote_span_context(parent.span_context().clone());
    for stage in stages {
        let begun = clock.system_time(stage.begun);
        let span = SpanBuilder::from_name(stage.stage).with_start_time(begun);
        let mut span = tracer.build_with_context(span, &within);
        span.end_with_timestamp(clock.system_time(stage.ended));
    }
}

impl SpanId {
    /// The context in which a part of this span begins.
    fn context(self) -> Context {
        let (flags, state) = (TraceFlags::SAMPLED, TraceState::default());
        let SpanId { trace_id, span_id } = self;
        let span = SpanContext::new(trace_id.into(), span_id.into(), flags, true, state);
        Context::new().with_remote_span_context(span)
    }
}

impl Clock {
    fn new() -> Clock {
        Clock { now: Instant::now(), system_now: SystemTime::now() }
    }

    fn system_time(self, at: Instant) -> SystemTime {
        match at.checked_duration_since(self.now) {
            Some(later) => self.system_now + later,
            None => self.system_now - self.now.saturating_duration_since(at),
        }
    }
}

/// Logs that the collector cannot be reached, and that it can be again.
#[derive(Debug)]
struct LoggedExporter {
    exporter: opentelemetry_otlp::SpanExporter,
    is_failing: AtomicBool,
}

impl SpanExporter for LoggedExporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        // A panic would end the thread of the library, and with it all further traces.
        let result = supervised::contain("traces", self.exporter.export(batch)).await;
        let result =
            result.unwrap_or_else(|| Err(OTelSdkError::InternalFailure("a panic".to_owned())));
        let was_failing = self.is_failing.swap(result.is_err(), Ordering::Relaxed);
        match &result {
            Err(error) if !was_failing => tracing::warn!(%error, "traces cannot be sent"),
            Ok(()) if was_failing => tracing::info!("traces are sent again"),
            _ => {}
        }
        result
    }

    fn shutdown_with_timeout(&self, timeout: std::time::Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}
