//! Tells the flight recorder what the consensus decides, except for what it does all the time.

use replication::messages::ConsensusOutput;
use telemetry::flight;

pub(crate) fn record(output: &ConsensusOutput) {
    let decision = match output {
        ConsensusOutput::Refused { why, .. } => format!("refused a command: {why}"),
        ConsensusOutput::MembershipRefused { why, .. } => {
            format!("refused a change of the membership: {why}")
        }
        ConsensusOutput::ReadLost(_) => "asked again for the commit index".to_owned(),
        ConsensusOutput::SnapshotWanted => "prepared a snapshot for another member".to_owned(),
        ConsensusOutput::SendSnapshot { to, entry, .. } => {
            format!("sent the snapshot at entry {} to {to}", entry.index.0)
        }
        ConsensusOutput::Install { entry, .. } => {
            format!("installed the snapshot at entry {}", entry.index.0)
        }
        ConsensusOutput::Discard { .. } => "removed log files without valid entries".to_owned(),
        ConsensusOutput::Expel(member) => format!("expelled {member}"),
        ConsensusOutput::Retired => "retired: this member was removed".to_owned(),
        _ => return,
    };
    flight::decided(decision);
}
