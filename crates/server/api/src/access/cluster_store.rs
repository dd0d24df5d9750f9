//! The only way from a request to the membership, the leadership and the files of the member, and to the stores of all keyspaces.
//!
//! Only the [`ClusterApi`](crate::ClusterApi) has it. It accepts only requests that were authorized in `default`.

use std::ops::Deref;
use std::time::Instant;

use member::cluster::{progress, quorum, reach, recovery, transfer_request};
use member::handle::{MemberHandle, MemberInfo};
use member::peer::OlderPeer;
use member::requests::messages::{ApplierMessage, CoreInput};
use replication::quorum::Risk;
use replication::recovery::{Contact, Failed};
use state::members::MemberChange;
use state::outcome::Outcome;
use state::recovery::Recovery;
use state::{KeyspaceId, MemberId};

use super::authorize::Authorized;
use super::permissions::{Maintenance, Survey};
use super::store::AuthorizedStore;
use crate::{EtcdError, Result};

pub(crate) struct ClusterStore {
    /// That of `default`.
    member: MemberHandle,
}

impl Deref for ClusterStore {
    type Target = MemberInfo;

    fn deref(&self) -> &MemberInfo {
        &self.member
    }
}

impl ClusterStore {
    pub(crate) fn new(member: MemberHandle) -> ClusterStore {
        ClusterStore { member }
    }

    /// The store of a keyspace. It accepts only what was authorized for that keyspace.
    pub(crate) fn in_keyspace(&self, id: KeyspaceId) -> Option<AuthorizedStore> {
        self.member.in_keyspace(id).map(AuthorizedStore::new)
    }

    /// The member, for a request that was authorized in `default`.
    fn member_for<T>(&self, request: &Authorized<T>) -> &MemberHandle {
        let authorized = request.keyspace();
        assert!(authorized.is_default(), "a request of {authorized} has reached the cluster");
        &self.member
    }

    /// Asks all members for their progress.
    pub(crate) async fn survey(&self, request: &Authorized<Survey>) -> recovery::Survey {
        let is_for_recovery = matches!(request.request(), Survey::Recover { .. });
        recovery::survey(self.member_for(request), is_for_recovery).await
    }

    /// See [`reach::survey`].
    pub(crate) async fn reach(&self, request: &Authorized<Survey>) -> reach::Reach {
        reach::survey(self.member_for(request)).await
    }

    /// See [`recovery::recover`].
    pub(crate) async fn recover(
        &self,
        request: &Authorized<Survey>,
        plan: &Recovery,
        surveyed: Instant,
    ) -> Result<(), Failed> {
        recovery::recover(self.member_for(request), plan, surveyed).await
    }

    pub(crate) fn older_peer(&self) -> Option<OlderPeer> {
        self.member.older_peer()
    }

    /// Whether this member has a leader and a vote. The metrics show that to everybody as well.
    pub(crate) async fn contact(&self) -> Result<Contact> {
        let position = progress::own_position(&self.member).await;
        position.map(|it| it.contact(false)).map_err(|_| EtcdError::Stopped)
    }

    /// Fails if the change could cost the quorum.
    pub(crate) async fn check_quorum(&self, change: &Authorized<MemberChange>) -> Result<()> {
        let member = self.member_for(change);
        let lacks_port =
            |url: &String| config::Url::parse(url).is_ok_and(|url| url.port() == Some(0));
        if let (MemberChange::Add(_), [only]) = (change.request(), &member.members()[..])
            && only.peer_urls.iter().all(lacks_port)
        {
            return Err(EtcdError::NoPeerPort);
        }
        let checked = quorum::check_change(member, change.request()).await;
        checked.map_err(|risk| match risk {
            Risk::NotEnoughStarted => EtcdError::MemberNotEnoughStarted,
            Risk::NotEnoughAlive => EtcdError::Unhealthy,
            Risk::LearnerNotReady => EtcdError::LearnerNotReady,
        })
    }

    /// Changes the membership and waits until this member has applied that.
    pub(crate) async fn change_member(&self, change: Authorized<MemberChange>) -> Result<Outcome> {
        let member = self.member_for(&change);
        Ok(member.change_member(change.into_parts().0).await??)
    }

    pub(crate) fn is_connected(&self, member: MemberId) -> bool {
        self.member.connected_for(member).is_some()
    }

    pub(crate) fn peers_in_other_clusters(&self) -> Vec<MemberId> {
        self.member.peers_in_other_clusters()
    }

    /// Asks the leader, which may be this member, to hand over to `target`.
    pub(crate) async fn transfer_leadership(
        &self,
        request: &Authorized<Maintenance>,
        target: MemberId,
    ) -> Result<()> {
        Ok(transfer_request::send(self.member_for(request), target).await?)
    }

    /// Whether the member may hand its leadership to `target`.
    pub(crate) fn is_voter(&self, request: &Authorized<Maintenance>, target: u64) -> bool {
        self.member_for(request)
            .members()
            .iter()
            .any(|member| member.id == target && !member.is_learner)
    }

    /// Makes the engine return free space to the disk now, and waits until it has written its deletions.
    pub(crate) async fn free_space(&self, request: &Authorized<Maintenance>) -> Result<()> {
        let (reply, has_succeeded) = tokio::sync::oneshot::channel();
        self.member_for(request).send(CoreInput::Applier(ApplierMessage::FreeSpace(reply)))?;
        let has_succeeded = has_succeeded.await.map_err(|_| EtcdError::Stopped)?;

        // The deletions are written, but the engine cannot merge them with a damaged file.
        if self.member_for(request).has_damaged_engine() {
            return Err(EtcdError::DefragmentDamaged);
        }

        has_succeeded.then_some(()).ok_or(EtcdError::DefragmentFailed)
    }
}
