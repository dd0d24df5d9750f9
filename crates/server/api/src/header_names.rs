//! The names of the headers that are looked up for every request. A name given as text would be parsed each time.

use http::{HeaderMap, HeaderName, HeaderValue};

pub static CLIENT_API_VERSION: HeaderName = HeaderName::from_static("client-api-version");
pub static DATA_AGE: HeaderName = HeaderName::from_static("x-metastore-data-age-ms");
pub(crate) static GATEWAY_ACCEPT: HeaderName = HeaderName::from_static("grpcgateway-accept");
pub static GRPC_ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
pub static GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
pub static GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
pub static HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");
pub static KEYSPACE: HeaderName = HeaderName::from_static("x-metastore-keyspace");
pub(crate) static REVISION: HeaderName = HeaderName::from_static("metastore-revision");
pub(crate) static TOKEN: HeaderName = HeaderName::from_static("token");
pub(crate) static TRACE_PARENT: HeaderName = HeaderName::from_static("traceparent");

/// The first value of a header. A request has so few headers that comparing all names is faster than hashing one.
pub fn find<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a HeaderValue> {
    headers.keys().any(|key| key == name).then(|| &headers[name])
}
