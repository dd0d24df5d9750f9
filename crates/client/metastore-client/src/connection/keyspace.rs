//! The header that names a keyspace.
//!
//! etcd and older releases ignore the header, and would execute the request in their only keyspace. A member that knows keyspaces
//! echoes it. So each endpoint gets a health check before its first request, and again after it has failed.

use std::error::Error as _;

use futures_core::future::BoxFuture;
use metastore_proto::calls::Method;
use metastore_proto::grpc::health::v1::HealthCheckRequest;
use metastore_proto::grpc::health::v1::health_client::HealthClient;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{ConnectError, Status};

use super::endpoints::ChosenEndpoint;
use super::login::Token;
use super::rpc::{Rpc, request};
use crate::config::Config;
use crate::error::{Error, Reason, Source};

pub(super) const HEADER: &str = "x-metastore-keyspace";

/// The value of the header, if the client has a keyspace.
pub(super) fn header_value(config: &Config) -> Result<Option<MetadataValue<Ascii>>, Error> {
    let Some(name) = &config.keyspace else { return Ok(None) };
    let invalid =
        |source: Source| Error::Configuration { what: format!("the keyspace {name:?}"), source };
    if name.is_empty() {
        return Err(invalid("the name is empty".into()));
    }
    MetadataValue::try_from(name.as_str()).map(Some).map_err(|error| invalid(error.into()))
}

/// Fails unless the member is known to read the header. No request may be sent to it before.
pub(super) async fn check_support(endpoint: &ChosenEndpoint) -> Result<(), Status> {
    if endpoint.keyspace().is_none() || endpoint.supports_keyspaces() {
        return Ok(());
    }
    probe(endpoint).await
}

/// The future is boxed, because it would enlarge that of every request.
fn probe(endpoint: &ChosenEndpoint) -> BoxFuture<'_, Result<(), Status>> {
    Box::pin(async move {
        let request = request(
            HealthCheckRequest::default(),
            Rpc::of(Method::HealthCheck),
            &Token::none(),
            endpoint,
        );
        match HealthClient::new(endpoint.channel()).check(request).await {
            Ok(response) if response.metadata().contains_key(HEADER) => {}
            Ok(_) => return Err(Status::failed_precondition(Reason::KeyspacesNotSupported.text())),
            // A learner rejects the health check, but serves some other requests.
            Err(status) if status.metadata().contains_key(HEADER) => {}
            // The connection has failed, but the request of the caller was not sent on it.
            Err(status) if status.source().is_some() => {
                return Err(Status::from_error(Box::new(ConnectError(status.into()))));
            }
            Err(status) => return Err(status),
        }
        endpoint.confirm_keyspaces();
        Ok(())
    })
}
