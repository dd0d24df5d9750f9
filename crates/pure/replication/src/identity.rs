//! The proofs that a data directory is older than its cluster, and what the reports of the others say about a member.
//!
//! A member that has lost data must not vote: it has acknowledged entries and given votes that it no longer knows.
//! The crate `start-plan` draws the conclusions before a member runs, and the consensus for each connection.

use std::sync::Arc;

use state::auth::Auth;

use state::members::Member;

use state::recovery::Recovery;
use state::repair::Cause;
use state::view::Reader;
use state::{EntryId, LogIndex, MemberId, Revision, Term};

use crate::repair::{RepairStatus, Wait};
use crate::roster::ClusterReport;

/// The proof that the data directory of a member is older than its cluster: it was emptied, restored or cloned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Outdated {
    #[error(
        "the data directory of {member} is an older copy, and has lost entries that it had acknowledged: its log ends at {last}, \
         but it had {known}. {REJOIN}. If this is a clone of a member that still runs, leave the clone stopped"
    )]
    LostEntries { member: MemberId, last: LogIndex, known: LogIndex },
    #[error(
        "the data directory of {member} is older than its cluster, or from another attempt to create it: {peer} has the same \
         cluster id, but this member has no record of adding it. Keep this directory until you know which data is right. If that \
         of this member is, stop the other members for good, then start this one with --force-new-cluster. If not: {REJOIN}"
    )]
    UnknownMember { member: MemberId, peer: MemberId },
    #[error(
        "the data directory of {member} is an older copy, or was emptied: the cluster has registered another one. {REJOIN}"
    )]
    Replaced { member: MemberId },
}

impl Outdated {
    /// The proof without the remedy, for a member that repairs itself.
    pub fn finding(&self) -> String {
        match self {
            Outdated::LostEntries { last, known, .. } => {
                format!("its log ends at {last}, but it had {known}")
            }
            Outdated::UnknownMember { peer, .. } => format!("it has no record of adding {peer}"),
            Outdated::Replaced { .. } => {
                "the cluster has registered another data directory for it".to_owned()
            }
        }
    }
}

/// The proof that the cluster has begun a new epoch, which the data of a member does not fit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster was recovered without the data of {member}, and is in epoch {} now. This data directory is kept: \
     `metastore lost-writes --data-dir DIR` prints the writes that the cluster may lack. To return as a standby, start this \
     member with --rejoin=PEER_URL of a member that runs",
    .recovery.epoch
)]
pub struct Superseded {
    pub member: MemberId,
    pub recovery: Arc<Recovery>,
}

const REJOIN: &str = "Leave it stopped, remove it with `metastorectl member remove` at one of the other members, which must \
    have a leader with the data, and add it again with `metastorectl member add`. Then start it with a new data directory, \
    --initial-cluster-state=existing and the \
    --initial-cluster that `member add` prints. If the others have no quorum, first run `metastorectl recover`: \
    see \"Most members are lost\" in docs/repair.md";

/// The member that a process without data is, according to the others.
#[derive(Clone, Copy, Debug)]
pub struct Place<'a> {
    pub report: &'a ClusterReport,
    pub member: MemberId,
    /// It may have voted, so it must start fenced.
    pub has_run: bool,
}

/// Chooses among the `ids` that the reports have for one peer URL. They differ while a `member remove` and `member add` have not
/// reached all members.
pub fn find_place<'a>(reports: &[&'a ClusterReport], ids: &[MemberId]) -> Option<Place<'a>> {
    let is_lost =
        |id| reports.iter().any(|it| it.recoveries.loss_of(id).is_some_and(|it| it.is_confirmed));
    let places = reports.iter().filter_map(|&report| {
        let member = *ids.iter().find(|id| report.member(**id).is_some() && !is_lost(**id))?;
        Some(Place { report, member, has_run: reports.iter().any(|it| has_run(member, it)) })
    });
    places.max_by_key(|it| (!it.has_run, it.report.members.iter().map(|it| it.applied).max()))
}

/// Whether a fenced member has only what a bootstrap without its cluster creates. No term id can prove such a log to be behind.
pub fn has_bootstrapped_again(status: &RepairStatus, data: &Reader) -> bool {
    let never_had_peers =
        data.inspect(|it| it.tables.members.iter().count() <= 1 || it.term <= Term(1));
    status.cause == Some(Cause::Outdated)
        && (never_had_peers || status.wait == Some(Wait::Unproved))
        && has_no_writes(data)
}

/// Whether a log that ends at `last` has never had a leader or a restored state. A bootstrap writes
/// one entry in term 1 for each member, and a restore only the first.
pub fn is_untouched_bootstrap(last: EntryId) -> bool {
    last.term == Term(1) && last.index.0 > 1
}

/// Whether no key and no user was ever written, and there is no lease and no keyspace.
pub fn has_no_writes(data: &Reader) -> bool {
    let published = data.published();
    data.revision() == Revision::FIRST
        && published.leases == 0
        && published.tables.auth.revision == Auth::default().revision
        && data.tenants().is_empty()
}

/// Whether it may have voted.
pub fn has_run(member: MemberId, report: &ClusterReport) -> bool {
    report.member(member).is_some_and(has_served) || report.directories.contains_key(&member)
}

/// Whether it has served clients: then it has published their URLs.
pub fn has_served(member: &Member) -> bool {
    !member.client_urls.is_empty()
}
