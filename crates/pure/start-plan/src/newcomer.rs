//! The startup of a process without data. With `new` and `existing` it does what etcd does, unless its member has run before.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use state::mutants::{self, Mutant};
use state::repair::Cause;
use state::{FormatLevel, MemberId};

use super::place::{self, Volume};
use super::{
    Ask, Decision, Entry, Flags, Found, Founder, InitialState, Inputs, Purpose, Reason, Round,
    Step, Waiting, admission,
};
use replication::identity::{Place, has_run, has_served};
use replication::places::{MemberResponse, Response};
use replication::repair::Wait;
use replication::roster::ClusterReport;

pub(super) fn decide(inputs: Inputs<'_>) -> Decision {
    let flags = inputs.flags;
    if flags.waits_for_place() {
        return place::decide(inputs, Volume::Empty);
    }
    let step =
        first_startup(inputs).map_err(|reason| match (&reason, &inputs.found.lack_of_room) {
            // The advice to replace the member is wrong if its volume is only not mounted.
            (Reason::AlreadyBootstrapped(_) | Reason::ClusterExists, Some(error)) => {
                Reason::Unwritable(error.clone())
            }
            _ => reason,
        })?;
    let ids = match &step {
        Step::Bootstrap => flags.founder.as_ref().ok().map(|it| (it.cluster, it.member)),
        Step::Enter(entry) => Some((entry.cluster, entry.member)),
        _ => None,
    };
    match inputs.found.files.as_ref().zip(ids) {
        Some((files, ids)) if (files.cluster, files.member) != ids => Err(Reason::FlagsChanged),
        _ => Ok(step),
    }
}

fn first_startup(inputs: Inputs<'_>) -> Decision {
    let flags = inputs.flags;
    let has_others = !flags.others.is_empty() || !flags.rejoin.is_empty();
    if flags.force_new_cluster && has_others && !mutants::is(Mutant::ForcedWithoutData) {
        return Err(Reason::NothingToForce);
    }

    let purpose = match flags.state {
        _ if !flags.rejoin.is_empty() => Purpose::Epoch,
        _ if flags.needs_discovery => return Ok(Step::Discover),
        InitialState::Existing => {
            flags.joining.clone().map(|()| Purpose::Join).map_err(Reason::Flags)?
        }
        InitialState::New | InitialState::Auto => {
            flags.founder.clone().map(|_| Purpose::Bootstrap).map_err(Reason::Flags)?
        }
    };
    let Some(round) = inputs.round else {
        return Ok(match purpose {
            Purpose::Epoch => Step::Ask(Ask::new(purpose, &flags.rejoin)),
            Purpose::Bootstrap if flags.others.is_empty() => Step::Bootstrap,
            _ => Step::Ask(Ask::new(purpose, flags.others.keys())),
        });
    };
    let has_waited = round.purpose == Purpose::Place || !inputs.found.objections.is_empty();
    let is_founder = |member| flags.founder.as_ref().is_ok_and(|it| it.member == member);
    match round.repairable_place(None).filter(|_| flags.allows_repair()) {
        Some(Place { report, member, has_run: true }) => {
            admission::apply(inputs, report.cluster, member, Cause::Empty)
        }
        // Its member was replaced while it waited, so its flags are out of date.
        Some(place) if has_waited && !is_founder(place.member) => {
            Ok(Step::Enter(Entry::new(place)))
        }
        _ if purpose == Purpose::Epoch => rejoin(flags, round),
        _ if purpose == Purpose::Join => join(inputs, round),
        _ => bootstrap(inputs, round, flags.founder.clone().map_err(Reason::Flags)?),
    }
}

/// Members that do not run cannot object, so a majority bootstraps without them.
fn bootstrap(inputs: Inputs<'_>, round: &Round, Founder { cluster, member }: Founder) -> Decision {
    round.members().try_for_each(|it| check_bootstrap(member, &it.report))?;
    // They may come from a backup, which the log of a bootstrap would not bring.
    if let Some(MemberResponse { report, .. }) = round.members().find(|it| {
        it.has_keys && it.report.cluster == cluster && it.report.member(member).is_some()
    }) {
        report.active_level.readable_by(inputs.flags.highest_level)?;
        return Ok(Step::Enter(Entry::new(Place { report, member, has_run: false })));
    }
    let is_expected = |it: &MemberResponse| {
        it.has_quorum && it.report.cluster == cluster && it.report.member(member).is_some()
    };
    let objections = objections(inputs.found, inputs.flags, round).into_iter();
    let objection = objections.min_by_key(|url| round.is_starting(url, cluster));
    let Some(url) = objection.filter(|_| !round.members().any(is_expected)) else {
        return Ok(Step::Bootstrap);
    };

    let reason = match round.responses.get(&url) {
        Some(Response::Member(it)) if it.report.cluster != cluster => Reason::OtherCluster(url),
        _ if round.is_starting(&url, cluster) => Reason::Starting(url),
        _ => Reason::Objection(url),
    };
    Ok(wait_for(inputs.flags, reason))
}

