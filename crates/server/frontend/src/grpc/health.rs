//! `grpc.health.v1.Health`: whether the server serves. The one service it knows is the server as a whole, whose
//! name is empty.

use metastore_proto::grpc::health::v1::health_check_response::ServingStatus;
use metastore_proto::grpc::health::v1::{
    HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse,
};
use tonic::Status;

pub(super) fn check(request: HealthCheckRequest) -> Result<HealthCheckResponse, Status> {
    match serving_status(&request.service) {
        ServingStatus::ServiceUnknown => Err(Status::not_found("unknown service")),
        status => Ok(response(status)),
    }
}

pub(super) fn list(_request: HealthListRequest) -> HealthListResponse {
    let whole = String::new();
    let statuses = [(whole.clone(), response(serving_status(&whole)))].into();
    HealthListResponse { statuses }
}

/// The first message of a watch, and the only one: the status does not change while the server runs. A service
/// that does not exist is no error here: it may come to exist.
pub(super) fn watch(request: HealthCheckRequest) -> HealthCheckResponse {
    response(serving_status(&request.service))
}

fn serving_status(service: &str) -> ServingStatus {
    if service.is_empty() { ServingStatus::Serving } else { ServingStatus::ServiceUnknown }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}
