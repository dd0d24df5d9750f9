//! One of the two servers that are compared: a single member, or the members of a cluster.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::KeyspaceSettings;
use prost::Message as _;
use testkit::PATIENCE;
use testkit::grpc::{Call, Connection};
use testkit::ports::PortBlock;

use super::{ADVERTISED_CLIENT_PORT, WINDOW_BYTES, advertise_flag};
use crate::answer::Answer;
use crate::ids::Ids;
use crate::neighbors::{Neighbors, create_keyspace};
use crate::process::{End, KEYSPACE_PORT_OFFSET, Server};
use crate::step::call;

/// The timeout for a cluster to have a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// gRPC's code if there is no leader.
const UNAVAILABLE: i32 = 14;
/// The pause between attempts to connect to the port of a keyspace.
const CONNECT_PAUSE: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(super) struct Side {
    /// `None` only during a restart.
    servers: Vec<Option<Server>>,
    pub(super) links: Vec<Link>,
    /// Only if the links lead to a keyspace.
    pub(super) neighbors: Option<Neighbors>,
}

/// A connection to a member, for requests and answers with the ids of etcd.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) connection: Connection,
    pub(crate) ids: Arc<Ids>,
}

impl Link {
    async fn open(server: &Server, ids: Arc<Ids>) -> Result<Link> {
        Ok(Link { connection: Connection::open(server.address, WINDOW_BYTES).await?, ids })
    }

    /// A member opens the port of a keyspace when it has applied its creation.
    async fn open_keyspace(server: &Server, ids: Arc<Ids>) -> Result<Link> {
        let port = server.address.port() + KEYSPACE_PORT_OFFSET;
        let address = SocketAddr::new(server.address.ip(), port);
        let deadline = Instant::now() + PATIENCE;
        loop {
            match Connection::open(address, WINDOW_BYTES).await {
                Err(_) if Instant::now() < deadline => tokio::time::sleep(CONNECT_PAUSE).await,
                connection => return Ok(Link { connection: connection?, ids }),
            }
        }
    }

    pub(crate) async fn answer(&self, call: &Call) -> Answer {
        let call = self.ids.translate_call(call);
        let mut answer = Answer::of(&call.path, self.connection.call(&call).await);
        answer.messages.iter_mut().for_each(|message| self.ids.translate_message(message));
        answer
    }

    /// The same, repeated while the member knows no leader.
    pub(super) async fn answer_with_leader(&self, call: &Call) -> Answer {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        loop {
            let answer = self.answer(call).await;
            if answer.code != Some(UNAVAILABLE) || Instant::now() >= deadline {
                return answer;
            }
        }
    }
}

impl Side {
    pub(super) async fn start(binary: &Path, flags: &[String], is_cluster: bool) -> Result<Side> {
        let servers = if is_cluster {
            Server::start_cluster(binary, flags, &Arc::new(PortBlock::reserve()))?
        } else {
            vec![Server::start(binary, flags)?]
        };
        let mut links = Vec::new();
        for server in &servers {
            links.push(Link::open(server, Arc::default()).await?);
        }
        Ok(Side { servers: servers.into_iter().map(Some).collect(), links, neighbors: None })
    }

    /// Starts members with a keyspace that stands in for them: it gets their quota and their advertised URL.
    pub(super) async fn start_keyspace(
        binary: &Path,
        flags: &[String],
        is_cluster: bool,
    ) -> Result<Side> {
        let quota = |flag: &String| flag.strip_prefix("--quota-backend-bytes=")?.parse().ok();
        let settings = KeyspaceSettings {
            quota_bytes: flags.iter().find_map(quota),
            port_offset: Some(KEYSPACE_PORT_OFFSET.into()),
            ..KeyspaceSettings::default()
        };
        let flags = flags.iter().filter(|flag| quota(flag).is_none()).cloned();
        let advertise = advertise_flag(ADVERTISED_CLIENT_PORT - KEYSPACE_PORT_OFFSET);
        let flags: Vec<String> = flags.chain([advertise]).collect();
        let servers = if is_cluster {
            Server::start_cluster(binary, &flags, &Arc::new(PortBlock::reserve()))?
        } else {
            vec![Server::start_with_spare_port(binary, &flags)?]
        };
        let default = Link::open(&servers[0], Arc::default()).await?;
        create_keyspace(&default.connection, "tenant", settings).await?;
        let neighbors = Neighbors::start(servers[0].address);
        neighbors.wait_for_round().await?;
        let mut links = Vec::new();
        for server in &servers {
            links.push(Link::open_keyspace(server, Arc::default()).await?);
        }
        let servers = servers.into_iter().map(Some).collect();
        Ok(Side { servers, links, neighbors: Some(neighbors) })
    }

    pub(super) fn is_cluster(&self) -> bool {
        self.links.len() > 1
    }

    /// The member that gets this request.
    pub(super) fn link(&self, request_index: usize) -> &Link {
        &self.links[request_index % self.links.len()]
    }

    pub(super) async fn members(&self) -> Result<pb::MemberListResponse> {
        let list =
            call("/etcdserverpb.Cluster/MemberList", &pb::MemberListRequest { linearizable: true });
        let reply = self.links[0].connection.call(&list).await;
        let message = reply.messages.first().with_context(|| format!("no members: {reply:?}"))?;
        Ok(pb::MemberListResponse::decode(&message[..])?)
    }

    /// From now on requests and answers have the ids of etcd.
    pub(super) fn translate(&mut self, ids: Ids) {
        let ids = Arc::new(ids);
        self.links.iter_mut().for_each(|link| link.ids = Arc::clone(&ids));
    }

    /// Gives the leadership to this member, whatever the cluster elected.
    pub(super) async fn lead(&self, target_id: u64) -> Result<()> {
        let transfer =
            call("/etcdserverpb.Maintenance/MoveLeader", &pb::MoveLeaderRequest { target_id });
        let deadline = Instant::now() + LEADER_TIMEOUT;
        while Instant::now() < deadline {
            for (server, link) in self.servers.iter().flatten().zip(&self.links) {
                // Only `default` may move the leader.
                let link = Link::open(server, Arc::clone(&link.ids)).await?;
                if link.answer(&transfer).await.is_ok() {
                    return Ok(());
                }
            }
        }
        bail!("member {target_id} does not get the leadership")
    }

    /// Restarts a member on another thread, so that this one can close the streams for which the server waits.
    pub(super) async fn restart(&mut self, index: usize, end: End) -> Result<()> {
        let mut server = self.servers[index].take().context("the server runs")?;
        let restarted = tokio::task::spawn_blocking(move || server.restart(end).map(|()| server));
        let server = restarted.await.context("restart the server")??;
        let ids = Arc::clone(&self.links[index].ids);
        self.links[index] = match self.neighbors {
            Some(_) => Link::open_keyspace(&server, ids).await?,
            None => Link::open(&server, ids).await?,
        };
        self.servers[index] = Some(server);
        Ok(())
    }

    /// Sends SIGTERM to all members, without waiting.
    pub(super) fn terminate(&self) -> Result<()> {
        for server in &self.servers {
            server.as_ref().context("the server runs")?.request_stop()?;
        }
        Ok(())
    }
}
