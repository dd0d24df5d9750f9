//! Runs a member outside the events of a cluster: its disk and its applier take no time.

use replication::messages::{ApplierInput, ApplierOutput, ConsensusInput, ConsensusOutput, Fatal};

use replication::request_ids::is_own;
use replication::wal::{RangeReader, SegmentPart, SegmentSource as _};
use state::apply::CommandReply;

use super::member::Member;

impl Member {
    /// Runs both machines and the disk until they rest. `observe` sees each output of the consensus. Returns the replies to commands.
    pub(super) fn run_without_delays(
        &mut self,
        now_ms: u64,
        input: ConsensusInput,
        rng: &mut fastrand::Rng,
        mut observe: impl FnMut(&ConsensusOutput),
    ) -> Result<Vec<CommandReply>, Fatal> {
        let mut replies = Vec::new();
        self.running.as_mut().expect("it runs").consensus_inbox.push_back(input);
        loop {
            let (running, mut outputs) = (self.running.as_mut().expect("it runs"), Vec::new());
            running
                .consensus
                .turn(now_ms, &mut running.consensus_inbox, &mut |it| outputs.push(it))?;
            let mut inputs = Vec::new();
            for output in outputs {
                observe(&output);
                if matches!(output, ConsensusOutput::Retired) {
                    return Ok(replies);
                }
                inputs.extend(self.carry_out_at_once(output, rng)?);
            }
            while self.disk.is_busy() {
                inputs.extend(
                    self.disk
                        .step(rng)
                        .into_iter()
                        .map(|number| ConsensusInput::Persisted { number }),
                );
            }
            let running = self.running.as_mut().expect("it runs");
            let now = running.consensus.clock().at(now_ms);
            running.applier.turn(now, &mut running.applier_inbox, &mut running.outputs)?;
            for output in running.outputs.emitted.drain(..) {
                match output {
                    ApplierOutput::Consensus(input) => inputs.push(input),
                    ApplierOutput::CommandReply(reply) => replies.push(reply),
                    _ => {}
                }
            }
            if inputs.is_empty() {
                return Ok(replies);
            }
            running.consensus_inbox.extend(inputs);
        }
    }

    /// Carries out what concerns only this member. Returns the result for its consensus.
    fn carry_out_at_once(
        &mut self,
        output: ConsensusOutput,
        rng: &mut fastrand::Rng,
    ) -> Result<Option<ConsensusInput>, Fatal> {
        let running = self.running.as_mut().expect("it runs");
        match output {
            ConsensusOutput::Append(write) => self.disk.submit(write),
            ConsensusOutput::Release { first } => self.disk.release(first, rng),
            ConsensusOutput::Discard { segments } => {
                segments.into_iter().for_each(|it| self.disk.remove(it, rng))
            }
            ConsensusOutput::Fetch(range) => {
                let read = |part: SegmentPart| self.disk.read(part.segment).map(|it| part.of(&it));
                let entries = RangeReader::new(1 << 20).read(&range, read).unwrap_or_default();
                return Ok(Some(ConsensusInput::Fetched { low: range.low, entries }));
            }
            ConsensusOutput::Apply(entries) => {
                running.applier_inbox.push_back(ApplierInput::Apply(entries))
            }
            ConsensusOutput::Install { entry, .. } => {
                _ = self.install(entry).map_err(Fatal::Consensus)?
            }
            ConsensusOutput::SnapshotWanted => {
                return Ok(Some(running.prepare_snapshot(rng.u64(..))));
            }
            ConsensusOutput::RaftStatus(status) => {
                running.status = status;
                running.applier_inbox.push_back(ApplierInput::RaftStatus(status));
            }
            ConsensusOutput::Refused { request, .. } if is_own(request) => {
                running.applier_inbox.push_back(ApplierInput::Refused(request))
            }
            ConsensusOutput::MembershipRefused { request, why } => {
                running.applier_inbox.push_back(ApplierInput::MembershipRefused { request, why });
            }
            ConsensusOutput::SaveDirectory(directory) => self.directory = directory,
            ConsensusOutput::Expel(removed) => drop(running.roster.expel(removed)),
            _ => {}
        }
        Ok(None)
    }
}
