//! Plans a [`Recovery`] from the positions of the members that respond.
//!
//! ```text
//!      committed │ not known to be
//! a   … 97 98 99 │ 100 101             the source: the newest log that has every entry which one of them has committed
//! b   … 97 98    │ 99
//! c   no response                      lost
//! ```
//!
//! The last entries of the source are kept, because they may have been acknowledged. A plan changes nothing:
//! a [`Procedure`] carries it out.

mod position;
mod procedure;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use state::mutants::{self, Mutant};
use state::recovery::Recovery;
use state::{EntryId, LogIndex, MemberId, Term};

use crate::history::{Relation, compare};
use crate::identity::is_untouched_bootstrap;
pub use position::{Contact, Fork, Position, Stage};
pub(crate) use procedure::Limits;
pub use procedure::{Failed, Procedure, Step, plan_id};

/// The low bits of a lineage are those of the id of its source. A plan does not know the recoveries of members that do not respond,
/// and must not choose one of their lineages.
const SOURCE_BITS: u32 = 16;

/// Why there is no plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotRecoverable {
    #[error("{0} leads or has a leader, so the cluster has its quorum")]
    LeaderReachable(MemberId),
    #[error(
        "a majority of the voters responds, and can elect a leader: check the connections between them"
    )]
    QuorumReachable,
    #[error(
        "{0} has the most, but is loading a snapshot or waits for one: try again, or stop it to recover without it"
    )]
    Installing(MemberId),
    #[error("no member that responds has the data of the cluster")]
    NoData,
    #[error(
        "{0} and {1} have different histories: stop the members whose data you give up, and run the command again"
    )]
    OtherHistory(MemberId, MemberId),
    #[error(
        "{0} does not reach {1} at its peer URL: check the connection, or stop one of them to recover without it"
    )]
    Unreachable(MemberId, MemberId),
    #[error(
        "{0} responds to {1}, but not to the member that was asked: use another endpoint, or stop it to recover without it"
    )]
    Overlooked(MemberId, MemberId),
    #[error("{0} is still applying an earlier attempt: try again")]
    Applying(MemberId),
    #[error(
        "{0} waits for its --wal-dir, which may have the newest writes: mount it, or stop that member to recover without it"
    )]
    Unmounted(MemberId),
}

/// The recovery of the members with these positions. The caller sets [`Recovery::bump`] and [`Recovery::kept_revisions`], and may
/// clear [`Recovery::ends_leases`].
///
/// # Errors
/// It is not necessary, or not possible.
pub fn plan(positions: &[Position]) -> Result<Recovery, NotRecoverable> {
    check_objections(positions)?;
    let staying = || positions.iter().filter(|it| !it.is_leaving && !is_overtaken(it, positions));
    let newest = staying()
        .max_by_key(|it| (it.committed_term(), it.committed))
        .ok_or(NotRecoverable::NoData)?;
    // A later last term does not prove that: a deposed leader may have written it.
    let has_newest = |it: &&Position| it.term_at(newest.committed) == Some(newest.committed_term());
    let sources = staying().filter(|it| it.knows(it.member)).filter(has_newest);
    let source = sources
        .max_by_key(|it| (it.last_term(), it.last, !it.is_installing, it.committed, it.member));
    let source = source.ok_or(NotRecoverable::NoData)?;
    let candidates = positions
        .iter()
        .filter(has_newest)
        .filter(|it| source.voters.contains(&it.member) && !it.is_fenced);
    if has_quorum(source, candidates.map(|it| (it.last_term(), it.last)).max(), positions) {
        return Err(NotRecoverable::QuorumReachable);
    }
    if is_untouched_bootstrap(EntryId { index: LogIndex(source.last), term: source.last_term() }) {
        return Err(NotRecoverable::NoData);
    }
    if source.is_installing {
        return Err(NotRecoverable::Installing(MemberId(source.member)));
    }
    if source.is_unconfirmed() && fork_of(source).is_none() {
        return Err(NotRecoverable::Applying(MemberId(source.member)));
    }
    let (mut survivors, mut directories) = (BTreeMap::new(), BTreeMap::new());
    for position in staying().filter(|it| may_follow(it, source)) {
        let Some(agreed) = agreed_index(position, source, newest) else { continue };
        let (agreed, directory) = match fate(position, source)? {
            Fate::Follows => (agreed, position.directory),
            Fate::StartsOver => (0, position.spare_directory),
            Fate::LeftOut => continue,
        };
        check_connections(position, source, positions)?;
        survivors.insert(position.member, agreed);
        directories.extend(source.directory.and(directory).map(|it| (position.member, it)));
    }
    let known = positions.iter().map(|it| Term(it.term).lineage()).max().unwrap_or(0);
    let lineage =
        ((known >> SOURCE_BITS) + 1) << SOURCE_BITS | (source.member % (1 << SOURCE_BITS));
    Ok(Recovery {
        epoch: source.epoch + 1,
        term: Term::first_of_lineage(lineage).0,
        source: source.member,
        survivors,
        agreed_term: newest.committed_term().0,
        directories,
        ends_leases: source.directory.is_some(),
        ..Recovery::default()
    })
}

