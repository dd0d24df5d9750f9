//! Keeps other histories and replaced data directories out of raft, and lets a member return that has forgotten its promises.
//!
//! ```text
//! member                                            leader
//! a proof ─▶ fenced, with a new directory id ─────▶ checks, and logs the registration of that id
//!                                                   commits it without the member
//! takes entries ◀────────────────────────────────── names the id in its messages
//! has applied its registration: votes again ──────▶ logs the end of the repair
//! ```
//!
//! # Why it is safe
//!
//! The member stays a voter for raft, and counts as one that is down.
//!
//! - **Forgotten entries.** It votes again only after it has applied its registration, and so has all that was committed before.
//! - **Forgotten terms.** It takes messages only from members that have applied the registration. A deposed leader has not.
//! - **Forgotten votes.** They went to candidates without the registration. A majority without this member has that entry, so
//!   none of them can win any more, and none has won a later term.
//! - **The old directory.** A member with the registration in its log counts no vote or acknowledgement of that directory.
//!
//! | file | job |
//! |---|---|
//! | [`notes`] | writes the leader's notes, and reads term ids and registrations from the log and the tables |
//! | [`evidence`] | what each message says about its sender, and whether raft may see the message |
//! | [`conditions`] | the messages outside of raft |
//! | [`admission`] | the leader's decision |
//! | [`pause`] | whether the quorum can do without a member while its state is replaced |
//! | [`no_room`] | gives up data that is in the way of catching up |
//! | [`resumption`] | continues from the newest log when most members are fenced |

mod admission;
pub(crate) mod conditions;
pub(crate) mod evidence;
mod no_room;
pub(crate) mod notes;
mod pause;
mod resumption;

use std::collections::BTreeMap;

use state::mutants::{self, Mutant};
use state::repair::{Cause, DirectoryId, Registration};
use state::terms::TermStart;
use state::{LogIndex, MemberId, Term};

use super::log_view::{Action, LogView};
use crate::consensus::elections::timeouts;
use crate::identity::Outdated;

use crate::places::LeftOver;
use crate::repair::{Directory, RepairStatus, Wait};
use crate::wal::LogEnd;
use conditions::Peer;
use notes::Notes;

/// The terms that a position names. A survivor that lags behind by more takes the whole state of the source.
const TERM_IDS_MAX: usize = 256;

/// Decides which histories and data directories take part. It sees the consensus only through a [`LogView`].
#[derive(Debug, Default)]
pub(crate) struct Repair {
    directory: Directory,
    /// What the shell has. No message leaves while it differs from `directory`.
    saved: Directory,
    /// A fenced member has caught up when it has applied this entry: the commit index in the first message that it has taken.
    caught_up_at: Option<u64>,
    notes: Notes,
    stall: no_room::Stall,
    log_ends: pause::LogEnds,
    peers: BTreeMap<MemberId, Peer>,
    /// The directories of all members, while they continue from the log of this one. Otherwise empty.
    resumed: BTreeMap<MemberId, Registration>,
    /// How long this member has left the first election after its startup to a voter with a longer log.
    yielded_ticks: usize,
    /// The status that was reported last.
    status: RepairStatus,
    /// How many random ids this run has drawn.
    drawn: u64,
    /// What the consensus has not carried out yet.
    actions: Vec<Action>,
}

impl Repair {
    pub(crate) fn new(directory: Directory, notes: Notes) -> Repair {
        // The shell begins with the fence, and must learn if the first turn lifts it.
        let status =
            RepairStatus { is_fenced: directory.fence.is_some(), ..RepairStatus::default() };
        Repair { directory, saved: directory, notes, status, ..Repair::default() }
    }

    /// Whether this member has forgotten what it has acknowledged, and has not caught up since.
    pub(crate) fn is_fenced(&self) -> bool {
        self.directory.fence.is_some()
    }

    /// Whether the fence keeps this member from beginning an election.
    pub(crate) fn must_not_lead(&self) -> bool {
        self.is_fenced() && self.resumed.is_empty()
    }

    /// Acts on the proof that this directory is older than its cluster. `can_admit` says that the source of the proof has reached
    /// the format level for repairs.
    ///
    /// # Errors
    /// No repair is possible, so the member must stop.
    pub(crate) fn fence(
        &mut self,
        log: LogView<'_>,
        proof: Outdated,
        can_admit: bool,
    ) -> Result<(), Outdated> {
        if !log.config.auto_repair || !(can_admit || self.has_repair_level(log)) {
            return Err(proof);
        }
        tracing::warn!("this member stops voting: {}", proof.finding());
        self.directory = Directory::fenced(Cause::Outdated);
        self.directory.id = DirectoryId(self.draw_id(log));
        self.caught_up_at = None;
        self.resumed.clear();
        self.peers.values_mut().for_each(Peer::forget_verdict);
        self.actions.push(Action::StopVoting);
        Ok(())
    }

    /// Whether what another member knows about `directory` says nothing about this one. If the two have one history, that member
    /// rejects the messages of this one anyway. If not, it must not fence the members of a healthy cluster.
    pub(crate) fn is_other_directory(&self, log: LogView<'_>, directory: DirectoryId) -> bool {
        let own = self.directory;
        // The log of a restored directory begins after its state.
        let may_have_bootstrapped = log.first_index() == 1;
        log.config.auto_repair
            && ![DirectoryId::MISSING, own.id].contains(&directory)
            && (own.registered_at.0 != 0 || !may_have_bootstrapped)
    }

    /// Whether the log begins after a restored state, and no leader has continued it.
    fn is_just_restored(&self, log: LogView<'_>) -> bool {
        log.first_index() > 1 && log.last_entry().term == Term(1)
    }

