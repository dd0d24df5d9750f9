//! Metrics of each gRPC method. All series exist from the start, so that a call looks up nothing.

use std::time::Duration;

use metastore_proto::calls::{Method, Shape};
use prometheus::{Histogram, HistogramOpts, HistogramVec, IntCounter};

use super::METRICS;
use super::buffered::Buffered;
use super::requests::{RequestMetrics, TimesByResult};
use super::table::Builder;

/// Metrics of one gRPC method.
#[derive(Debug)]
pub struct CallMetrics {
    pub(super) started: Buffered<IntCounter>,
    /// By code.
    handled: Vec<Buffered<IntCounter>>,
    seconds: Buffered<Histogram>,
    messages_received: Buffered<IntCounter>,
    messages_sent: Buffered<IntCounter>,
    /// `None` for methods that etcd does not time by their type.
    request_times: Option<TimesByResult>,
    /// `None` for methods whose failures etcd does not count.
    stream_failures: Option<StreamFailures>,
    /// The answer is no stream.
    pub(super) has_one_answer: bool,
}

#[derive(Debug)]
struct StreamFailures {
    receive: IntCounter,
    send: IntCounter,
}

impl CallMetrics {
    /// A message of the client was read.
    pub fn received(&self) {
        self.messages_received.inc();
    }

    /// The connection has taken `bytes` of the response, in which so many messages begin.
    pub fn sent(&self, messages: u64, bytes: u64) {
        self.messages_sent.inc_by(messages);
        METRICS.sent_bytes.inc_by(bytes);
    }

    /// A stream ends because a message of its client cannot be read.
    pub fn failed_to_receive(&self) {
        if let Some(failures) = &self.stream_failures {
            failures.receive.inc();
        }
    }

    /// A stream ends because its client leaves too much unread.
    pub fn failed_to_send(&self) {
        if let Some(failures) = &self.stream_failures {
            failures.send.inc();
        }
    }

    /// A call has ended after `time`.
    pub fn ended(&self, code: usize, time: Duration) {
        if let Some(handled) = self.handled.get(code) {
            handled.inc();
        }
        self.seconds.observe(time.as_secs_f64());
        if let Some(times) = &self.request_times {
            times.observe(code == 0, time);
        }
    }
}

/// The gRPC codes with the names that Go gives them.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// The metrics of all methods, in their order.
pub(super) fn of_all_methods(new: &Builder, requests: &RequestMetrics) -> Vec<CallMetrics> {
    let method = ["grpc_type", "grpc_service", "grpc_method"];
    let with_code = ["grpc_type", "grpc_service", "grpc_method", "grpc_code"];
    let started = new.counters("grpc_server_started_total", &method, "Calls that were started.");
    let handled = new.counters("grpc_server_handled_total", &with_code, "Calls that have ended.");
    let received = new.counters("grpc_server_msg_received_total", &method, "Messages of clients.");
    let sent = new.counters("grpc_server_msg_sent_total", &method, "Messages to clients.");
    let help =
        "Streams that have ended with an unreadable request, or with too many unread responses.";
    let failures =
        new.counters("etcd_network_server_stream_failures_total", &["Type", "API"], help);
    let options = HistogramOpts::new("grpc_server_handling_seconds", "Time until calls end.");
    let seconds = new.add(HistogramVec::new(options, &method));

    let of_method = |&method: &Method| {
        let labels = [kind(method), method.service(), method.name()];
        let of_code =
            |code: &&str| handled.with_label_values(&[labels[0], labels[1], labels[2], code]);
        CallMetrics {
            started: started.with_label_values(&labels).into(),
            handled: CODES.iter().map(of_code).map(Buffered::from).collect(),
            seconds: seconds.with_label_values(&labels).into(),
            messages_received: received.with_label_values(&labels).into(),
            messages_sent: sent.with_label_values(&labels).into(),
            request_times: request_type(method).map(|name| requests.times_of(name)),
            stream_failures: stream_name(method).map(|name| StreamFailures {
                receive: failures.with_label_values(&["receive", name]),
                send: failures.with_label_values(&["send", name]),
            }),
            has_one_answer: method.shape() == Shape::Unary,
        }
    };
    Method::ALL.iter().map(of_method).collect()
}

fn kind(method: Method) -> &'static str {
    match method.shape() {
        Shape::Unary => "unary",
        Shape::ServerStream => "server_stream",
        Shape::Bidirectional => "bidi_stream",
    }
}

/// The label of a method in `etcd_server_request_duration_seconds`. That of a transaction depends on its content: see
/// [`RequestMetrics`].
fn request_type(method: Method) -> Option<String> {
    use Method::{Alarm, Compact, DeleteRange, LeaseGrant, LeaseRevoke, Put, Range};

    let name = method.name();
    match method {
        Compact => Some("Compaction".to_owned()),
        Range | Put | DeleteRange | LeaseGrant | LeaseRevoke | Alarm => Some(name.to_owned()),
        _ if method.service() != "etcdserverpb.Auth" => None,
        _ if name.starts_with("Auth") => Some(name.to_owned()),
        _ => Some(format!("Auth{name}")),
    }
}

fn stream_name(method: Method) -> Option<&'static str> {
    match method {
        Method::Watch => Some("watch"),
        Method::LeaseKeepAlive => Some("lease-keepalive"),
        _ => None,
    }
}

#[test]
fn requests_have_the_types_of_etcd() {
    for (method, expected) in [
        (Method::Put, Some("Put")),
        (Method::Compact, Some("Compaction")),
        (Method::Txn, None),
        (Method::Authenticate, Some("Authenticate")),
        (Method::AuthEnable, Some("AuthEnable")),
        (Method::UserAdd, Some("AuthUserAdd")),
        (Method::Status, None),
    ] {
        assert_eq!(request_type(method).as_deref(), expected);
    }
}
