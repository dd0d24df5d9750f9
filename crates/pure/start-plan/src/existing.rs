//! The startup of a process that has the files of a member.

use state::members::Member;
use state::mutants::{self, Mutant};
use state::repair::{Cause, DirectoryId};
use state::{ClusterId, FormatLevel, LogIndex, MemberId, Term};

use super::loading::{load, loss, may_repair};
use super::place::{self, Volume};
use super::{
    Ask, Decision, Fault, Files, Flags, Inputs, Loading, Log, OTHER_LOG, Purpose, Reason, Replay,
    Replayed, Step, Warning, admission, alone, newcomer,
};
use replication::identity::Outdated;
use replication::roster::ClusterReport;

pub(super) fn decide(inputs: Inputs<'_>, files: &Files) -> Decision {
    let flags = inputs.flags;
    if files.is_moving {
        return Ok(Step::FinishMove);
    }
    let is_former = files.is_superseded || files.left_over.is_some();
    if let Log::Unmounted(error) = &files.log
        && is_former
    {
        return Ok(admission::wait_for_mount(files, error));
    }
    if files.is_superseded && !flags.rejoin.is_empty() {
        return Ok(Step::LeaveEpoch);
    }
    let left_over = files.left_over.filter(|_| files.log != Log::Other).map(Volume::Removed);
    let former = files.is_superseded.then_some(Volume::Superseded(files.member)).or(left_over);
    if let Some(volume) = former.filter(|_| flags.waits_for_place()) {
        return place::decide(inputs, volume);
    }
    if files.is_unused() {
        return newcomer::decide(inputs);
    }
    check_marks(flags, files)?;
    let may_repair = may_repair(flags, files);
    match (&files.log, &files.loading) {
        _ if flags.force_new_cluster && files.emptied().is_some() => Err(Reason::NothingToForce),
        (Log::Damaged(_) | Log::Other, _) if may_repair => {
            admission::decide(inputs, files, Cause::LogDamaged)
        }
        (Log::Unmounted(error), _) if may_repair => Ok(admission::wait_for_mount(files, error)),
        (Log::Damaged(finding), _) => Err(Reason::Damage(finding.with_advice.clone())),
        (Log::Unmounted(error), _) => Err(Reason::Damage(error.clone())),
        (Log::Other, _) => Err(Reason::Damage(OTHER_LOG.to_owned())),
        (_, Loading::NotTried) => before_loading(inputs, files, may_repair),
        (_, Loading::Failed(fault, finding)) => {
            after_fault(inputs, files, *fault, &finding.with_advice)
        }
        (_, Loading::Done(replayed)) if flags.force_new_cluster => {
            alone::decide(inputs, files, replayed)
        }
        (_, Loading::Done(replayed)) => after_replay(inputs, files, replayed),
    }
}

/// An outdated directory could serve its old data while the others are down.
fn check_marks(flags: &Flags, files: &Files) -> Result<(), Reason> {
    let (path, directory) = (flags.data_dir.clone(), files.directory);
    let has_repair_level = directory.fence.is_some() || directory.id != DirectoryId::MISSING;
    match (&files.outdated, directory.fence) {
        _ if flags.force_new_cluster => Ok(()),
        (Some(finding), _) if !flags.auto_repair || !has_repair_level || files.is_superseded => {
            Err(Reason::Marked { path, finding: finding.clone() })
        }
        (_, Some(cause)) if !flags.auto_repair => Err(Reason::RepairDisabled { path, cause }),
        _ => Ok(()),
    }
}

fn before_loading(inputs: Inputs<'_>, files: &Files, may_repair: bool) -> Decision {
    let flags = inputs.flags;
    if let Some(cause) = files.emptied() {
        return admission::decide(inputs, files, cause);
    }
    if let Some(step) = check_epoch(inputs, files)? {
        return Ok(step);
    }
    if files.outdated.is_some() && !flags.force_new_cluster {
        return Ok(Step::Fence);
    }
    if may_repair && files.is_giving_up_state && files.peers.term.is_some() {
        Ok(Step::GiveUpState)
    } else if may_repair && files.is_state_damaged {
        without_state(inputs, files)
    } else {
        Ok(load(flags, files))
    }
}

/// With its old data, a member that `--rejoin` is meant for could bring the earlier epoch back to life.
fn check_epoch(inputs: Inputs<'_>, files: &Files) -> Result<Option<Step>, Reason> {
    if inputs.flags.rejoin.is_empty() {
        return Ok(None);
    }
    let Some(round) = inputs.round else {
        return Ok(Some(Step::Ask(Ask::new(Purpose::Epoch, &inputs.flags.rejoin))));
    };
    round.members().next().ok_or(Reason::RejoinSilent)?;
    let mut reports = round.members().map(|it| &it.report);
    Ok(reports.find_map(|it| loss(files.cluster, files.member, it)).map(Step::MarkSuperseded))
}

