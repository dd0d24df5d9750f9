//! The members of the cluster, the role of this member, and its connections to the others.

use std::sync::atomic::Ordering;
use std::time::Duration;

use replication::messages::ConsensusInput;
use replication::roster::ClusterReport;
use state::MemberId;
use state::members::{Member, MemberChange};
use state::outcome::{CommandResult, Outcome};

use super::{MemberHandle, MemberInfo, wait};
use crate::peer::OlderPeer;
use crate::requests::messages::CoreInput;
use crate::requests::replies::{ReplySender, RequestError};

/// The longest time that a change of the membership waits for a leader and a quorum. etcd has no limit but its client's.
const MEMBER_CHANGE_MAX: Duration = Duration::from_secs(600);

/// How often a transfer of the leadership checks whether the new leader is known.
pub const LEADER_POLL: Duration = Duration::from_millis(5);

impl MemberHandle {
    /// Changes the membership, and waits until this member has applied that. It takes as long as it needs a leader and a
    /// quorum: the client decides how long it waits.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn change_member(&self, change: MemberChange) -> Result<CommandResult, RequestError> {
        let request = self.next_request_id();
        let (reply, receiver) = ReplySender::new(MEMBER_CHANGE_MAX);
        let is_own_removal = change == MemberChange::Remove(self.member);
        self.send(CoreInput::ChangeMember { request, change, reply })?;
        let replied = wait(receiver).await;
        if is_own_removal && self.status.is_removed.load(Ordering::Acquire) {
            // A voter stops without applying its own removal.
            let mut others = self.members();
            others.retain(|member| member.member_id() != self.member);
            return Ok(Ok(Outcome::Members(others)));
        }
        Ok(replied?.reply.result)
    }

    /// The members as applied here, in order of their ids.
    pub fn members(&self) -> Vec<Member> {
        self.inspect_cluster(|cluster| cluster.tables.members.iter().cloned().collect())
    }

    /// This member's row in that table.
    pub(crate) fn own_row(&self) -> Option<Member> {
        self.inspect_cluster(|cluster| cluster.tables.members.get(self.member).cloned())
    }

    /// Transfers the leadership to another member, if there is one.
    pub fn transfer_leadership(&self) {
        // If the core thread has ended, this member does not lead.
        let _ = self.send(CoreInput::Consensus([ConsensusInput::Transfer(None)].into()));
    }

    /// What this member tells the others.
    pub fn own_report(&self) -> ClusterReport {
        self.peers.own_report()
    }

    /// The same as the response to `GET /members`.
    pub fn encode_own_report(&self) -> (http::HeaderMap, String) {
        self.peers.encode_own_report()
    }
}

impl MemberInfo {
    /// Whether this member is the leader.
    pub fn leads(&self) -> bool {
        self.status.leader.load(Ordering::Acquire) == self.member.0
    }

    /// Whether this member has no vote.
    pub fn is_learner(&self) -> bool {
        self.is_plain_learner() || self.is_standby()
    }

    /// Whether it is a learner that serves only what those of etcd serve.
    pub fn is_plain_learner(&self) -> bool {
        self.status.is_plain_learner.load(Ordering::Acquire)
    }

    pub fn is_standby(&self) -> bool {
        self.status.is_standby()
    }

    /// On a standby: its data has every write that was acknowledged so long ago. `None` until it has reached a leader in this run.
    pub fn data_age(&self) -> Option<Duration> {
        self.status.data_age()
    }

    /// How long another member has been connected; `None` if it is not.
    pub fn connected_for(&self, member: MemberId) -> Option<Duration> {
        self.peers.connected_since(member).map(|since| since.elapsed())
    }

    /// The members at whose peer URLs another cluster responds.
    pub fn peers_in_other_clusters(&self) -> Vec<MemberId> {
        self.peers.in_other_clusters()
    }

    /// A member that runs, and that this one rejects because its release is too old.
    pub fn older_peer(&self) -> Option<OlderPeer> {
        self.peers.older_peer()
    }
}
