//! The connection to one member with a quorum. Another member takes its place if it fails or has to leave.

use std::collections::BTreeSet;
use std::time::Duration;

use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use metastore_proto::etcdserverpb as pb;
use tokio::time::timeout;

use crate::obstacle::Obstacle;
use crate::regions::SURVEY_TIMEOUT_MIN;

const LIST: pb::MemberListRequest = pb::MemberListRequest { linearizable: true };
/// The wait for the other endpoints after one has responded. It is short, because some members may not exist yet.
const OTHERS_WAIT_MAX: Duration = Duration::from_secs(1);

pub(super) struct Session {
    context: Context,
    member: Cluster,
    /// The ids of that member and of its cluster.
    header: pb::ResponseHeader,
    /// The last list that it has sent.
    members: Vec<pb::Member>,
}

impl Session {
    pub(super) async fn open(context: &Context) -> Result<Session, Failure> {
        let context = context.waiting_at_least(SURVEY_TIMEOUT_MIN);
        let endpoints: BTreeSet<&String> = context.options.endpoints.iter().collect();
        let mut attempts: FuturesUnordered<_> =
            endpoints.into_iter().map(|endpoint| Session::connect(&context, endpoint)).collect();
        let session = Session::first(&mut attempts, |_| true).await?;
        // Otherwise the faster of two clusters would lose its members.
        let cluster = session.header.cluster_id;
        let rival = Session::first(&mut attempts, |header| header.cluster_id != cluster);
        let Ok(Ok(rival)) = timeout(OTHERS_WAIT_MAX, rival).await else { return Ok(session) };
        let other = rival.header.cluster_id;
        let message = format!(
            "the endpoints belong to two clusters, {cluster:x} and {other:x}; nothing was changed"
        );
        Err(Failure::error(message).advise("Compare `member list` at each endpoint. Correct `--endpoints`, or stop the wrong cluster."))
    }

    pub(super) fn context(&self) -> &Context {
        &self.context
    }

    pub(super) fn member(&self) -> &Cluster {
        &self.member
    }

    /// The members after every change so far.
    pub(super) async fn members(&mut self) -> Result<Vec<pb::Member>, Failure> {
        match self.member.call(LIST).await {
            // A load balancer may have led a new connection elsewhere.
            Ok(pb::MemberListResponse { header: Some(header), members })
                if header.cluster_id == self.header.cluster_id =>
            {
                (self.header, self.members) = (header, members);
            }
            _ => *self = self.other(|_| true).await?,
        }
        Ok(self.members.clone())
    }

    /// Continues with one of these members.
    pub(super) async fn move_to(&mut self, ids: &[u64]) -> Result<(), Failure> {
        if !ids.contains(&self.header.member_id) {
            *self = self.other(|id| ids.contains(&id)).await.map_err(|failure| {
                failure.advise("Add the address of a member that stays to `--endpoints`.")
            })?;
        }
        Ok(())
    }

    pub(super) async fn move_leadership(&self, from: u64, to: u64) -> Result<(), Failure> {
        let leader = self.other(|id| id == from).await?;
        leader.member.call(pb::MoveLeaderRequest { target_id: to }).await.map(drop)
    }

    /// Whether this member serves a linearizable request, which proves that it follows the leader.
    pub(super) async fn serves(&self, id: u64) -> bool {
        self.other(|it| it == id).await.is_ok()
    }

    /// A session with a member of the same cluster. From here, an advertised URL may lead to any other.
    async fn other(&self, is_wanted: impl Fn(u64) -> bool) -> Result<Session, Failure> {
        let members = self.members.iter().filter(|it| is_wanted(it.id));
        let endpoints: BTreeSet<&String> = members
            .flat_map(|it| &it.client_ur_ls)
            .chain(&self.context.options.endpoints)
            .collect();
        let fits = |header: &pb::ResponseHeader| {
            header.cluster_id == self.header.cluster_id && is_wanted(header.member_id)
        };
        let mut attempts: FuturesUnordered<_> = endpoints
            .into_iter()
            .map(|endpoint| Session::connect(&self.context, endpoint))
            .collect();
        Session::first(&mut attempts, fits).await
    }

    /// Asks all endpoints at once, because some belong to members that do not exist yet.
    async fn first(
        attempts: &mut FuturesUnordered<impl Future<Output = Result<Session, Failure>>>,
        fits: impl Fn(&pb::ResponseHeader) -> bool,
    ) -> Result<Session, Failure> {
        let (mut rejection, mut silence) = (None, None);
        while let Some(attempt) = attempts.next().await {
            match attempt.map_err(Obstacle::from) {
                Ok(session) if fits(&session.header) => return Ok(session),
                Ok(_) => {}
                Err(Obstacle::Lasting(failure)) => rejection = Some(failure),
                Err(Obstacle::Passing(failure)) => silence = Some(failure),
            }
        }
        Err(rejection
            .or(silence)
            .unwrap_or_else(|| Failure::error("no endpoint leads to the right member")))
    }

    async fn connect(context: &Context, endpoint: &str) -> Result<Session, Failure> {
        let member = context.connect_one(endpoint).await?;
        let pb::MemberListResponse { header, members } = member.call(LIST).await?;
        Ok(Session {
            context: context.clone(),
            member,
            header: header.unwrap_or_default(),
            members,
        })
    }
}
