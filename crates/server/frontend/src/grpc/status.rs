//! Writes the status of a call as gRPC for Go does.
//!
//! The gRPC library escapes more of the text, spaces for example. Erlang's client compares the
//! header with etcd's texts, and does not decode it.

use api::header_names;
use http::{HeaderMap, HeaderValue, Response, header};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tonic::Status;

/// A response without messages.
pub(crate) fn response<B: Default>(status: &Status) -> Response<B> {
    let mut response = Response::new(B::default());
    *response.headers_mut() = trailers(status);

    let grpc = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert(header::CONTENT_TYPE, grpc);
    response
}

pub(super) fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    // It fails for no text, because it escapes that.
    let _ = status.add_header(&mut trailers);

    trailers.insert(header_names::GRPC_STATUS.clone(), HeaderValue::from(status.code() as i32));
    if !status.message().is_empty() {
        trailers.insert("grpc-message", escape(status.message()));
    }
    trailers
}

fn escape(text: &str) -> HeaderValue {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

    let escaped = utf8_percent_encode(text, ESCAPED).to_string();
    HeaderValue::try_from(escaped).expect("it has only printable ASCII")
}

#[test]
fn only_percent_signs_and_unprintable_bytes_are_escaped() {
    let text = "etcdserver: \"a\" <#?{}`> 100%\n\u{7f}ü";
    let trailers = trailers(&Status::not_found(text));

    assert_eq!(trailers["grpc-message"], "etcdserver: \"a\" <#?{}`> 100%25%0A%7F%C3%BC");
    assert_eq!(Status::from_header_map(&trailers).expect("a status").message(), text);
}
