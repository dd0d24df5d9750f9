//! The sender of a request: its connection, its certificate and its token.
//!
//! The connection creates a [`Caller`] for each request, from the headers. Authorization finds the user with it, and the
//! audit log and the log of slow requests name its address.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, header};
use state::command::Principal;

use super::limits::TOKEN_BYTES_MAX;
use super::login_queue::ConnectionLogins;
use super::memory_budget::MemoryBudget;
use crate::header_names;
use crate::telemetry::stages::RequestTimes;
use crate::telemetry::traces::SpanId;

/// See the module. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Caller {
    /// Where the request comes from.
    pub connection: Arc<Connection>,
    /// The token of a user, if the request has one. `api/identity.rs` verifies it.
    pub token: Option<HeaderValue>,
    /// The certificate of the connection does not tell who has sent it: the JSON gateway of another server passes it on, or a
    /// browser sends it for a page of another origin.
    pub ignores_certificate: bool,
    /// The header `metastore-revision`: the revision that a transaction must get when it is copied from another cluster.
    pub replay_revision: Option<i64>,
    /// The trace that the client is following, if any.
    pub trace: Option<TraceContext>,
    /// What is known of the request when it ends, for the log of slow requests.
    pub notes: RequestNotes,
    /// The user, if it was identified before a long wait. The token may expire during the wait.
    pub identified: Option<Principal>,
}

/// Keys and times of a request. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct RequestNotes(Arc<Notes>);

#[derive(Debug, Default)]
struct Notes {
    /// Empty until the request is decoded, and if it has no key.
    range: OnceLock<RequestRange>,
    /// Empty until the stages are passed, and if the request has none.
    times: OnceLock<RequestTimes>,
    /// Empty if the request is not traced.
    span: OnceLock<SpanId>,
}

/// As in the request.
#[derive(Clone, Debug, Default)]
pub struct RequestRange {
    pub key: Bytes,
    pub range_end: Bytes,
}

impl RequestNotes {
    /// Stores the range. Later calls have no effect.
    pub fn set_range(&self, key: &Bytes, range_end: &Bytes) {
        let range = RequestRange { key: key.clone(), range_end: range_end.clone() };
        // A request is decoded once.
        let _ = self.0.range.set(range);
    }

    pub fn range(&self) -> Option<&RequestRange> {
        self.0.range.get()
    }

    /// Stores when the request reached its stages. Later calls have no effect.
    pub fn set_times(&self, times: RequestTimes) {
        // A call that changes several things one after the other has the times of the first.
        let _ = self.0.times.set(times);
    }

    pub fn times(&self) -> Option<&RequestTimes> {
        self.0.times.get()
    }

    /// The request is traced. Later calls have no effect.
    pub fn set_span(&self, span: SpanId) {
        // A request has one record, which begins once.
        let _ = self.0.span.set(span);
    }

    pub fn span(&self) -> Option<SpanId> {
        self.0.span.get().copied()
    }
}

/// What all requests of a connection have in common.
#[derive(Debug)]
pub struct Connection {
    /// The other end.
    pub peer: RemoteAddress,
    /// The common name in the certificate of the client, which `--client-cert-auth` has verified. Without this flag it is
    /// `None`.
    pub certificate: Option<String>,
    /// Limits the memory of its requests and answers.
    pub memory: MemoryBudget,
    /// Limits the logins of this connection that need bcrypt.
    pub logins: ConnectionLogins,
}

/// The other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemoteAddress {
    /// By network.
    Tcp(SocketAddr),
    /// Through a unix socket, on this machine.
    Local,
}

impl Connection {
    pub fn new(
        peer: RemoteAddress,
        certificate: Option<String>,
        memory: MemoryBudget,
    ) -> Connection {
        Connection { peer, certificate, memory, logins: ConnectionLogins::default() }
    }
}

impl Caller {
    /// The caller behind a request with these headers.
    pub fn new(connection: Arc<Connection>, headers: &HeaderMap) -> Caller {
        let trace = headers
            .get(&header_names::TRACE_PARENT)
            .and_then(|value| TraceContext::parse(value.as_bytes()));
        let token =
            headers.get(&header_names::TOKEN).or_else(|| headers.get(header::AUTHORIZATION));
        let ignores_certificate = headers.contains_key(&header_names::GATEWAY_ACCEPT);
        let token = token.map(without_scheme);
        let revision = headers.get(&header_names::REVISION).and_then(|value| value.to_str().ok());
        Caller {
            connection,
            token,
            ignores_certificate,
            replay_revision: revision.and_then(|revision| revision.parse().ok()),
            trace,
            notes: RequestNotes::default(),
            identified: None,
        }
    }
}

/// The token in a header, which may begin with `Bearer `. It is a copy: a stream would otherwise keep all its headers.
fn without_scheme(value: &HeaderValue) -> HeaderValue {
    let value = value.as_bytes();
    let token = value.strip_prefix(b"Bearer ").unwrap_or(value);
    let token = if token.len() <= TOKEN_BYTES_MAX { token } else { b"too long" };
    HeaderValue::from_bytes(token).expect("a part of a header is one")
}

impl RemoteAddress {
    /// The address of the other machine.
    pub fn ip(&self) -> Option<IpAddr> {
        match self {
            RemoteAddress::Tcp(address) => Some(address.ip()),
            RemoteAddress::Local => None,
        }
    }
}

impl fmt::Display for RemoteAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RemoteAddress::Tcp(address) => address.fmt(f),
            RemoteAddress::Local => f.write_str("@"),
        }
    }
}

/// The W3C trace context of a request: `00-<trace>-<span>-<flags>`, in hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceContext {
    /// Names the trace.
    pub trace_id: u128,
    /// Names the client's part of it.
    pub parent_id: u64,
    /// Whether the client records it.
    pub is_sampled: bool,
}

impl TraceContext {
    /// Reads the header. One that is malformed is ignored, as the standard asks.
    fn parse(header: &[u8]) -> Option<TraceContext> {
        let text = std::str::from_utf8(header).ok()?;
        let mut parts = text.split('-');
        let mut part = |digits| parts.next().filter(|part| part.len() == digits && is_hex(part));
        let (version, trace, parent, flags) = (part(2)?, part(32)?, part(16)?, part(2)?);
        let trace_id = u128::from_str_radix(trace, 16).ok().filter(|id| *id != 0)?;
        let parent_id = u64::from_str_radix(parent, 16).ok().filter(|id| *id != 0)?;
        let flags = u8::from_str_radix(flags, 16).ok()?;
        let is_known = version != "ff" && (version != "00" || parts.next().is_none());
        is_known.then_some(TraceContext { trace_id, parent_id, is_sampled: flags & 1 != 0 })
    }
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trace_context_is_read_or_ignored() {
        let trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let expected = TraceContext {
            trace_id: 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736,
            parent_id: 0x00f0_67aa_0ba9_02b7,
            is_sampled: true,
        };
        assert_eq!(TraceContext::parse(trace.as_bytes()), Some(expected));
        for wrong in [
            "",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more",
            "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
            "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
            "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
            "00-+bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
        ] {
            assert_eq!(TraceContext::parse(wrong.as_bytes()), None, "{wrong}");
        }
    }
}
