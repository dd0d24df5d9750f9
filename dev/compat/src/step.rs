//! The steps of a run, which both servers execute.

use std::fmt;

use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use prost::Message;
use testkit::grpc::Call;

use crate::process::End;
use crate::schema;

/// Grant, time to live, keep-alive, revoke.
const LEASE_WITHOUT_ID_REQUESTS: usize = 4;

#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Concurrent calls that change nothing.
    Together(Vec<Call>),
    Call(Call),
    /// Stops both servers and starts them again.
    Restart(End),
    /// Grants, reads, renews and revokes a lease whose id is chosen by the server.
    LeaseWithoutId {
        ttl: i64,
    },
    /// Grants a lease and revokes it before it can expire.
    ShortLease {
        id: i64,
        ttl: i64,
    },
    /// An action on one of the watch streams.
    Watch {
        slot: usize,
        action: WatchAction,
    },
    /// Waits until every watcher has all expected events, and compares them.
    Settle,
}

/// An action on a watch stream, which is opened if necessary.
#[derive(Clone, Debug, PartialEq)]
pub enum WatchAction {
    Send(pb::WatchRequest),
    /// No request follows. Events are still received.
    HalfClose,
    Drop,
}

impl Step {
    /// A call with one request.
    pub fn call(path: &str, request: &impl Message) -> Step {
        Step::Call(call(path, request))
    }

    /// The number of requests that each server gets.
    pub fn requests_count(&self) -> usize {
        match self {
            Step::Together(calls) => calls.len(),
            Step::Call(_) => 1,
            Step::Watch { action: WatchAction::Send(_), .. } => 1,
            Step::LeaseWithoutId { .. } => LEASE_WITHOUT_ID_REQUESTS,
            Step::ShortLease { .. } => 2,
            Step::Restart(_) | Step::Settle | Step::Watch { .. } => 0,
        }
    }
}

/// A call with one request.
pub fn call(path: &str, request: &impl Message) -> Call {
    let requests = vec![Bytes::from(request.encode_to_vec())];
    Call { path: path.to_owned(), requests, ..Call::default() }
}

/// A call for people: `Range {key: "a", limit: 3}`.
pub fn call_text(call: &Call) -> String {
    let (_, name) = call.path.rsplit_once('/').unwrap_or(("", &call.path));
    let mut text = name.to_owned();
    let input = schema::method(&call.path).map(|method| method.input());
    for request in &call.requests {
        let message = input.clone().and_then(|input| schema::decode(input, request));
        text += &match message {
            Some(message) => format!(" {{{}}}", schema::text(&message)),
            None => format!(" {} bytes that are not a request", request.len()),
        };
    }
    if let Some(body) = &call.body {
        text += &format!(" body \"{}\"", body.escape_ascii());
    }
    for (name, value) in &call.headers {
        text += &format!(" {name}: {}", value.escape_ascii());
    }
    text
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Call(call) => f.write_str(&call_text(call)),
            Step::Together(calls) => {
                let calls: Vec<String> = calls.iter().map(call_text).collect();
                f.write_str(&calls.join(" | "))
            }
            Step::Restart(End::Graceful) => f.write_str("restart"),
            Step::Restart(End::Killed) => f.write_str("kill -9 and start"),
            Step::LeaseWithoutId { ttl } => write!(f, "a lease of {ttl} s without an id"),
            Step::ShortLease { id, ttl } => write!(f, "lease {id} of {ttl} s, revoked at once"),
            Step::Settle => f.write_str("settle"),
            Step::Watch { slot, action } => match action {
                WatchAction::Send(request) => {
                    let request = schema::dynamic("etcdserverpb.WatchRequest", request);
                    write!(f, "watch stream {slot}: {}", schema::text(&request))
                }
                WatchAction::HalfClose => write!(f, "watch stream {slot}: no more requests"),
                WatchAction::Drop => write!(f, "watch stream {slot}: dropped"),
            },
        }
    }
}
