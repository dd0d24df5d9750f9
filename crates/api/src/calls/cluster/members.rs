//! Changes the members of the cluster.
//!
//! ```text
//! request ─▶ URLs ─▶ authorize ─▶ would the cluster keep its quorum? ─▶ log ─▶ applied here: the answer
//! ```
//!
//! Whether a change endangers the quorum is judged by what this member sees: which members have started, and which it has
//! been connected to for a while. `--strict-reconfig-check=false` leaves that out.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use config::{Url, member_id};
use metastore_proto::etcdserverpb::{
    MemberAddRequest, MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest,
};
use metastore_proto::metastore::v1::MemberDemoteRequest;
use prost::Message;
use state::MemberId;
use state::command::{MemberUpdate, Operation};
use state::members::{Member, MemberChange};
use state::outcome::Outcome;
use telemetry::metrics::METRICS;

use crate::access::authorize::Authorized;
use crate::{Caller, ClusterApi, EtcdError, KeyspaceApi, Reply, Result, mismatched};

/// A member counts as healthy after it has been connected for this time; etcd's number.
const HEALTHY_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct AddedMember {
    pub member: Member,
    pub members: Vec<Member>,
}

impl ClusterApi {
    /// Adds a member, which has not been started yet.
    pub async fn member_add(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: MemberAddRequest,
    ) -> Result<Reply<AddedMember>> {
        self.add(
            keyspace,
            caller,
            &request.peer_ur_ls,
            Member { is_learner: request.is_learner, ..Member::default() },
        )
        .await
    }

    /// The same for a standby.
    pub async fn standby_add(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: MemberAddRequest,
    ) -> Result<Reply<AddedMember>> {
        self.add(
            keyspace,
            caller,
            &request.peer_ur_ls,
            Member { is_learner: true, is_standby: true, ..Member::default() },
        )
        .await
    }

    async fn add(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        urls: &[String],
        role: Member,
    ) -> Result<Reply<AddedMember>> {
        let urls = parse(urls)?;
        let peer_urls = urls.iter().map(|url| url.as_str().to_owned()).collect();
        let added_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let id = member_id(&urls, &added_s.to_string());
        let member = Member { id: id.0, peer_urls, ..role };
        let change = keyspace.authorize(caller, MemberChange::Add(member.clone())).await?;
        if self.default.store.is_following() {
            // The new member may have an older release, which takes changes of clients.
            return Err(EtcdError::Following);
        }
        // A standby changes no quorum.
        if self.config().strict_reconfig_check && !member.is_standby {
            let voters = self.voters(&change);
            let started = voters.iter().filter(|voter| voter.has_started()).count();
            let is_first = (voters.len(), started) == (1, 1);
            if !member.is_learner && !is_first && started < quorum(voters.len() + 1) {
                return Err(EtcdError::MemberNotEnoughStarted);
            }
            if voters.len() != 1 && self.healthy(&voters) < quorum(voters.len() + 1) {
                return Err(EtcdError::Unhealthy);
            }
        }
        let Reply { header, outcome: members } = self.change_member(change).await?;
        Ok(Reply { header, outcome: AddedMember { member, members } })
    }

    /// Removes a member, which then stops by itself.
    pub async fn member_remove(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: MemberRemoveRequest,
    ) -> Result<Reply<Vec<Member>>> {
        self.end_vote(keyspace, caller, MemberChange::Remove(MemberId(request.id))).await
    }

    /// Makes a standby of a member.
    pub async fn member_demote(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: MemberDemoteRequest,
    ) -> Result<Reply<Vec<Member>>> {
        self.end_vote(keyspace, caller, MemberChange::Demote(MemberId(request.id))).await
    }

