//! Errors as `application/problem+json`, the format of RFC 9457.

use api::EtcdError;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use tonic::Status;

use crate::http::gateway::http_status;

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Problem {
    status: StatusCode,
    detail: String,
}

impl Problem {
    pub(super) fn new(status: StatusCode, detail: impl Into<String>) -> Problem {
        Problem { status, detail: detail.into() }
    }

    pub(super) fn invalid(detail: impl Into<String>) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, detail)
    }

    pub(super) fn forbidden(detail: impl Into<String>) -> Problem {
        Problem::new(StatusCode::FORBIDDEN, detail)
    }

    pub(super) fn not_found(detail: impl Into<String>) -> Problem {
        Problem::new(StatusCode::NOT_FOUND, detail)
    }

    pub(super) fn unmet_condition() -> Problem {
        let detail = "the key is not in the state that the request asks for";
        Problem::new(StatusCode::PRECONDITION_FAILED, detail)
    }

    pub(super) fn status(&self) -> StatusCode {
        self.status
    }

    /// Whether the request has certainly changed nothing.
    pub(super) fn is_refusal(&self) -> bool {
        self.status.is_client_error()
    }

    pub(super) fn internal(detail: impl Into<String>) -> Problem {
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, detail)
    }
}

impl From<Status> for Problem {
    fn from(status: Status) -> Problem {
        // The text decides: as in etcd, locks and watches report all errors without their codes.
        let known = EtcdError::ALL.iter().find(|error| status.message().ends_with(error.text()));
        let code = match known {
            // A client without a user, with a wrong password or with an old token should log in.
            Some(EtcdError::UserEmpty | EtcdError::AuthFailed | EtcdError::AuthOldRevision) => {
                StatusCode::UNAUTHORIZED
            }
            Some(EtcdError::TooManyRequests) => StatusCode::TOO_MANY_REQUESTS,
            // No refusal: the write that reaches the quota is applied.
            Some(EtcdError::NoSpace) => StatusCode::INSUFFICIENT_STORAGE,
            Some(EtcdError::SessionExpired) => StatusCode::NOT_FOUND,
            Some(error) => http_status(error.row().0),
            None => http_status(status.code()),
        };
        Problem::new(code, status.message())
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        const TYPE: HeaderValue = HeaderValue::from_static("application/problem+json");
        const LOGIN: HeaderValue = HeaderValue::from_static("Basic realm=\"metastore\"");
        let title = self.status.canonical_reason().unwrap_or("Error");
        let body = serde_json::json!({
            "title": title, "status": self.status.as_u16(), "detail": self.detail,
        });
        let mut response =
            (self.status, [(header::CONTENT_TYPE, TYPE)], format!("{body}\n")).into_response();
        if self.status == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(header::WWW_AUTHENTICATE, LOGIN);
        }
        response
    }
}

#[test]
fn a_write_that_may_have_been_applied_is_no_refusal() {
    let is_refusal = |error: EtcdError| Problem::from(Status::from(error)).is_refusal();
    assert!(!is_refusal(EtcdError::NoSpace) && !is_refusal(EtcdError::Timeout));
    assert!(is_refusal(EtcdError::TooManyRequests));
}