/// Chooses the smallest remedy that has not been tried.
fn after_fault(inputs: Inputs<'_>, files: &Files, fault: Fault, error: &str) -> Decision {
    match fault {
        Fault::Outgrown => Ok(Step::Restart),
        // The flag removes the other members, and only the replay finds all of them.
        Fault::DiskFull if inputs.flags.force_new_cluster => Err(Reason::NoRoom(error.to_owned())),
        Fault::DiskFull => {
            Ok(Step::Load { replay: Replay::Deferred, may_repair: may_repair(inputs.flags, files) })
        }
        _ if !may_repair(inputs.flags, files) => Err(Reason::Damage(error.to_owned())),
        Fault::StateDamaged | Fault::StateLost => without_state(inputs, files),
        Fault::LogDamaged => admission::decide(inputs, files, Cause::LogDamaged),
    }
}

/// The files of the state stay in place, because they may be the last copy of the data.
fn without_state(inputs: Inputs<'_>, files: &Files) -> Decision {
    // Without its state, a fenced member could not prove its history to a leader.
    if files.remedied < Some(Fault::StateLost) && files.directory.fence.is_none() {
        Ok(Step::Load { replay: Replay::StateLost, may_repair: true })
    } else {
        admission::decide(inputs, files, Cause::LogDamaged)
    }
}

/// If nobody responds, the member starts. The consensus repeats the check for each connection.
fn after_replay(inputs: Inputs<'_>, files: &Files, replayed: &Replayed) -> Decision {
    let flags = inputs.flags;
    if !replayed.members.iter().any(|it| it.member_id() == files.member && it.has_started()) {
        return Ok(Step::Serve(None));
    }
    let ask = Ask::new(Purpose::Restart, replayed.urls_of_others(files.member));
    if inputs.round.is_none() && !ask.urls.is_empty() {
        return Ok(Step::Ask(ask));
    }
    for response in inputs.round.iter().flat_map(|round| round.members()) {
        match check_restart(
            flags,
            files.cluster,
            files.member,
            (replayed.last.index, replayed.term),
            &response.report,
        ) {
            Err(Reason::Superseded(proof)) if flags.waits_for_place() => {
                return Ok(Step::MarkSuperseded(proof));
            }
            checked => checked?,
        }
    }
    Ok(Step::Serve(other_members(flags, &replayed.members)))
}

/// Checks the restart of a member whose log ends at `last`, and that is in this term.
///
/// # Errors
/// The report has a confirmed recovery without the member, an entry of the member that its log lacks, or a format level that it cannot read.
pub fn check_restart(
    flags: &Flags,
    cluster: ClusterId,
    member: MemberId,
    (last, term): (LogIndex, Term),
    report: &ClusterReport,
) -> Result<(), Reason> {
    // A member of an earlier epoch, or of a rival recovery, knows entries that this one has dropped. The consensus judges rivals.
    if report.cluster != cluster || !report.recoveries.has_lineage(term.lineage()) {
        return Ok(());
    }
    loss(cluster, member, report).map_or(Ok(()), Err)?;
    let known = LogIndex(report.member(member).map_or(0, |own| own.applied));
    // Its consensus finds the same proof, and fences it.
    let is_repairable = flags.auto_repair && report.active_level >= FormatLevel::REPAIR;
    if known > last && !is_repairable && !mutants::is(Mutant::NewerHistoryIgnored) {
        return Err(Outdated::LostEntries { member, last, known }.into());
    }
    report.active_level.readable_by(flags.highest_level)?;
    Ok(())
}

fn other_members(flags: &Flags, members: &[Member]) -> Option<Warning> {
    let is_member = |url: &String, name: &String| {
        members.iter().any(|it| it.name == *name || it.peer_urls.contains(url))
    };
    let strangers = flags.others.iter().filter(|(url, listed)| !is_member(url, &listed.name));
    let strangers: Vec<_> =
        strangers.map(|(url, listed)| format!("{}={url}", listed.name)).collect();
    (!strangers.is_empty()).then(|| Warning::OtherMembers(strangers.join(",")))
}

impl Replayed {
    pub fn urls_of_others(&self, member: MemberId) -> impl Iterator<Item = &String> {
        self.members.iter().filter(move |it| it.member_id() != member).flat_map(|it| &it.peer_urls)
    }
}
