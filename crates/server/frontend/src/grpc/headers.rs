//! Checks of the headers that gRPC requires, before a request is read.
//!
//! | header | required | otherwise |
//! |---|---|---|
//! | `content-type` | `application/grpc`, perhaps with a subtype | HTTP 415 |
//! | `grpc-timeout` | digits and a unit, or absent | HTTP 400 |
//! | `:method` | `POST` | HTTP 405 |
//! | `grpc-timeout` | not zero | `DeadlineExceeded` |
//! | `grpc-encoding` | `gzip`, `identity` or absent | `Unimplemented` |
//!
//! Responses are never compressed: a client that can read gzip can read plain messages too, and the
//! network of a cluster is faster than a compressor.

use api::{EtcdError, header_names};
use http::{HeaderMap, Method, Request, Response, StatusCode, header};
use tonic::Status;

use super::body::GrpcBody;
use super::call_options;
use super::status;

/// Whether these are the headers of a gRPC request. The content type may have a subtype, but
/// `application/grpc-web` is another protocol.
pub fn is_grpc(headers: &HeaderMap) -> bool {
    let rest = content_type(headers).strip_prefix(b"application/grpc");
    rest.is_some_and(|rest| matches!(rest.first(), None | Some(b'+' | b';')))
}

/// Whether a path is that of a gRPC method, such as `/etcdserverpb.KV/Put`. The paths that take a `POST` of HTTP have no dot before the second slash.
pub fn is_method(path: &str) -> bool {
    path.split('/').nth(1).is_some_and(|service| service.contains('.'))
}

/// The response to a `POST` of a gRPC method over HTTP/2 that is not a gRPC request.
pub fn not_grpc(headers: &HeaderMap) -> Response<GrpcBody> {
    let content_type = String::from_utf8_lossy(content_type(headers));
    let text = format!("invalid gRPC request content-type {content_type:?}");
    with_http_status(Status::invalid_argument(text), StatusCode::UNSUPPORTED_MEDIA_TYPE)
}

/// The response to a request whose headers are refused.
pub(super) fn refusal<B>(request: &Request<B>) -> Option<Response<GrpcBody>> {
    let timeout = match call_options::timeout(request.headers()) {
        Ok(timeout) => timeout,
        Err(wrong) => {
            let status = Status::internal(format!("malformed grpc-timeout: {wrong}"));
            return Some(with_http_status(status, StatusCode::BAD_REQUEST));
        }
    };
    let method = request.method().as_str();
    if request.method() != Method::POST {
        let text = format!("Received a HEADERS frame with :method {method:?} which should be POST");
        return Some(with_http_status(Status::internal(text), StatusCode::METHOD_NOT_ALLOWED));
    }
    if timeout.is_some_and(|timeout| timeout.is_zero()) {
        return Some(status::response(&EtcdError::DeadlineExceeded.into()));
    }
    match encoding(request.headers()) {
        b"" | b"identity" | b"gzip" => None,
        unknown => {
            let unknown = String::from_utf8_lossy(unknown);
            let text = format!("grpc: Decompressor is not installed for grpc-encoding {unknown:?}");
            Some(status::response(&Status::unimplemented(text)))
        }
    }
}

/// Whether messages of an accepted request may be compressed.
pub(super) fn accepts_gzip(headers: &HeaderMap) -> bool {
    encoding(headers) == b"gzip"
}

fn with_http_status(status: Status, http: StatusCode) -> Response<GrpcBody> {
    let mut response = status::response(&status);
    *response.status_mut() = http;
    response
}

fn content_type(headers: &HeaderMap) -> &[u8] {
    headers.get(header::CONTENT_TYPE).map_or(b"", |value| value.as_bytes())
}

fn encoding(headers: &HeaderMap) -> &[u8] {
    header_names::find(headers, &header_names::GRPC_ENCODING).map_or(b"", |value| value.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(method: Method, encoding: Option<&'static str>) -> Request<()> {
        let mut request = Request::new(());
        *request.method_mut() = method;
        if let Some(encoding) = encoding {
            request.headers_mut().insert("grpc-encoding", encoding.parse().expect("a header"));
        }
        request
    }

    fn refused(request: &Request<()>) -> (u16, String) {
        let response = refusal(request).expect("it is refused");
        let status = Status::from_header_map(response.headers()).expect("a status");
        (response.status().as_u16(), status.message().to_owned())
    }

    #[test]
    fn only_post_is_a_call() {
        assert!(refusal(&request(Method::POST, None)).is_none());
        let (code, text) = refused(&request(Method::PUT, None));
        assert_eq!(code, 405);
        assert_eq!(text, "Received a HEADERS frame with :method \"PUT\" which should be POST");
    }

    #[test]
    fn malformed_and_expired_timeouts_are_refused() {
        for (timeout, expected) in [
            (
                "later",
                (
                    400,
                    "malformed grpc-timeout: transport: timeout unit is not recognized: \"later\"",
                ),
            ),
            ("0S", (200, "context deadline exceeded")),
        ] {
            let mut request = request(Method::POST, None);
            request.headers_mut().insert("grpc-timeout", timeout.parse().expect("a header"));
            let (code, text) = refused(&request);
            assert_eq!((code, text.as_str()), expected);
        }
    }

    #[test]
    fn a_request_that_is_not_grpc_is_refused() {
        let mut headers = HeaderMap::new();
        assert!(!is_grpc(&headers));
        for (content_type, expected) in [
            ("application/grpc", true),
            ("application/grpc+proto", true),
            ("application/grpc;charset=utf-8", true),
            ("application/grpc-web", false),
            ("text/plain", false),
        ] {
            headers.insert(header::CONTENT_TYPE, content_type.parse().expect("a header"));
            assert_eq!(is_grpc(&headers), expected, "{content_type}");
        }
        let response = not_grpc(&headers);
        assert_eq!(response.status(), StatusCode::UNSUPPORTED_MEDIA_TYPE);
        let status = Status::from_header_map(response.headers()).expect("a status");
        assert_eq!(status.message(), "invalid gRPC request content-type \"text/plain\"");
    }

    #[test]
    fn only_gzip_and_plain_messages_are_accepted() {
        for encoding in ["identity", "gzip"] {
            let request = request(Method::POST, Some(encoding));
            assert!(refusal(&request).is_none(), "{encoding}");
            assert_eq!(accepts_gzip(request.headers()), encoding == "gzip");
        }
        assert!(refusal(&request(Method::POST, Some(""))).is_none());
        let (code, text) = refused(&request(Method::POST, Some("brotli")));
        assert_eq!(code, 200);
        assert_eq!(text, "grpc: Decompressor is not installed for grpc-encoding \"brotli\"");
    }
}
