//! Whether the files of a member may be loaded, and how.

use replication::identity::Superseded;
use replication::roster::ClusterReport;
use state::{ClusterId, FormatLevel, MemberId};

use super::{Files, Flags, Replay, Step};

/// Whether another voter can have the data, and the operator has not just chosen this directory.
pub fn may_repair(flags: &Flags, files: &Files) -> bool {
    let is_registered = files.directory.registered_at.0 != 0;
    let has_other_voter = match files.peers.members.is_empty() {
        // The record is damaged, or the member has always been alone.
        true => files.level >= FormatLevel::REPAIR && !flags.others.is_empty(),
        false => files.others().any(|member| !member.is_learner),
    };
    flags.allows_repair() && has_other_voter && (!files.was_restored || is_registered)
}

pub(super) fn load(flags: &Flags, files: &Files) -> Step {
    match flags.engine.as_ref().is_some_and(|wanted| *wanted != files.engine) {
        true => Step::Convert,
        false => Step::Load { replay: Replay::Now, may_repair: may_repair(flags, files) },
    }
}

/// The proof that this cluster was recovered without the member.
pub(super) fn loss(
    cluster: ClusterId,
    member: MemberId,
    report: &ClusterReport,
) -> Option<Superseded> {
    let recovery = report
        .recoveries
        .loss_of(member)
        .filter(|it| it.is_confirmed && report.cluster == cluster)?;
    Some(Superseded { member, recovery: recovery.clone().into() })
}
