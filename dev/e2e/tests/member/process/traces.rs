//! Traces of requests, as a collector receives them.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::trace::v1::Span;
use testkit::client::put;
use testkit::{Cluster, Member};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

/// Passes on what it receives.
struct Collector(mpsc::UnboundedSender<ExportTraceServiceRequest>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        self.0.send(request.into_inner()).expect("the test runs");
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

/// Starts a collector on a free port.
async fn collector() -> (SocketAddr, mpsc::UnboundedReceiver<ExportTraceServiceRequest>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let (sender, received) = mpsc::unbounded_channel();
    let server = tonic::transport::Server::builder()
        .add_service(TraceServiceServer::new(Collector(sender)))
        .serve_with_incoming(TcpListenerStream::new(listener));
    tokio::spawn(server);
    (address, received)
}

#[tokio::test]
async fn requests_without_a_trace_begin_one_at_the_configured_rate() {
    for (rate, expected) in [(1_000_000, 2), (0, 0)] {
        let (address, mut received) = collector().await;
        let member = Member::start(&[
            "--enable-distributed-tracing",
            &format!("--distributed-tracing-address={address}"),
            &format!("--distributed-tracing-sampling-rate={rate}"),
        ]);
        for key in ["a", "b"] {
            member.kv().await.put(put(key, "secret")).await.expect("it is written");
        }
        let (status, _) = testkit::http1::get(member.client_port, "/health");
        assert_eq!(status, 200);
        member.stopped().await;
        let batches = std::iter::from_fn(|| received.try_recv().ok());
        let members = batches.flat_map(|batch| batch.resource_spans);
        let scopes = members.flat_map(|member| member.scope_spans);
        let spans: Vec<Span> = scopes.flat_map(|scope| scope.spans).collect();
        let calls = spans.iter().filter(|span| span.name == "etcdserverpb.KV/Put").count();
        let traces: BTreeSet<&[u8]> = spans.iter().map(|span| &span.trace_id[..]).collect();
        assert_eq!((calls, traces.len()), (expected, expected), "{spans:?}");
        assert!(!format!("{spans:?}").contains("secret"));
    }
}

#[tokio::test]
async fn a_member_serves_without_its_collector() {
    let [nobody] = testkit::ports::free_ports();
    let member = Member::start(&[
        "--enable-distributed-tracing",
        &format!("--distributed-tracing-address=127.0.0.1:{nobody}"),
        "--distributed-tracing-sampling-rate=1000000",
    ]);
    member.kv().await.put(put("a", "1")).await.expect("it is written");
    member.stopped().await;
}

#[tokio::test]
async fn a_traced_request_has_a_span_for_each_stage() {
    let (address, mut received) = collector().await;
    let member = Member::start(&[
        "--enable-distributed-tracing",
        &format!("--distributed-tracing-address={address}"),
        "--distributed-tracing-service-name=store",
        "--distributed-tracing-instance-id=a",
    ]);
    let mut kv = member.kv().await;
    for (key, flags) in [("a", "01"), ("b", "00")] {
        let mut request = Request::new(put(key, "secret"));
        let trace = format!("00-4bf92f3577b34da6a3ce929d0e0e473{key}-00f067aa0ba902b7-{flags}");
        request.metadata_mut().insert("traceparent", trace.parse().expect("ASCII"));
        kv.put(request).await.expect("it is written");
    }
    kv.put(put("c", "secret")).await.expect("it is written");
    // A member that stops sends what waits.
    member.stopped().await;

    let batch = received.recv().await.expect("spans");
    received.try_recv().expect_err("one batch");
    let [of_member] = &batch.resource_spans[..] else { panic!("{batch:?}") };
    let resource = format!("{:?}", of_member.resource);
    for part in ["service.name", "\"store\"", "service.instance.id", "\"a\""] {
        assert!(resource.contains(part), "{resource}");
    }
    let spans: Vec<&Span> = of_member.scope_spans.iter().flat_map(|scope| &scope.spans).collect();
    let traces: BTreeSet<&[u8]> = spans.iter().map(|span| &span.trace_id[..]).collect();
    let trace = 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_473a_u128.to_be_bytes();
    assert_eq!(traces, BTreeSet::from([&trace[..]]), "only the sampled request is traced");
    let call = spans.iter().find(|span| span.name == "etcdserverpb.KV/Put").expect("the call");
    assert_eq!(call.parent_span_id, 0x00f0_67aa_0ba9_02b7_u64.to_be_bytes());
    let mut stages: Vec<&Span> =
        spans.iter().copied().filter(|span| span.parent_span_id == call.span_id).collect();
    stages.sort_by_key(|span| (span.start_time_unix_nano, span.end_time_unix_nano));
    let mut names: Vec<&str> = stages.iter().map(|span| &span.name[..]).collect();
    assert_eq!(stages.len(), spans.len() - 1);
    names.sort_unstable();
    assert_eq!(names, ["apply", "log", "queue", "receive", "replicate", "send", "sync"]);
    for (stage, next) in stages.iter().zip(&stages[1..]) {
        assert_eq!(stage.end_time_unix_nano, next.start_time_unix_nano, "no gap");
    }
    assert_eq!(stages[0].start_time_unix_nano, call.start_time_unix_nano);
    assert_eq!(stages[6].end_time_unix_nano, call.end_time_unix_nano);
}

/// The collector has a thread of its own, because stopping a member blocks.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_leader_adds_its_part_to_the_trace_of_a_forwarded_write() {
    const LEADER: usize = 1;
    const ASKED: usize = 0;
    let (address, mut received) = collector().await;
    let mut cluster = Cluster::with_short_times(&[]);
    for at in [ASKED, LEADER] {
        cluster[at].stop();
        // Only the member that gets the request decides that it is traced.
        let rate = if at == ASKED { 1_000_000 } else { 0 };
        let flags = [
            "--enable-distributed-tracing".to_owned(),
            format!("--distributed-tracing-address={address}"),
            format!("--distributed-tracing-sampling-rate={rate}"),
            format!("--distributed-tracing-instance-id=m{at}"),
        ];
        cluster.serve(at, &flags.each_ref().map(String::as_str));
    }
    cluster.lead(LEADER).await;
    // After the first one there are connections between the members.
    cluster.put(ASKED, "a", "secret").await;
    cluster.put(ASKED, "a", "secret").await;
    // A member that stops sends what waits.
    cluster[LEADER].stop();
    cluster[ASKED].stop();

    let mut spans: Vec<(bool, Span)> = Vec::new();
    while let Ok(batch) = received.try_recv() {
        for member in batch.resource_spans {
            let is_leader = format!("{:?}", member.resource).contains("\"m1\"");
            let of_member = member.scope_spans.into_iter().flat_map(|scope| scope.spans);
            spans.extend(of_member.map(|span| (is_leader, span)));
        }
    }
    let of_leader = |parent: &Span| {
        let is_child = |(is_leader, span): &&(bool, Span)| {
            *is_leader && span.trace_id == parent.trace_id && span.parent_span_id == parent.span_id
        };
        spans.iter().filter(is_child).map(|(_, span)| span).collect::<Vec<_>>()
    };
    let calls = spans.iter().filter(|(_, span)| span.name == "etcdserverpb.KV/Put");
    let (is_leader, call) = calls.max_by_key(|(_, span)| span.start_time_unix_nano).expect("calls");
    assert!(!is_leader, "another member got it");
    let [command] = of_leader(call)[..] else { panic!("no command of the leader: {spans:?}") };
    assert_eq!(command.name, "command");
    let mut stages: Vec<&str> = of_leader(command).iter().map(|span| &span.name[..]).collect();
    stages.sort_unstable();
    assert_eq!(stages, ["apply", "log", "queue", "replicate", "sync"]);
}
