//! A connection for messages to another member, and the one that replaces it.
//!
//! ```text
//! its URL is no longer listed ────────┬▶ connect again ─▶ the member responds there ─▶ successor
//! either side has a new certificate ──┘       ▲                  │ no
//!                                             └─ wait a little ◀─┘
//! ```
//!
//! The old connection works until then, so a wrong URL or a rejected certificate cuts off no
//! member. And no connection is left with old certificates, which the removal of their CA would
//! close with the messages on it.

use std::time::Duration;

use axum::body::Body;
use config::Url;
use http::{HeaderValue, Request};
use hyper::client::conn::http2;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::DropGuard;

use super::headers::{CERTIFICATE_CHANGES, PEER_URLS};
use super::outgoing::{ConnectError, PeerBody, Target, connect, request};
use super::reports::{MEMBERS_PATH, encode_handshake, read_report};
use super::{PATH, Peers};

/// How often an outdated connection looks for a successor, and the least that it waits for one.
const SUCCESSOR_INTERVAL: Duration = Duration::from_secs(3);

/// Dropping it closes the connection.
pub(super) struct LaneConnection {
    pub(super) url: Url,
    pub(super) sender: http2::SendRequest<PeerBody>,
    /// Both have seen the changes before the TLS handshake, and no later one.
    own_changes: watch::Receiver<u64>,
    other_changes: watch::Receiver<u64>,
    _connected: DropGuard,
}

impl LaneConnection {
    pub(super) async fn open(
        peers: &Peers,
        target: &Target,
        url: &Url,
    ) -> Result<LaneConnection, ConnectError> {
        let own_changes = peers.0.dialer.tls().certificate_changes();
        let other_changes = target.certificate_changes.subscribe();

        let (sender, _connected) = connect(peers, url).await?;
        Ok(LaneConnection { url: url.clone(), sender, own_changes, other_changes, _connected })
    }

    /// The request that carries messages, with the handshake in its headers. A member takes them
    /// under any name of a lane.
    pub(super) fn stream_request(
        &self,
        peers: &Peers,
        target: &Target,
        lane: &str,
        body: PeerBody,
    ) -> Request<PeerBody> {
        let path = format!("{PATH}/stream/{lane}");
        let mut request = request(peers, target.id, &self.url, "POST", &path)
            .header(CERTIFICATE_CHANGES, *self.own_changes.borrow());
        if let Ok(urls) = HeaderValue::try_from(peers.0.own_urls.lock().announcement()) {
            request = request.header(PEER_URLS, urls);
        }

        let mut request = request.body(body).expect("all parts are valid");
        let handshake = peers.own_report().handshake(peers.0.member, target.id);
        request.headers_mut().extend(encode_handshake(handshake, &peers.others()));
        request
    }

    /// Waits until this connection is outdated, and the member responds on a new one.
    pub(super) async fn successor(&mut self, peers: &Peers, target: &Target) -> LaneConnection {
        let mut has_old_certificate = false;

        loop {
            tokio::select! {
                () = sleep(SUCCESSOR_INTERVAL) => {}
                Ok(()) = self.own_changes.changed() => has_old_certificate = true,
                Ok(()) = self.other_changes.changed() => has_old_certificate = true,
            }

            if has_old_certificate && let Some(successor) = probe(peers, target, &self.url).await {
                return successor;
            }

            let listed = target.urls.lock().listed.clone();
            if listed.contains(&self.url) {
                continue;
            }

            for url in listed {
                if let Some(successor) = probe(peers, target, &url).await {
                    tracing::info!(to = %target.id, %url, "another member responds at its listed URL");
                    target.urls.lock().reached = Some(url);
                    return successor;
                }
            }
        }
    }
}

/// Returns a connection on which the member has responded, and has taken an empty stream. Only
/// that shows that it accepts this member's certificates, also in its call back.
async fn probe(peers: &Peers, target: &Target, url: &Url) -> Option<LaneConnection> {
    let responding = async {
        let mut connection = LaneConnection::open(peers, target, url).await.ok()?;

        let request = request(peers, target.id, url, "GET", MEMBERS_PATH);
        let request = request.body(PeerBody::Right(Body::empty())).expect("all parts are valid");
        let response = connection.sender.send_request(request).await.ok()?;
        read_report(response).await.ok()?.of(peers.0.cluster, target.id)?;

        let request =
            connection.stream_request(peers, target, "probe", PeerBody::Right(Body::empty()));
        let response = connection.sender.send_request(request).await.ok()?;
        response.status().is_success().then_some(connection)
    };

    timeout(SUCCESSOR_INTERVAL.max(2 * peers.0.election), responding).await.ok()?
}
