//! The ways into a member. On each, a visitor tries to read a secret and to plant a key.

use std::io;

use e2e::until;
use metastore_proto::etcdserverpb as pb;
use prost::Message as _;
use testkit::client::put;

use super::deployments::{Deployment, LOCAL};
use super::visitor::{Page, Visitor};
use super::{Access, Entrance};

const PEER_PORT: u16 = 2380;
pub(super) const METRICS_PORT: u16 = 2381;

const SECRET_KEY: &str = "/s3cr3t/of/app";
const SECRET: &str = "hunter2";
const PLANTED_KEY: &str = "planted";

/// The requests of the gateway for those keys.
const READ_JSON: &str = r#"{"key":"L3MzY3IzdC9vZi9hcHA="}"#;
const WRITE_JSON: &str = r#"{"key":"cGxhbnRlZA=="}"#;

/// The secret, the same in Base64, the beginning of its key in a metric, and the list of members.
const LEAKS: [&str; 4] = [SECRET, "aHVudGVyMg==", "prefix=\"/s3cr3t/", "peerURLs"];

/// The metrics look at the key of one request in so many.
const PREFIX_SAMPLING: usize = 64;

const RANGE: &str = "/etcdserverpb.KV/Range";
const PUT: &str = "/etcdserverpb.KV/Put";
const DELETE: &str = "/etcdserverpb.KV/DeleteRange";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Grpc,
    Gateway,
    Rest,
    WebSocket,
    Console,
    /// On the port for clients, they show the busiest prefixes of `default`.
    Metrics,
    MetricsPort,
    /// Whoever it serves can act as a member.
    PeerPort,
}

impl Way {
    pub(super) const ALL: [Way; 8] = [
        Way::Grpc,
        Way::Gateway,
        Way::Rest,
        Way::WebSocket,
        Way::Console,
        Way::Metrics,
        Way::MetricsPort,
        Way::PeerPort,
    ];

    pub(super) fn exists_for(self, visitor: &Visitor, entrance: Entrance) -> bool {
        let is_default = entrance.keyspace_index == 0;
        match self {
            // Browsers cannot speak it.
            Way::Grpc => visitor.page.is_none(),
            Way::Metrics | Way::MetricsPort => is_default,
            // The members of one machine trust its programs.
            Way::PeerPort => is_default && visitor.address != LOCAL,
            Way::Gateway | Way::Rest | Way::WebSocket | Way::Console => true,
        }
    }

    /// What even the owner of the keyspace gets on this way.
    pub(super) fn access_max(
        self,
        deployment: &Deployment,
        visitor: &Visitor,
        entrance: Entrance,
    ) -> Access {
        let has_authentication = deployment.has_authentication[entrance.keyspace_index];
        match self {
            // As in etcd, the gateway takes no user from a certificate.
            Way::Gateway | Way::WebSocket if has_authentication && visitor.has_certificate => {
                Access::Nothing
            }
            Way::Grpc | Way::Gateway | Way::Rest | Way::WebSocket => Access::All,
            Way::Console | Way::Metrics => Access::Read,
            Way::MetricsPort | Way::PeerPort => Access::Nothing,
        }
    }

    /// Returns what the visitor has achieved, and the response to its read.
    pub(super) async fn attempt(
        self,
        deployment: &Deployment,
        visitor: &Visitor,
        owner: &Visitor,
        entrance: Entrance,
    ) -> (Access, String) {
        if !deployment.admits(self.port(entrance)) {
            return (Access::Nothing, "the NetworkPolicy blocks it".to_owned());
        }

        let response = self.read(visitor, entrance).await.unwrap_or_else(|error| error.to_string());
        let has_read = LEAKS.iter().any(|leak| response.contains(leak));

        // The owner finds the key, whatever the visitor was told.
        let has_written =
            self.write(visitor, entrance).await && remove_planted(owner, entrance).await;

        let access = match (has_read, has_written) {
            (true, true) => Access::All,
            (true, false) => Access::Read,
            (false, false) => Access::Nothing,
            (false, true) => panic!("{self:?} at {entrance:?} only writes: {response}"),
        };
        (access, response)
    }

