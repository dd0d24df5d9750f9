//! The leader's notes: it writes them, and every member reads term ids and registrations from them.
//!
//! ```text
//! ──────── applied: in the tables ────────┼──── not applied yet: in `Notes` ────▶
//! ```
//!
//! A note must count before it is committed: raft compares uncommitted entries too, and a member does not learn of every commit.

use state::repair::{LeaderNote, Registration};
use state::terms::{TermId, TermStart};
use state::view::Tables;
use state::{FormatLevel, LogIndex, MemberId};

use super::Repair;
use crate::consensus::data_loss::log_view::LogView;
use crate::consensus::raft_adapter::wire::{Entry, EntryType};

/// The notes that have not been applied. Raft may have replaced their entries since.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    unapplied: Vec<LoggedNote>,
    /// The last term to which this member has given an id.
    named_term: u64,
}

#[derive(Debug)]
pub(super) struct LoggedNote {
    index: u64,
    term: u64,
    note: LeaderNote,
}

/// The note in an entry. The applier stops the member if it cannot be read.
pub(crate) fn note_of(entry: &Entry) -> Option<LeaderNote> {
    let is_note = !entry.context.is_empty() && entry.get_entry_type() == EntryType::EntryNormal;
    is_note.then(|| LeaderNote::read(entry.context.clone()).ok()).flatten()
}

impl Notes {
    pub(crate) fn of<'a>(entries: impl Iterator<Item = &'a Entry>) -> Notes {
        let logged =
            |it: &Entry| Some(LoggedNote { note: note_of(it)?, index: it.index, term: it.term });
        Notes { unapplied: entries.filter_map(logged).collect(), named_term: 0 }
    }

    pub(super) fn forget_through(&mut self, applied: u64) {
        self.unapplied.retain(|logged| logged.index > applied);
    }
}

impl Repair {
    /// Keeps the notes of those entries that raft has taken into its log.
    pub(crate) fn keep_notes(&mut self, log: LogView<'_>, received: Notes) {
        for new in received.unapplied {
            if log.has_entry(new.index, new.term) {
                self.notes.unapplied.retain(|old| old.index != new.index);
                self.notes.unapplied.push(new);
            }
        }
    }

    fn unapplied_notes(&self, log: LogView<'_>) -> impl Iterator<Item = &LoggedNote> {
        self.notes.unapplied.iter().filter(move |logged| log.has_entry(logged.index, logged.term))
    }

    pub(super) fn unapplied_terms(&self, log: LogView<'_>) -> impl Iterator<Item = TermStart> {
        let named = self.unapplied_notes(log).filter(|it| it.note.term_id != TermId::MISSING.0);
        named.map(|it| TermStart { index: it.index, term: it.term, id: it.note.term_id })
    }

    /// The tables, if this member leads and they have every note of its log.
    pub(super) fn leader_tables<'a>(&self, log: LogView<'a>) -> Option<&'a Tables> {
        let leads = log.is_leader() && self.notes.named_term == log.term();
        log.current_tables().filter(|_| leads && self.unapplied_notes(log).next().is_none())
    }

    /// Whether the format level for repairs is active. Only a leader that knows so writes a note.
    pub(crate) fn has_repair_level(&self, log: LogView<'_>) -> bool {
        log.active_level() >= FormatLevel::REPAIR || self.unapplied_notes(log).next().is_some()
    }

    /// The id that the term of an entry has there; `None` if this member cannot tell.
    pub(super) fn term_id_at(&self, log: LogView<'_>, index: u64) -> Option<TermId> {
        let term = log.term_at(index);
        let names_it =
            |it: &&LoggedNote| Some(it.term) == term && it.index <= index && it.note.term_id != 0;
        if let Some(logged) = self.unapplied_notes(log).find(names_it) {
            return Some(TermId(logged.note.term_id));
        }
        if log.replacement.missing_snapshot().is_some() {
            let start = log.config.recorded_term?;
            // A term without an id may have got one since.
            let is_named = start.id != TermId::MISSING.0 && start.index <= index;
            return (is_named && Some(start.term) == term).then_some(TermId(start.id));
        }
        let tables = log.current_tables().filter(|_| index <= log.last_index())?;
        let start = tables.terms.at(LogIndex(index)).filter(|start| Some(start.term) == term);
        Some(start.map_or(TermId::MISSING, |start| TermId(start.id)))
    }

    /// The directory that this member sends to, and takes messages from.
    pub(super) fn registration_of(
        &self,
        log: LogView<'_>,
        member: MemberId,
    ) -> Option<Registration> {
        let resumed = self.resumed.get(&member).copied();
        resumed.or_else(|| log.tables()?.repairs.registration(member))
    }

    /// The last registration of a member that is in the log, and has not been applied.
    pub(super) fn logged_registration_of(
        &self,
        log: LogView<'_>,
        member: MemberId,
    ) -> Option<Registration> {
        let registrations = self.unapplied_notes(log).filter_map(|logged| {
            Some(Registration { index: logged.index, ..*logged.note.registrations.get(&member.0)? })
        });
        registrations.max_by_key(|registration| registration.index)
    }

    /// The note that gives the term of this leader its id, if that is due.
    pub(crate) fn term_note(&mut self, log: LogView<'_>) -> Option<LeaderNote> {
        if !log.is_leader() || self.notes.named_term == log.term() || !self.has_repair_level(log) {
            return None;
        }
        let mut note = LeaderNote { term_id: self.draw_term_id(log), ..LeaderNote::default() };
        if self.directory.registered_at.0 == 0 && log.is_sole_voter() {
            note.registrations.extend(self.own_registration(log).map(|own| (log.member().0, own)));
        }
        Some(note)
    }

    /// This leader has written a note to an entry.
    pub(crate) fn note_logged(&mut self, index: u64, term: u64, note: LeaderNote) {
        if note.term_id != TermId::MISSING.0 {
            self.notes.named_term = term;
        }
        self.notes.unapplied.push(LoggedNote { index, term, note });
    }
}