/// Whether a survivor of this plan sets its files aside, and takes the state of the source.
pub fn starts_over(position: &Position, recovery: &Recovery) -> bool {
    position
        .spare_directory
        .is_some_and(|it| recovery.directories.get(&position.member) == Some(&it))
}

/// What a recovery does with a member that responds.
enum Fate {
    /// It continues its log.
    Follows,
    /// It sets its files aside.
    StartsOver,
    /// It cannot start over.
    LeftOut,
}

/// Raft takes entries with equal indexes and terms for equal, so only a log that is proved to be of the source's history may continue.
fn fate(survivor: &Position, source: &Position) -> Result<Fate, NotRecoverable> {
    let refusal = NotRecoverable::OtherHistory(MemberId(survivor.member), MemberId(source.member));
    // The entry of a recovery has no term id, and `agreed_index` has judged it.
    if survivor.member == source.member
        || survivor.is_unconfirmed()
        || mutants::is(Mutant::RecoveryMixesHistories)
    {
        return Ok(Fate::Follows);
    }
    match compare(&survivor.committed_log(), source) {
        Relation::Behind | Relation::Equal => Ok(Fate::Follows),
        Relation::Different | Relation::Ahead => Err(refusal),
        Relation::Unknown
            if source.proved.contains(&survivor.member)
                || survivor.proved.contains(&source.member)
                    && survivor.committed <= source.committed =>
        {
            Ok(Fate::Follows)
        }
        Relation::Unknown => match (survivor.has_term_ids(), source.has_term_ids()) {
            (true, false) => Err(refusal),
            // Before format level 4 there is nothing but indexes and terms.
            (false, false) => Ok(Fate::Follows),
            // Without its state it must know whom to ask.
            _ if survivor.spare_directory.is_some() && survivor.knows(source.member) => {
                Ok(Fate::StartsOver)
            }
            _ => Ok(Fate::LeftOut),
        },
    }
}

/// One objection outweighs any number of consents.
fn check_objections(positions: &[Position]) -> Result<(), NotRecoverable> {
    if let Some(waiting) = positions.iter().find(|it| it.lacks_mount) {
        return Err(NotRecoverable::Unmounted(MemberId(waiting.member)));
    }
    let mut all = positions.iter().map(|it| it.contact(true)).chain(contacts(positions));
    if let Some(led) = all.find(|it| it.hears_leader) {
        return Err(NotRecoverable::LeaderReachable(MemberId(led.member)));
    }
    for position in positions {
        if let Some(other) = position.other_histories.iter().find(|id| responds(**id, positions)) {
            return Err(NotRecoverable::OtherHistory(MemberId(position.member), MemberId(*other)));
        }
    }
    Ok(())
}

/// Whether the cluster has gone on without the unconfirmed recovery of this member. Its log then only looks like the newest.
fn is_overtaken(position: &Position, positions: &[Position]) -> bool {
    let lineage = position.committed_term().lineage();
    fork_of(position).is_some_and(|fork| {
        positions.iter().any(|it| {
            !it.is_leaving && it.has_confirmed(fork.lineage) && it.committed > fork.committed
        }) && !positions.iter().any(|it| it.has_confirmed(lineage))
    })
}

