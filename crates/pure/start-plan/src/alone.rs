//! `--force-new-cluster` is refused only without data, or if it is needless:
//! the others of its history have a leader, or can elect one with it.

use std::collections::BTreeSet;

use state::members::Member;
use state::mutants::{self, Mutant};
use state::terms::TermId;
use state::{ClusterId, MemberId};

use super::{Ask, Decision, Files, Inputs, Purpose, Reason, Replayed, Round, Step, Warning};
use replication::history::{Applied, Relation, compare};
use replication::identity::is_untouched_bootstrap;
use replication::places::{MemberResponse, Response};

pub(super) fn decide(inputs: Inputs<'_>, files: &Files, replayed: &Replayed) -> Decision {
    if is_untouched_bootstrap(replayed.last) && !mutants::is(Mutant::ForcedWithoutData) {
        return Err(Reason::NothingToForce);
    }

    let ask = Ask::new(Purpose::Place, replayed.urls_of_others(files.member));
    let can_vote = files.directory.fence.is_none() && files.outdated.is_none();
    match inputs.round {
        None if ask.urls.is_empty() => Ok(Step::Serve(None)),
        None => Ok(Step::Ask(ask)),
        Some(round) => {
            Ok(Step::Serve(check_force(files.cluster, files.member, can_vote, replayed, round)?))
        }
    }
}

/// `round` has the responses of the other members in `replayed`.
///
/// # Errors
/// The member need not go on alone.
pub fn check_force(
    cluster: ClusterId,
    member: MemberId,
    can_vote: bool,
    replayed: &Replayed,
    round: &Round,
) -> Result<Option<Warning>, Reason> {
    let (mut voting, mut warning) = (BTreeSet::new(), None);
    for (url, response) in &round.responses {
        let Response::Member(other) = response else { continue };
        let listed =
            replayed.members.iter().find(|it| it.peer_urls.contains(url)).map(Member::member_id);
        let id = round.senders.get(url).map(|it| it.member).or(listed).unwrap_or(member);
        if id == member || other.report.cluster != cluster || !may_share_history(replayed, other) {
            continue;
        }
        let position = other.position.as_ref();
        if other.has_quorum {
            return Err(Reason::NotAlone);
        }
        // A member of etcd has no position. One that has lost its data lists nobody.
        if position.map_or(!other.report.members.is_empty(), |it| !it.is_fenced) {
            voting.insert(id);
        }
        if position.is_some_and(|it| {
            (it.last_term(), it.last) > (replayed.last.term, replayed.last.index.0)
        }) {
            warning = Some(Warning::LongerLog(id));
        }
    }
    let voters = || replayed.members.iter().filter(|it| !it.is_learner).map(Member::member_id);
    let others = voters().filter(|id| voting.contains(id)).count();
    let own = usize::from(can_vote && voters().any(|id| id == member));
    if others > 0 && (others + own) * 2 > voters().count() {
        Err(Reason::NotAlone)
    } else {
        Ok(warning)
    }
}

/// Emptied members that have bootstrapped again have the same cluster id, but none of its terms.
fn may_share_history(replayed: &Replayed, other: &MemberResponse) -> bool {
    let Some(position) = &other.position else { return true };
    let own = Applied { terms: &replayed.terms, index: replayed.applied };
    let has_ids = replayed.terms.id_at(replayed.applied) != TermId::MISSING;
    compare(&own, position) != Relation::Different && (position.has_term_ids() || !has_ids)
}
