//! A member that has run and has no usable log changes nothing until its new directory is registered.
//!
//! ```text
//! process                                     the others
//! draws an id, and applies ─────────────────▶ the leader calls back, checks the budget, and logs the registration
//! finds that id in a report ◀──────────────── or `recover` does, for an operator
//! sets its files aside, and starts fenced
//! ```
//!
//! So a mount that returns finds everything as it was. Nobody else knows the random id, so a report with it is never an old one.

use state::mutants::{self, Mutant};
use state::repair::{Cause, DirectoryId, Registration};
use state::{ClusterId, FormatLevel, MemberId};

use super::{
    Ask, Decision, Entry, Files, Inputs, Log, Purpose, Reason, Round, Step, Waiting, loading,
};
use replication::identity::Place;
use replication::repair::{Application, Wait};

/// For a process whose files say which member it is.
pub(super) fn decide(inputs: Inputs<'_>, files: &Files, cause: Cause) -> Decision {
    let (cluster, own) = (files.cluster, files.member);
    let responses = || inputs.members_of(cluster);
    if let Some(proof) = responses().find_map(|it| loading::loss(cluster, own, &it.report)) {
        let has_way_back = inputs.flags.waits_for_place() || !inputs.flags.rejoin.is_empty();
        return if has_way_back { Ok(Step::MarkSuperseded(proof)) } else { Err(proof.into()) };
    }
    // The question may have been about the member that the directory had before.
    let is_removed = responses().any(|it| it.has_removal && it.report.member(own).is_none());
    // A cluster that has continued from an older copy knows nothing about this member.
    let is_unlisted =
        is_removed || responses().any(|it| it.has_quorum && it.report.member(own).is_none());
    let place = inputs.round.and_then(|round| round.repairable_place(Some(cluster)));
    // A member that lags behind may know an earlier id at this URL.
    match place.filter(|it| it.member != own && (is_unlisted || files.emptied().is_some())) {
        Some(place @ Place { has_run: false, .. }) => Ok(Step::Enter(Entry::new(place))),
        Some(place) => apply(inputs, cluster, place.member, cause),
        None if is_removed && !inputs.flags.waits_for_place() => Err(Reason::Removed),
        None => match apply(inputs, cluster, own, cause)? {
            Step::Wait(waiting) if is_unlisted => {
                Ok(Step::Wait(Waiting { reason: Reason::NoPlace, ..waiting }))
            }
            step => Ok(step),
        },
    }
}

pub(super) fn apply(
    inputs: Inputs<'_>,
    cluster: ClusterId,
    member: MemberId,
    cause: Cause,
) -> Decision {
    let (files, flags) = (inputs.found.files.as_ref(), inputs.flags);
    // An earlier run may have been admitted with its directory.
    let own = files
        .filter(|it| (it.cluster, it.member, it.is_encrypted) == (cluster, member, flags.has_key));
    let own = own.filter(|it| it.emptied().is_some() && it.directory.id != DirectoryId::MISSING);
    let id = own.map_or(flags.new_directory, |it| it.directory.id);
    let responses = || inputs.members_of(cluster);
    for response in responses() {
        response.report.active_level.readable_by(flags.highest_level)?;
    }
    let verdict = responses()
        .filter_map(|it| Wait::try_from(*it.position.as_ref()?.verdicts.get(&id.0)?).ok())
        .max();
    let admitting = responses().find(|it| it.report.directories.get(&member) == Some(&id));
    let members = admitting.map(|it| &it.report.members);
    let members = members.or(files
        .map(|it| &it.peers.members)
        .filter(|_| mutants::is(Mutant::LostLogSetAsideAtOnce)));
    match (members, own.filter(|it| it.log == Log::Blank)) {
        (Some(_), Some(files)) => Ok(loading::load(flags, files)),
        (Some(members), None) => {
            let admission = Some((cause, id));
            Ok(Step::Enter(Entry { cluster, member, admission, members: members.clone() }))
        }
        (None, _) => {
            let directory = Registration { directory: id.0, index: 0, is_encrypted: flags.has_key };
            let logged = if cause.begins_empty() { cause } else { Cause::LogDamaged };
            let application = Application {
                cluster: cluster.0,
                member: member.0,
                directory,
                cause: logged.into(),
            };
            let level =
                responses().filter(|it| it.has_quorum).map(|it| it.report.active_level).min();
            let reason = reason_to_wait(member, cause, verdict, level);
            Ok(wait_for_admission(inputs, application, reason))
        }
    }
}

/// `level` is the format level of the members that have a quorum, if any have one.
fn reason_to_wait(
    member: MemberId,
    cause: Cause,
    verdict: Option<Wait>,
    level: Option<FormatLevel>,
) -> Reason {
    match level {
        // Restored or emptied members stay below that level while this one is missing.
        Some(level) if level < FormatLevel::REPAIR => Reason::NoRepair(member),
        Some(_) => Reason::Repair { cause, wait: verdict.unwrap_or(Wait::Admission) },
        None => Reason::Repair { cause, wait: verdict.unwrap_or(Wait::Quorum) },
    }
}

fn wait_for_admission(inputs: Inputs<'_>, application: Application, reason: Reason) -> Step {
    let (files, flags) = (inputs.found.files.as_ref().filter(|it| !it.is_unused()), inputs.flags);
    let (cluster, member) = (application.cluster_id(), application.member_id());
    // The leader may be in none of its lists.
    let reports = inputs.members_of(cluster);
    let rows =
        reports.flat_map(|it| &it.report.members).chain(files.iter().flat_map(|it| it.others()));
    let urls = rows.filter(|it| it.member_id() != member).flat_map(|it| &it.peer_urls);
    let asked = inputs.round.into_iter().flat_map(|round: &Round| round.responses.keys());
    let urls = urls.chain(asked).chain(flags.others.keys()).chain(&flags.rejoin);
    let mut ask = Ask::new(Purpose::Place, urls.filter(|url| !flags.peer_urls.contains(url)));
    ask.question.member = files.map_or(member, |it| it.member);

    // An admission takes the vote from the old directory, which a mount may still bring back.
    let lack_of_room =
        inputs.found.lack_of_room.clone().filter(|_| !mutants::is(Mutant::AppliesWithoutRoom));
    ask.application = lack_of_room.is_none().then_some(application);
    let reason = lack_of_room.map_or(reason, Reason::Unwritable);

    let without_data =
        files.is_none().then(|| flags.founder.as_ref().map_or(cluster, |it| it.cluster));
    Step::Wait(Waiting { reason, ask, without_data, member: Some((cluster, member)) })
}

/// No leader can admit it: its log may be whole, on a disk that is not mounted.
pub(super) fn wait_for_mount(files: &Files, error: &str) -> Step {
    Step::Wait(Waiting {
        reason: Reason::Unmounted(error.to_owned()),
        ask: Ask::new(Purpose::Place, []),
        without_data: None,
        member: Some((files.cluster, files.member)),
    })
}
