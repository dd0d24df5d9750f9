//! Changes the members of the cluster.
//!
//! ```text
//! request ─▶ URLs ─▶ authorize ─▶ would the cluster keep its quorum? ─▶ log ─▶ applied here: the answer
//! ```
//!
//! [`replication::quorum`] judges whether a change endangers the quorum. `--strict-reconfig-check=false` leaves that out.

use std::time::{SystemTime, UNIX_EPOCH};

use config::{Url, member_id};
use futures_util::future::BoxFuture;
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

    /// The same for a learner that promotes itself.
    pub async fn place_add(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: MemberAddRequest,
    ) -> Result<Reply<AddedMember>> {
        let place = Member { is_learner: true, is_place: true, ..Member::default() };
        self.add(keyspace, caller, &request.peer_ur_ls, place).await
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
        let change = MemberChange::Remove(MemberId(request.id));
        self.change_member(keyspace.authorize(caller, change).await?).await
    }

    /// Makes a standby of a member.
    pub async fn member_demote(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: MemberDemoteRequest,
    ) -> Result<Reply<Vec<Member>>> {
        let change = MemberChange::Demote(MemberId(request.id));
        self.change_member(keyspace.authorize(caller, change).await?).await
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
        let promoted = self.change_member(change).await;
        match &promoted {
            Ok(_) => METRICS.maintenance.promotions.inc(),
            Err(error) => {
                METRICS.maintenance.failed_promotions.with_label_values(&[error.text()]).inc()
            }
        }
        promoted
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

    fn change_member(
        &self,
        change: Authorized<MemberChange>,
    ) -> BoxFuture<'_, Result<Reply<Vec<Member>>>> {
        Box::pin(async move {
            if self.config().strict_reconfig_check {
                self.store.check_quorum(&change).await?;
            }
            self.require_level(change.request().level()).await?;
            if self.default.is_secured() {
                // A change of the membership is not checked again when it is applied.
                self.store.read_barrier().await?;
                self.default.recheck_permission(&change)?;
            }
            match self.store.change_member(change).await? {
                Outcome::Members(members) => Ok(self.default.members_reply(members)),
                outcome => mismatched(&outcome),
            }
        })
    }
}

/// The peer URLs of a member, sorted.
fn parse(urls: &[String]) -> Result<Vec<Url>> {
    let parse = |url: &String| Url::parse(url.trim()).map_err(|_| EtcdError::MemberBadUrls);
    let mut urls = urls.iter().map(parse).collect::<Result<Vec<Url>>>()?;
    urls.sort();
    if urls.is_empty() { Err(EtcdError::MemberBadUrls) } else { Ok(urls) }
}
