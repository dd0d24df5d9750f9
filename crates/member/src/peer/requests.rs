//! Single requests to another member, each on a connection of its own.

use std::time::Duration;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use config::Url;
use http::Response;
use http_body_util::Empty;
use hyper::body::Incoming;
use state::MemberId;
use tokio::time::timeout;

use super::outgoing::{Link, connect, request, spawn_connection};
use super::{Peers, lock};

impl Peers {
    /// Tries each URL of a member for `patience`, until `read` accepts a response.
    pub(super) async fn get<T, F: Future<Output = Result<T>>>(
        &self,
        member: MemberId,
        path: &str,
        patience: Duration,
        read: impl Fn(Response<Incoming>) -> F,
    ) -> Result<T> {
        let urls = lock(&self.0.links).get(&member).map(Link::urls).unwrap_or_default();
        let mut failed = anyhow!("the member has no valid URL");
        for url in urls {
            match timeout(patience, self.get_at(member, &url, path, &read)).await {
                Ok(Ok(content)) => return Ok(content),
                Ok(Err(error)) => failed = error,
                Err(_) => failed = anyhow!("no response within {patience:?}"),
            }
        }
        Err(failed)
    }

    async fn get_at<T, F: Future<Output = Result<T>>>(
        &self,
        member: MemberId,
        url: &Url,
        path: &str,
        read: &impl Fn(Response<Incoming>) -> F,
    ) -> Result<T> {
        let (mut sender, connection) = connect::<Empty<Bytes>>(self, url).await?;
        let _connected = spawn_connection(connection);
        let request = request(self, member, url, "GET", path).body(Empty::new());
        read(sender.send_request(request.expect("all parts are valid")).await?).await
    }
}
