//! What a member tells a process that asks about its place, and what a running member concludes about its own.
//!
//! The crate `start-plan` decides for a process that is no member. This module does *not* open places or give votes: those are
//! changes of the membership. `docs/design/places.md` has the reasons.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;

use state::view::Tables;
use state::{ClusterId, LogIndex, MemberId, Term};

use crate::identity::Superseded;
use crate::recovery::Position;
use crate::roster::ClusterReport;
use crate::wal::LogEnd;

/// Where the log of a removed member ends.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LeftOver {
    /// A cluster with this entry may set the files aside.
    #[prost(message, required, tag = "1")]
    pub committed: LogEnd,
    /// A cluster with this entry may delete them.
    #[prost(message, required, tag = "2")]
    pub last: LogEnd,
}

/// What the sender of a request wants to know about itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Question {
    /// 0 if it does not ask about a removal.
    pub member: MemberId,
    pub committed: LogEnd,
}

/// The response of each peer URL that was asked.
pub type Responses = BTreeMap<String, Response>;

#[derive(Clone, Debug)]
pub enum Response {
    /// It has the error.
    Silent(String),
    /// It would bootstrap this cluster, or has done no more than that.
    NoData(ClusterId),
    /// It has data, and does not run as a member.
    Waiting,
    /// It runs the cluster that the sender has left by getting a new `--initial-cluster-token`.
    OtherToken,
    Member(Box<MemberResponse>),
}

#[derive(Clone, Debug)]
pub struct MemberResponse {
    pub report: ClusterReport,
    /// It has passed a read barrier since the request, so the other fields are current.
    pub has_quorum: bool,
    /// It has applied [`Question::committed`].
    pub has_entry: bool,
    /// Somebody has removed [`Question::member`].
    pub has_removal: bool,
    /// `None` if the release of the member does not send it, or if only the report was asked for.
    pub position: Option<Position>,
    /// Its state has keys, or has had some.
    pub has_keys: bool,
    /// Otherwise it runs etcd.
    pub is_metastore: bool,
}

impl MemberResponse {
    /// Of a member that has sent only its report.
    pub fn of(report: ClusterReport) -> MemberResponse {
        MemberResponse {
            report,
            has_quorum: false,
            has_entry: false,
            has_removal: false,
            position: None,
            has_keys: false,
            is_metastore: true,
        }
    }
}

impl Question {
    /// See [`MemberResponse::has_entry`].
    pub fn has_entry(self, tables: &Tables, applied: LogIndex) -> bool {
        self.committed.is_within(&tables.terms, applied)
    }

    /// See [`MemberResponse::has_removal`]. A member that a recovery has lost must stop for that reason, or its lost writes could not
    /// be found.
    pub fn has_removal(self, tables: &Tables) -> bool {
        tables.members.was_removed(self.member) && tables.recoveries.loss_of(self.member).is_none()
    }
}

/// Whether the member that has asked was removed from this cluster, which has a quorum without it.
pub fn proves_removal(cluster: ClusterId, responses: &Responses) -> bool {
    members(responses).any(|it| it.has_quorum && it.has_removal && it.report.cluster == cluster)
}

/// The proof that this cluster was recovered without a member that is in `term`. The consensus judges rival recoveries.
pub fn find_loss(
    cluster: ClusterId,
    member: MemberId,
    term: Term,
    responses: &Responses,
) -> Option<Superseded> {
    let recovery = members(responses)
        .filter(|it| it.has_quorum && it.report.cluster == cluster)
        .map(|it| &it.report.recoveries)
        .filter(|it| it.has_lineage(term.lineage()))
        .find_map(|it| it.loss_of(member).filter(|loss| loss.is_confirmed))?;
    Some(Superseded { member, recovery: Arc::new(recovery.clone()) })
}

/// Whether the report is of another cluster, which has a place for one of these peer URLs. Its clients would reach both clusters.
pub fn is_wanted_elsewhere(
    cluster: ClusterId,
    peer_urls: &[String],
    report: &ClusterReport,
) -> bool {
    let mut places = report.members.iter().filter(|it| it.is_place).flat_map(|it| &it.peer_urls);
    report.cluster != cluster && places.any(|url| peer_urls.contains(url))
}

/// Whether no leader has written to the log of a member, and it has forgotten nothing. The entries of a bootstrap have term 1.
pub fn is_untouched(own: &Position) -> bool {
    !own.is_fenced && !own.is_installing && own.terms.values().all(|term| *term <= 1)
}

/// Whether a member is a voter that has forgotten nothing, and has no leader.
pub fn is_survivor(own: &Position) -> bool {
    !own.hears_leader && !own.is_fenced && !own.is_installing && own.voters.contains(&own.member)
}

pub fn members(responses: &Responses) -> impl Iterator<Item = &MemberResponse> {
    responses.values().filter_map(|response| match response {
        Response::Member(member) => Some(&**member),
        _ => None,
    })
}

#[test]
fn neither_an_old_copy_nor_a_learner_is_a_survivor() {
    let own = Position { member: 1, voters: vec![1, 2, 3], ..Position::default() };
    assert!(is_survivor(&own));
    assert!(!is_survivor(&Position { is_fenced: true, ..own.clone() }));
    assert!(!is_survivor(&Position { member: 4, ..own }));
}