/// Checks the bootstrap of a member against one report.
///
/// # Errors
/// The member has run before, or the cluster runs without it.
pub fn check_bootstrap(member: MemberId, report: &ClusterReport) -> Result<(), Reason> {
    match report.member(member) {
        Some(_) if has_run(member, report) => Err(Reason::AlreadyBootstrapped(member)),
        // `member add` gives other ids than a bootstrap. Without a member that has started, the list may be incomplete.
        None if report.members.iter().any(has_served) => Err(Reason::ClusterExists),
        _ => Ok(()),
    }
}

/// The listed peer URLs that keep this process from a bootstrap after this round. Silence takes no objection back.
pub fn objections(found: &Found, flags: &Flags, round: &Round) -> BTreeSet<String> {
    let objects = |url: &&String| match round.responses.get(*url) {
        Some(Response::Waiting) => true,
        Some(Response::Member(it))
            if it.has_keys && !mutants::is(Mutant::KeysOfOtherClusterIgnored) =>
        {
            true
        }
        // One without a list cannot tell who has run.
        Some(Response::Member(it)) if it.report.members.is_empty() => {
            round.senders.contains_key(*url) && !mutants::is(Mutant::DatalessVoterForgetsMembers)
        }
        Some(Response::Member(it)) if round.own_ids.iter().any(|id| has_run(*id, &it.report)) => {
            true
        }
        None | Some(Response::Silent(_)) => found.objections.contains(*url),
        Some(_) => found.objections.contains(*url) && round.stand_in(flags, url).is_some(),
    };
    flags.others.keys().filter(objects).cloned().collect()
}

fn wait_for(flags: &Flags, reason: Reason) -> Step {
    Step::Wait(Waiting {
        reason,
        ask: Ask::new(Purpose::Place, flags.others.keys()),
        without_data: Some(flags.founder.as_ref().map(|it| it.cluster).unwrap_or_default()),
        member: None,
    })
}

/// A member that lags behind may not know this one yet, so one report that fits is enough.
fn join(inputs: Inputs<'_>, round: &Round) -> Decision {
    let mut refusal = None;
    let fits = round.responses.iter().filter_map(|(url, response)| match response {
        Response::Member(response) => Some((response, round.fits.get(url)?)),
        _ => None,
    });
    let mut fits: Vec<_> = fits.collect();
    // A member that was restored alone lists the same URLs, with ids that the cluster has replaced.
    fits.sort_by_key(|(it, _)| Reverse(it.report.members.iter().map(|row| row.applied).max()));

    for (response, fit) in fits {
        let fit = if response.is_metastore {
            fit.clone().map_err(Reason::Misfit)
        } else {
            Err(Reason::Etcd)
        };
        match fit.and_then(|member| {
            enter(inputs.flags, member, inputs.flags.learners_max, &response.report)
        }) {
            Ok(step) => return Ok(step),
            Err(reason) if !response.report.members.is_empty() => refusal = Some(reason),
            Err(_) => {}
        }
    }
    match (refusal, objections(inputs.found, inputs.flags, round).pop_first()) {
        (Some(reason), _) => Err(reason),
        (None, Some(url)) => Ok(wait_for(inputs.flags, Reason::Objection(url))),
        (None, None) if round.purpose == Purpose::Place => Ok(Step::Wait(Waiting {
            reason: Reason::Repair { cause: Cause::Empty, wait: Wait::Quorum },
            ask: Ask::new(Purpose::Place, round.responses.keys()),
            without_data: Some(
                inputs.flags.founder.as_ref().map(|it| it.cluster).unwrap_or_default(),
            ),
            member: None,
        })),
        (None, None) => Err(Reason::NoResponse),
    }
}

fn rejoin(flags: &Flags, round: &Round) -> Decision {
    if round.purpose != Purpose::Standby {
        return Ok(Step::Ask(Ask::new(Purpose::Standby, &flags.rejoin)));
    }
    let mut refusal = Reason::RejoinSilent;
    for (url, response) in &round.responses {
        let error = match response {
            Response::Member(it) => {
                match round.own_ids.iter().find(|id| it.report.member(**id).is_some()) {
                    Some(member) => return enter(flags, *member, usize::MAX, &it.report),
                    None => "it was not added".to_owned(),
                }
            }
            Response::Silent(error) => error.clone(),
            _ => continue,
        };
        refusal = Reason::RejoinRefused { url: url.clone(), error };
    }
    Err(refusal)
}

fn enter(flags: &Flags, member: MemberId, learners_max: usize, report: &ClusterReport) -> Decision {
    check_join(member, flags.highest_level, learners_max, report)?;
    Ok(Step::Enter(Entry::new(Place { report, member, has_run: false })))
}

/// Checks the first startup of a member that was added, and that the report lists.
///
/// # Errors
/// It has run before, there are too many learners, or it cannot read the format level.
pub fn check_join(
    member: MemberId,
    highest_level: FormatLevel,
    learners_max: usize,
    report: &ClusterReport,
) -> Result<(), Reason> {
    if has_run(member, report) {
        return Err(Reason::AlreadyBootstrapped(member));
    }
    if report.members.iter().filter(|member| member.is_limited_learner()).count() > learners_max {
        return Err(Reason::TooManyLearners);
    }
    report.active_level.readable_by(highest_level)?;
    Ok(())
}
