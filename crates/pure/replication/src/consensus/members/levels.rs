//! Keeps what is above the active [format level](state::format_level) out of the log, and the log away from members that cannot read it.

use std::collections::BTreeMap;

use state::command::Operation;
use state::mutants::{self, Mutant};
use state::{FormatLevel, MemberId};

use crate::consensus::Consensus;

/// The highest level that each other member reads, as it has last said.
pub(crate) type PeerLevels = BTreeMap<MemberId, FormatLevel>;

impl Consensus {
    /// Another member has said which levels it reads.
    pub(in crate::consensus) fn note_level(&mut self, member: MemberId, highest: FormatLevel) {
        let is_news = self.peer_levels.insert(member, highest) != Some(highest);
        if is_news && let Err(error) = self.view().active_level().readable_by(highest) {
            tracing::error!(%member, "another member gets no raft messages until it is upgraded: {error}");
        }
    }

    /// Whether a member is known not to read the active level. No messages of raft are exchanged with it.
    pub(in crate::consensus) fn is_too_old(&self, member: MemberId) -> bool {
        self.view().reads_less_than(member, self.view().active_level())
    }

    /// Whether an operation that another member has forwarded may enter the log.
    pub(in crate::consensus) fn may_log(&self, operation: &Operation) -> bool {
        let level = operation.level();
        if level <= self.view().active_level() {
            return true;
        }
        // The sender has asked all members. This leader may have learned of a rollback since.
        let mut members = self.peer_levels.iter().filter(|(member, _)| self.is_member(**member));
        matches!(operation, Operation::RaiseLevel(_))
            && (members.all(|(_, highest)| *highest >= level)
                || mutants::is(Mutant::LevelRaisedEarly))
    }
}
