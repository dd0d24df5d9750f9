//! One request to several peer URLs, and the responses.

use std::collections::{BTreeMap, BTreeSet};

use state::mutants::{self, Mutant};
use state::{ClusterId, FormatLevel, MemberId};

use super::Flags;
use replication::identity::{Place, find_place, has_served};
use replication::places::{MemberResponse, Question, Response, Responses, members};
use replication::repair::Application;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ask {
    pub purpose: Purpose,
    pub urls: BTreeSet<String>,
    pub question: Question,
    pub application: Option<Application>,
}

/// It determines what the others are asked for, and how long they may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Their reports. They may not run yet.
    Bootstrap,
    /// Their reports. One of them must respond.
    Join,
    /// Their reports. After a power failure all members ask at the same time, and none responds.
    Restart,
    /// Their reports, for `--rejoin`.
    Epoch,
    /// Their reports, because another cluster may expect this process.
    Dispute,
    /// That one of them adds this process as a standby.
    Standby,
    /// The [`Question`], which a member answers after a read barrier.
    Place,
}

#[derive(Clone, Debug)]
pub struct Round {
    pub purpose: Purpose,
    /// Of every URL that was asked.
    pub responses: Responses,
    /// Who has responded at a URL. etcd does not say that.
    pub senders: BTreeMap<String, Sender>,
    /// The members in the reports that have a peer URL of this process.
    pub own_ids: Vec<MemberId>,
    /// For [`Purpose::Join`]: this process in the report of each URL, or why the report does not fit `--initial-cluster`.
    pub fits: BTreeMap<String, Result<MemberId, String>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sender {
    /// Its `--name`.
    pub name: String,
    /// Its id, or the one that its bootstrap would give it.
    pub member: MemberId,
}

impl Ask {
    pub fn new<'a>(purpose: Purpose, urls: impl IntoIterator<Item = &'a String>) -> Ask {
        Ask {
            purpose,
            urls: urls.into_iter().cloned().collect(),
            question: Question::default(),
            application: None,
        }
    }
}

impl Round {
    /// The peer URLs of the process are compared as text: the address of a name may have gone to another pod.
    pub fn new(purpose: Purpose, responses: Responses, peer_urls: &[String]) -> Round {
        let rows = members(&responses).flat_map(|it| &it.report.members);
        let own = rows.filter(|row| row.peer_urls.iter().any(|url| peer_urls.contains(url)));
        let own_ids = own.map(|row| row.member_id()).collect();
        Round { purpose, responses, senders: BTreeMap::new(), own_ids, fits: BTreeMap::new() }
    }

    pub fn members(&self) -> impl Iterator<Item = &MemberResponse> {
        members(&self.responses)
    }

    /// The member that has the peer URL of this process, in a cluster that can repair it.
    pub fn repairable_place(&self, cluster: Option<ClusterId>) -> Option<Place<'_>> {
        self.repairable_place_among(cluster, &self.own_ids)
    }

    /// The member that has bootstrapped again. The URL in its flags may be out of date.
    pub fn place_of_founder(&self, cluster: ClusterId, member: MemberId) -> Option<Place<'_>> {
        self.repairable_place_among(Some(cluster), &[member])
            .or_else(|| self.repairable_place(Some(cluster)))
    }

    fn repairable_place_among(
        &self,
        cluster: Option<ClusterId>,
        ids: &[MemberId],
    ) -> Option<Place<'_>> {
        let reports = self.members().map(|it| &it.report);
        let reports = reports.filter(|it| {
            it.active_level >= FormatLevel::REPAIR && cluster.is_none_or(|id| id == it.cluster)
        });
        find_place(&reports.collect::<Vec<_>>(), ids)
    }

    /// Whether the member at this URL shows no data, and has not applied the entry that adds this
    /// process. That is so for a moment in each new cluster. The process must wait for it like for
    /// a member with data, but nothing suggests a recovery.
    pub(super) fn is_starting(&self, url: &str, cluster: ClusterId) -> bool {
        let Some(Response::Member(other)) = self.responses.get(url) else { return false };
        let report = &other.report;

        let has_data = other.has_keys || report.members.iter().any(has_served);
        let knows_process = self.own_ids.iter().any(|id| report.member(*id).is_some());
        report.cluster == cluster && !has_data && !knows_process
    }

    /// The process that has responded instead of the listed member. Its objection counts, and its consent does not.
    pub(super) fn stand_in(&self, flags: &Flags, url: &str) -> Option<&Sender> {
        let (sender, listed) = (self.senders.get(url)?, flags.others.get(url)?);
        let row = match self.responses.get(url) {
            Some(Response::Member(it)) => it.report.member(sender.member),
            _ => None,
        };
        let is_listed = sender.name == listed.name
            || sender.member == listed.member
            || row.is_some_and(|row| row.peer_urls.iter().any(|it| it == url));
        (!is_listed && !mutants::is(Mutant::AnySenderConsents)).then_some(sender)
    }
}