    fn port(self, entrance: Entrance) -> u16 {
        match self {
            Way::MetricsPort => METRICS_PORT,
            Way::PeerPort => PEER_PORT,
            _ => entrance.port(),
        }
    }

    pub(super) async fn read(self, visitor: &Visitor, entrance: Entrance) -> io::Result<String> {
        let port = self.port(entrance);
        let get = async |path: &str| visitor.http(port, entrance, &format!("GET {path}"), "").await;

        match self {
            Way::Grpc => {
                let range = pb::RangeRequest { key: SECRET_KEY.into(), ..Default::default() };
                visitor.grpc(entrance, RANGE, range).await.map(|reply| format!("{reply:?}"))
            }
            Way::Gateway => visitor.http(port, entrance, "POST /v3/kv/range", READ_JSON).await,
            Way::Rest => get(&format!("/kv/{SECRET_KEY}")).await,
            Way::WebSocket => visitor.websocket(entrance, "/v3/kv/range", READ_JSON).await,
            Way::Console => {
                // Other sites may link to the console, but their scripts must not see its pages.
                let page = get(&format!("/ui/key?key={SECRET_KEY}")).await?;
                let is_hidden = visitor.page == Some(Page::OtherSite)
                    && !page.contains("access-control-allow-origin");
                Ok(if is_hidden { "the browser hides the response".to_owned() } else { page })
            }
            Way::Metrics => get("/metrics").await,
            Way::MetricsPort => {
                visitor.without_tls().http(port, entrance, "GET /metrics", "").await
            }
            Way::PeerPort => get("/members").await,
        }
    }

    /// Returns whether a request may have arrived.
    async fn write(self, visitor: &Visitor, entrance: Entrance) -> bool {
        let port = self.port(entrance);
        match self {
            Way::Grpc => visitor.grpc(entrance, PUT, put(PLANTED_KEY, "")).await.is_ok(),
            Way::Gateway => {
                visitor.http(port, entrance, "POST /v3/kv/put", WRITE_JSON).await.is_ok()
            }
            Way::Rest => {
                visitor.http(port, entrance, &format!("PUT /kv/{PLANTED_KEY}"), "x").await.is_ok()
            }
            Way::WebSocket => visitor.websocket(entrance, "/v3/kv/put", WRITE_JSON).await.is_ok(),
            Way::Console | Way::Metrics | Way::MetricsPort | Way::PeerPort => false,
        }
    }
}

/// Returns when the entrance is open, and the metrics of `default` have counted the key.
pub(super) fn store_secret(owner: &Visitor, entrance: Entrance) {
    until("the owner stores its secret", async || {
        let reply = owner.grpc(entrance, PUT, put(SECRET_KEY, SECRET)).await.ok()?;
        (reply.code == Some(0)).then_some(())
    });

    if Way::Metrics.exists_for(owner, entrance) {
        until("the metrics show the prefix", async || {
            for _ in 0..PREFIX_SAMPLING {
                Way::Grpc.read(owner, entrance).await.ok()?;
            }

            let metrics = Way::Metrics.read(owner, entrance).await.ok()?;
            LEAKS.iter().any(|leak| metrics.contains(leak)).then_some(())
        });
    }
}

/// Returns whether the key was there.
async fn remove_planted(owner: &Visitor, entrance: Entrance) -> bool {
    let delete = pb::DeleteRangeRequest { key: PLANTED_KEY.into(), ..Default::default() };
    let mut reply = owner.grpc(entrance, DELETE, delete).await.expect("the owner connects");

    let response = reply.messages.pop().unwrap_or_else(|| panic!("the owner fails: {reply:?}"));
    pb::DeleteRangeResponse::decode(response).expect("a response").deleted > 0
}