    /// What a leader or a recovery would register for this member; `None` if its directory has no id.
    pub(crate) fn own_registration(&self, log: LogView<'_>) -> Option<Registration> {
        let (id, is_encrypted) = (self.directory.id, log.config.has_encrypted_log);
        (id != DirectoryId::MISSING).then_some(Registration {
            directory: id.0,
            index: 0,
            is_encrypted,
        })
    }

    /// Returns the directory if the shell must save it. No message may leave before that.
    pub(crate) fn update_directory(&mut self, log: LogView<'_>) -> Option<Directory> {
        self.notes.forget_through(log.applied());
        let needs_id = self.is_fenced() || self.has_repair_level(log);
        if self.directory.id == DirectoryId::MISSING && needs_id {
            self.directory.id = DirectoryId(self.draw_id(log));
        }
        self.note_own_registration(log);
        (std::mem::replace(&mut self.saved, self.directory) != self.directory)
            .then_some(self.directory)
    }

    /// Returns the status if it differs from the one that was reported last.
    pub(crate) fn new_status(&mut self, log: LogView<'_>) -> Option<RepairStatus> {
        let status = self.repair_status(log);
        (status != self.status).then(|| {
            self.status = status.clone();
            status
        })
    }

    pub(crate) fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }

    /// Whether the shell has a directory with an id.
    pub(crate) fn has_saved_directory(&self) -> bool {
        self.saved.id != DirectoryId::MISSING
    }

    /// The shell has found its copy of the directory damaged, so the next turn saves it again.
    pub(crate) fn forget_saved_directory(&mut self) {
        self.saved = Directory::default();
    }

    /// Lifts the fence once this member has applied its registration and has caught up.
    fn note_own_registration(&mut self, log: LogView<'_>) {
        let (id, member) = (self.directory.id, log.member());
        if self.directory.registered_at.0 != 0 {
            return;
        }
        let registration = log.current_tables().and_then(|it| it.repairs.registration(member));
        let has_caught_up = self.caught_up_at <= Some(log.applied());
        if let Some(own) = registration.filter(|it| it.directory == id.0 && has_caught_up) {
            self.directory = Directory { id, registered_at: LogIndex(own.index), fence: None };
        }
    }

    /// See [`Position::term_ids`](crate::recovery::Position::term_ids).
    pub(crate) fn term_ids(&self, log: LogView<'_>) -> Vec<TermStart> {
        let Some(tables) = log.current_tables() else {
            return log.config.recorded_term.into_iter().collect();
        };
        let starts = tables.terms.starts();
        let applied = starts[starts.len().saturating_sub(TERM_IDS_MAX)..].iter().copied();
        let before = (starts.len() <= TERM_IDS_MAX).then(TermStart::default);
        let mut all: Vec<_> =
            before.into_iter().chain(applied).chain(self.unapplied_terms(log)).collect();
        all.sort_by_key(|start| start.index);
        all
    }

    /// A recovery ends the log with which this member was catching up.
    pub(crate) fn forget_catch_up(&mut self) {
        self.caught_up_at = None;
    }

    fn repair_cause(&self, log: LogView<'_>) -> Option<Cause> {
        let no_room = self.is_stuck(log).then_some(Cause::NoRoom);
        self.directory.fence.or(log.replacement.cause()).or(no_room)
    }

    /// What is wrong with this member now.
    pub(crate) fn repair_status(&self, log: LogView<'_>) -> RepairStatus {
        let (cause, other_histories) = (self.repair_cause(log), self.other_histories(log));
        let has_leader = log.leader().is_some();
        let wait = match self.peers.values().filter_map(Peer::verdict).max() {
            _ if log.is_leader()
                && cause.is_some()
                && log.replacement.missing_snapshot().is_some() =>
            {
                Some(Wait::Source)
            }
            // The leader sends no snapshot under such a verdict, so the last lack of room may be out of date.
            Some(verdict) if cause.is_some() && verdict.needs_person() => Some(verdict),
            _ if has_leader && self.waits_for_room(log) => Some(Wait::Room),
            _ if has_leader && cause.is_none() => None,
            verdict @ Some(_) if cause.is_some() || verdict == Some(Wait::Replaced) => verdict,
            _ if has_leader => Some(Wait::CatchUp),
            _ if !other_histories.is_empty() => Some(Wait::OtherHistory),
            _ if cause.is_some() => Some(Wait::Quorum),
            _ => self.lacks_commits_of_learner(log).then_some(Wait::NewerMember),
        };
        let gives_up_state = self.gives_up_state(log);
        RepairStatus { cause, is_fenced: self.is_fenced(), wait, other_histories, gives_up_state }
    }

    /// Where the log of this member ends.
    pub(crate) fn left_over(&self, log: LogView<'_>) -> LeftOver {
        let end =
            |index| LogEnd { index, term_id: self.term_id_at(log, index).unwrap_or_default().0 };
        LeftOver { committed: end(log.committed()), last: end(log.last_index()) }
    }

    /// A random number that is neither 0 nor `u64::MAX`, which mean "missing" and "unknown".
    fn draw_id(&mut self, log: LogView<'_>) -> u64 {
        self.drawn += 1;
        timeouts::mix(timeouts::mix(log.config.seed) ^ self.drawn).clamp(1, u64::MAX - 1)
    }

    fn draw_term_id(&mut self, log: LogView<'_>) -> u64 {
        if mutants::is(Mutant::TermIdsRepeat) { log.term() } else { self.draw_id(log) }
    }
}