/// Whether the voters can elect a leader by themselves. Those of an unconfirmed recovery never do, but those from before it may.
///
/// `candidate` is the end of the best log that may be elected. After a vote of an old copy, others can have later terms and fewer commits.
fn has_quorum(source: &Position, candidate: Option<(Term, u64)>, positions: &[Position]) -> bool {
    let lineage = source.last_term().lineage();
    let (voters, lineage) = match fork_of(source) {
        Some(fork) if !positions.iter().any(|it| it.has_confirmed(lineage)) => {
            (&fork.voters, fork.lineage)
        }
        _ => (&source.voters, lineage),
    };
    let is_majority = |counts: &dyn Fn(u64) -> bool| {
        voters.iter().filter(|id| counts(**id)).count() * 2 > voters.len()
    };
    let votes_here = |id| {
        let is_outranked =
            |it: &Position| candidate.is_some_and(|end| (it.last_term(), it.last) <= end);
        positions.iter().any(|it| {
            it.member == id
                && !it.is_fenced
                && Term(it.term).lineage() == lineage
                && is_outranked(it)
        })
    };
    let votes_elsewhere = |id| {
        !responds(id, positions) && contacts(positions).any(|it| it.member == id && it.can_vote)
    };
    is_majority(&votes_here) || is_majority(&votes_elsewhere)
}

/// Whether the directory of a member may take the data of the source.
fn may_follow(position: &Position, source: &Position) -> bool {
    let loses_encryption = position.is_fenced
        && source.encrypted.contains(&position.member)
        && !position.directory.is_some_and(|it| it.is_encrypted);
    // Only a registration lifts a fence.
    let fits_level = source.directory.is_some() || !position.is_fenced;
    position.member == source.member
        || source.knows(position.member) && fits_level && !loses_encryption
}

/// See [`Recovery::survivors`]; `None` if the member may have committed an entry that the source lacks.
fn agreed_index(position: &Position, source: &Position, newest: &Position) -> Option<u64> {
    let term = position.committed_term();
    // Within one lineage, raft keeps all committed entries the same.
    if position.is_in_lineage_of(source) || term.lineage() == newest.committed_term().lineage() {
        return Some(newest.committed);
    }
    let has_missed_attempt = fork_of(source).is_some_and(|fork| {
        fork.terms.contains(&term.0)
            || term.lineage() == fork.lineage && position.committed <= fork.committed
    });
    (position.committed == 0 || has_missed_attempt).then_some(position.committed)
}

/// The election needs both directions between the source and a survivor. A member that a survivor reaches is not lost.
fn check_connections(
    survivor: &Position,
    source: &Position,
    positions: &[Position],
) -> Result<(), NotRecoverable> {
    for (from, to) in [(source, survivor), (survivor, source)] {
        let reaches = from.contacts.iter().any(|it| it.is_peer && it.member == to.member);
        if from.member != to.member && !reaches {
            return Err(NotRecoverable::Unreachable(MemberId(from.member), MemberId(to.member)));
        }
    }
    let is_overlooked =
        |it: &&Contact| it.is_peer && source.knows(it.member) && !responds(it.member, positions);
    match survivor.contacts.iter().find(is_overlooked) {
        Some(it) => Err(NotRecoverable::Overlooked(MemberId(it.member), MemberId(survivor.member))),
        None => Ok(()),
    }
}

/// The fork of a member, unless its applier lags behind its log.
fn fork_of(position: &Position) -> Option<&Fork> {
    position.fork.as_ref().filter(|fork| fork.terms.last() == Some(&position.committed_term().0))
}

fn contacts(positions: &[Position]) -> impl Iterator<Item = Contact> {
    let all = positions.iter().flat_map(|it| it.contacts.iter().copied());
    all.filter(|_| !mutants::is(Mutant::RecoveryIgnoresLeader))
}

fn responds(member: u64, positions: &[Position]) -> bool {
    positions.iter().any(|it| it.member == member)
}
