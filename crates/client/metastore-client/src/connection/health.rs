//! Health checks, which find members that neither answer nor close their connections.

use std::sync::Arc;
use std::time::Duration;

use metastore_proto::calls::Method;
use metastore_proto::grpc::health::v1::HealthCheckRequest;
use metastore_proto::grpc::health::v1::health_client::HealthClient;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::endpoints::{ChosenEndpoint, Endpoints};
use super::keyspace;
use super::login::Token;
use super::rpc::{Rpc, request};

/// The interval of health checks if there are several endpoints.
const HEALTH_INTERVAL: Duration = Duration::from_secs(3);
/// The interval of health checks while an endpoint fails.
const HEALTH_INTERVAL_FAILING: Duration = Duration::from_millis(500);
/// The time to answer a health check.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);

/// Checks all endpoints in an interval, until the task is dropped.
pub(crate) async fn check_forever(endpoints: Arc<Endpoints>) {
    loop {
        let interval = if endpoints.all_work() { HEALTH_INTERVAL } else { HEALTH_INTERVAL_FAILING };
        sleep(interval).await;
        let mut checks = JoinSet::new();
        for endpoint in endpoints.each() {
            checks.spawn(async move { endpoint.report(works(&endpoint).await) });
        }
        while checks.join_next().await.is_some() {}
    }
}

/// Asks all endpoints at once, and returns the first that answers.
pub(super) async fn first_that_works(endpoints: &Arc<Endpoints>) -> Option<ChosenEndpoint> {
    let mut checks = JoinSet::new();
    for endpoint in endpoints.each() {
        checks.spawn(async move { works(&endpoint).await.then_some(endpoint) });
    }
    while let Some(checked) = checks.join_next().await {
        if let Ok(Some(first)) = checked {
            return Some(first);
        }
    }
    None
}

/// A member that has no leader refuses the request, and so does a learner.
async fn works(endpoint: &ChosenEndpoint) -> bool {
    let rpc = Rpc::repeatable(Method::HealthCheck.name());
    let request = request(HealthCheckRequest::default(), rpc, &Token::none(), endpoint);
    let mut client = HealthClient::new(endpoint.channel());
    let check = async {
        keyspace::check_support(endpoint).await?;
        client.check(request).await
    };
    timeout(HEALTH_TIMEOUT, check).await.is_ok_and(|answer| answer.is_ok())
}