    async fn end_vote(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        change: MemberChange,
    ) -> Result<Reply<Vec<Member>>> {
        let id = change.member();
        let change = keyspace.authorize(caller, change).await?;
        let voters = self.voters(&change);
        let is_voter = voters.iter().any(|voter| voter.member_id() == id);
        if self.config().strict_reconfig_check && is_voter {
            let rest = voters.iter().filter(|voter| voter.member_id() != id);
            let started = rest.clone().filter(|voter| voter.has_started()).count();
            if started < quorum(rest.count()) {
                return Err(EtcdError::MemberNotEnoughStarted);
            }
            // Removing a member that is not connected endangers nothing.
            let is_gone = id != self.store.member_id() && !self.store.is_connected(id);
            if !is_gone && self.healthy(&voters) < 1 + quorum(voters.len() - 1) {
                return Err(EtcdError::Unhealthy);
            }
        }
        self.change_member(change).await
    }

    /// Makes a voter of a learner that is in sync.
    pub async fn member_promote(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: MemberPromoteRequest,
    ) -> Result<Reply<Vec<Member>>> {
        let change =
            keyspace.authorize(caller, MemberChange::Promote(MemberId(request.id))).await?;
        let promoted = self.promote(change).await;
        match &promoted {
            Ok(_) => METRICS.maintenance.promotions.inc(),
            Err(error) => {
                METRICS.maintenance.failed_promotions.with_label_values(&[error.text()]).inc()
            }
        }
        promoted
    }

    async fn promote(&self, change: Authorized<MemberChange>) -> Result<Reply<Vec<Member>>> {
        if self.config().strict_reconfig_check {
            let voters = self.voters(&change);
            // The learner counts as started: otherwise it would not be in sync.
            let started = 1 + voters.iter().filter(|voter| voter.has_started()).count();
            if started < quorum(voters.len() + 1) {
                return Err(EtcdError::MemberNotEnoughStarted);
            }
        }
        self.change_member(change).await
    }

    /// Changes the peer URLs of a member.
    pub async fn member_update(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: MemberUpdateRequest,
    ) -> Result<Reply<Vec<Member>>> {
        let request_bytes = request.encoded_len();
        // etcd takes any text here, and other members of it then crash.
        let urls = parse(&request.peer_ur_ls)?;
        let peer_urls = urls.iter().map(|url| url.as_str().to_owned()).collect();
        let update = Operation::MemberUpdate(MemberUpdate { member: request.id, peer_urls });
        match keyspace.propose(caller, update, request_bytes).await?.outcome {
            Outcome::Members(members) => Ok(self.default.members_reply(members)),
            outcome => mismatched(&outcome),
        }
    }

    async fn change_member(&self, change: Authorized<MemberChange>) -> Result<Reply<Vec<Member>>> {
        self.require_level(change.request().level()).await?;
        if self.default.is_auth_enabled() {
            // A change of the membership is not checked again when it is applied.
            self.store.read_barrier().await?;
            self.default.recheck_permission(&change)?;
        }
        match self.store.change_member(change).await? {
            Outcome::Members(members) => Ok(self.default.members_reply(members)),
            outcome => mismatched(&outcome),
        }
    }

    fn voters(&self, change: &Authorized<MemberChange>) -> Vec<Member> {
        let mut members = self.store.members_for_change(change);
        members.retain(|member| !member.is_learner);
        members
    }

    /// The number of these members, this one included, that have been connected for [`HEALTHY_AFTER`].
    fn healthy(&self, members: &[Member]) -> usize {
        let is_healthy = |member: &&Member| {
            let id = member.member_id();
            id == self.store.member_id()
                || self.store.connected_for(id).is_some_and(|time| time >= HEALTHY_AFTER)
        };
        members.iter().filter(is_healthy).count()
    }
}

/// More than half.
fn quorum(members: usize) -> usize {
    members / 2 + 1
}

/// The peer URLs of a member, sorted.
fn parse(urls: &[String]) -> Result<Vec<Url>> {
    let parse = |url: &String| Url::parse(url.trim()).map_err(|_| EtcdError::MemberBadUrls);
    let mut urls = urls.iter().map(parse).collect::<Result<Vec<Url>>>()?;
    urls.sort();
    if urls.is_empty() { Err(EtcdError::MemberBadUrls) } else { Ok(urls) }
}
