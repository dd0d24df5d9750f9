//! The status of a failed call.

use api::EtcdError;
use tonic::Status;

/// The status of a call to a method that this server does not have.
pub(super) fn unknown_method(service: &str, method: &str) -> Status {
    Status::unimplemented(format!("unknown method {method} for service {service}"))
}

/// The status of a call whose deadline has passed.
pub(super) fn deadline_exceeded() -> Status {
    EtcdError::DeadlineExceeded.into()
}
