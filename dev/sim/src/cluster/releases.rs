//! Members of different releases: the operator upgrades them, rolls them back and finalizes, and a newer release sends what this one
//! does not know.
//!
//! An older release is this program with a lower highest format level. It must never get an entry or a state above that level.

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{fixed64, uint64};
use replication::messages::ConsensusInput;
use replication::peer::{ForwardedCommand, ForwardedCommands, ToConsensus};
use replication::upgrade::{Levels, Origin, Step};
use state::apply::{CommittedEntry, Payload};
use state::command::{Command, Operation, Put, RaiseLevel, decode_batch};
use state::{FormatLevel, KeyspaceId, MemberId};

use super::member::Member;
use super::report::{Fault, Rare};
use super::{Cluster, Event};
use crate::checks::Violation;

/// The key of a put that has a field of a newer release.
const NEWER_KEY: &[u8] = b"newer";
/// A number that no field and no reason of a rejection has.
const UNKNOWN: u32 = 999;

impl Member {
    /// Checks that its program can read these entries.
    pub(super) fn check_level(&self, entries: &[CommittedEntry]) -> Result<(), Violation> {
        if self.highest_level == FormatLevel::HIGHEST {
            return Ok(());
        }
        for CommittedEntry { index, payload, .. } in entries {
            let Payload::Batch(batch) = payload else { continue };
            let (_, commands) = decode_batch(batch.clone()).map_err(|error| error.to_string())?;
            let operations = commands.iter().filter_map(|command| command.operation.as_ref());
            if operations.map(Operation::level).any(|level| level > self.highest_level) {
                return Err(format!("{} gets {index}, which its release cannot read", self.id));
            }
        }
        Ok(())
    }
}

impl Cluster {
    /// The release that the operator installs on a new member.
    pub(super) fn choose_release(&mut self) -> FormatLevel {
        let is_older = !self.has_finalized && self.happens(Fault::MixedReleases, 2);
        if is_older { FormatLevel::FIRST } else { FormatLevel::HIGHEST }
    }

    /// Upgrades a member, rolls it back, or asks it to finalize.
    pub(super) fn change_release(&mut self, id: MemberId) -> Result<(), Violation> {
        let highest_level = match self.members[&id].highest_level {
            FormatLevel::FIRST => FormatLevel::HIGHEST,
            _ if !self.has_finalized && self.rng.u8(..3) == 0 => FormatLevel::FIRST,
            _ => return self.finalize(id),
        };
        self.stop(id)?;
        if self.members[&id].running.is_none() {
            self.member(id).highest_level = highest_level;
        }
        self.after(1, Event::Start(id));
        Ok(())
    }

    /// Upgrades a member or asks it to finalize, once it is time for that.
    pub(super) fn continue_upgrade(&mut self, id: MemberId) -> Result<(), Violation> {
        let is_mixed = self.settings.faults.contains(&Fault::MixedReleases);
        if is_mixed && self.now_ms < self.settings.upgrade_ms {
            return Ok(());
        }
        for stopped in self.members.values_mut().filter(|member| member.running.is_none()) {
            stopped.highest_level = FormatLevel::HIGHEST;
        }
        let is_older = |id: &MemberId| self.members[id].highest_level < FormatLevel::HIGHEST;
        match self.running().into_iter().find(is_older) {
            Some(older) => self.change_release(older),
            None => self.finalize(id),
        }
    }

    fn finalize(&mut self, id: MemberId) -> Result<(), Violation> {
        let own = self.members[&id].report().expect("it runs");
        // The operator does not finalize while an older member is being added or removed.
        let is_unlisted = |other: &&Member| !other.is_retired && own.member(other.id).is_none();
        if self
            .members
            .values()
            .filter(is_unlisted)
            .any(|it| it.highest_level < FormatLevel::HIGHEST)
        {
            return Ok(());
        }
        let members =
            own.members.iter().map(|member| member.member_id()).map(|member| {
                (member, self.report_of(id, member).map(|report| report.highest_level))
            });
        let levels = Levels { active: own.active_level, members: members.collect() };

        // Up to the automatic level, the member decides without the operator.
        let raise = match levels.next_step(Origin::Existing) {
            Step::Raise(level) => Ok(Some(RaiseLevel { level: level.0 })),
            Step::Wait => Err(()),
            Step::Done => levels.finalize().map_err(drop),
        };
        match raise {
            Ok(Some(raise)) => {
                self.has_finalized = true;
                self.report.rare.add(Rare::Finalized);
                return self.propose(id, Operation::RaiseLevel(raise), None);
            }
            Ok(None) => {}
            Err(()) => self.report.rare.add(Rare::FinalizeRejected),
        }
        Ok(())
    }

    /// A member forwards a put with a field that nobody knows.
    pub(super) fn forward_newer_command(&mut self, origin: MemberId) -> Result<(), Violation> {
        let Some(leader) = self.leader().filter(|leader| *leader != origin) else { return Ok(()) };
        let running = self.member(origin).running.as_mut().expect("it runs");
        let (request, term) = (running.next_request(), running.status.term);
        let put = Put { key: Bytes::from_static(NEWER_KEY), ..Put::default() };
        let mut command = Command::new(request, Operation::Put(put)).encode_to_vec();
        uint64::encode(UNKNOWN, &1, &mut command);
        let commands = vec![ForwardedCommand { request, command: command.into() }];
        let message = ToConsensus::Commands(ForwardedCommands { origin, term, commands });
        self.consensus(leader, ConsensusInput::Peer { from: origin, message })
    }

    /// A leader rejects these commands, for a reason that nobody knows.
    pub(super) fn reject_for_newer_reason(
        &mut self,
        leader: MemberId,
        refused: &ForwardedCommands,
    ) {
        const REFUSED: u8 = 3;
        self.report.faults.add(Fault::NewerMessage);
        for ForwardedCommand { request, .. } in &refused.commands {
            let mut message = vec![REFUSED];
            fixed64::encode(1, &request.0, &mut message);
            uint64::encode(2, &UNKNOWN.into(), &mut message);
            uint64::encode(3, &refused.term.0, &mut message);
            self.send(leader, refused.origin, message.into());
        }
    }

    pub(super) fn check_newer_commands(&self) -> Result<(), Violation> {
        if self
            .committed
            .keyspaces()
            .model(KeyspaceId::DEFAULT)
            .changes()
            .iter()
            .any(|change| change.key == NEWER_KEY)
        {
            return Err("a put was applied without its unknown field".to_owned());
        }
        Ok(())
    }
}
