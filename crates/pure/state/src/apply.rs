//! Applies committed entries: the only way in which the data changes.
//!
//! Each command has the same result on every member, except for the quota that each member has for
//! itself: a command that reaches it is applied and answered with [`Refusal::NoSpace`], as in etcd, and
//! the member then raises its alarm through the log.

use bytes::Bytes;

use crate::alarms;
use crate::command::keyspace::InKeyspace;
use crate::command::{self, Command, Operation};
use crate::engine::EngineError;
use crate::keyspace::Keyspace;
use crate::members::MembershipEntry;
use crate::mvcc::write::Steps;
use crate::outcome::{CommandResult, Refusal};
use crate::repair::{LeaderNote, Repairs};
use crate::schema::meta;
use crate::state::{State, StateError};
use crate::tenant::{Applied, Request};
use crate::tenants::Tenants;
use crate::terms::TermId;
use crate::types::{EntryId, KeyspaceId, LogIndex, RequestId, Revision, Term};
use crate::unread::UnreadValues;

/// The answer to one command of an entry.
#[derive(Debug)]
pub struct CommandReply {
    /// The request that waits for it.
    pub request: RequestId,
    /// The term of the entry.
    pub term: Term,
    /// The revision of its keyspace right after the command.
    pub revision: Revision,
    /// What the command did, or why it was refused.
    pub result: CommandResult,
    /// The command was applied although it reached this member's quota.
    pub over_quota: bool,
    /// The values that must be read into `result` before a client gets it.
    pub unread: Option<Box<UnreadValues>>,
}

/// An entry of the log that is committed.
#[derive(Clone, Debug)]
pub struct CommittedEntry {
    pub index: LogIndex,
    /// The term in which it was proposed.
    pub term: Term,
    pub payload: Payload,
}

/// The content of a log entry.
#[derive(Clone, Debug)]
pub enum Payload {
    /// The first entry of a new leader has no content.
    Empty,
    /// An encoded [`LeaderNote`].
    Note(Bytes),
    /// A batch of commands; see [`command::decode_batch`].
    Batch(Bytes),
    /// The membership has changed. In the consensus, the change has already taken effect.
    Membership {
        /// See [`MembershipEntry`].
        context: Bytes,
        /// Voters and learners after the change, as the consensus encodes them.
        conf_state: Bytes,
    },
}

impl State {
    /// Applies an entry and commits it to the engine. The replies may be sent after the turn is published.
    ///
    /// # Errors
    /// The engine failed or the entry cannot be read: the member must stop.
    pub fn apply_entry(&mut self, entry: CommittedEntry) -> Result<Vec<CommandReply>, StateError> {
        let CommittedEntry { index, term, payload } = entry;
        let default = &mut self.default;
        assert!(
            index.0 == default.entry.index.0 + 1,
            "applied {index} after {}",
            default.entry.index
        );
        default.entry = EntryId { index, term };
        default.confirm_recovery(term);
        let (mut replies, mut term_id) = (Vec::new(), TermId::MISSING);
        match payload {
            Payload::Empty => {}
            Payload::Note(note) => {
                let note =
                    LeaderNote::read(note).map_err(|source| StateError::Batch { index, source })?;
                term_id = TermId(note.term_id);
                default.apply_note(note);
            }
            Payload::Membership { context, conf_state } => {
                let entry = MembershipEntry::read(context);
                let entry = entry.map_err(|source| StateError::Batch { index, source })?;
                let local_alarms = default.tables.local_alarms();
                default.set_conf_state(conf_state);
                match entry.recovery {
                    Some(recovery) => self.recover(recovery)?,
                    None => default.set_member(default.tables.members.changed_row(&entry)),
                }
                self.default.set_repairs(Repairs::clone(&self.default.tables.repairs));
                self.default.clear_local_alarms(local_alarms);
                let default = &self.default;
                if entry.request != 0 {
                    replies.push(CommandReply {
                        request: RequestId(entry.request),
                        term,
                        revision: default.revision,
                        result: Ok(default.members_outcome()),
                        over_quota: false,
                        unread: None,
                    });
                }
            }
            Payload::Batch(bytes) => {
                let decoded = command::decode_batch(bytes);
                let (time, commands) =
                    decoded.map_err(|source| StateError::Batch { index, source })?;
                default.time = default.time.max(time);
                default.set_number(meta::CLUSTER_TIME, default.time.0);
                default.remove_ended_tokens();
                replies.reserve(commands.len());
                for command in commands {
                    replies.extend(self.apply_command(command)?);
                }
            }
        }
        self.default.record_term(term_id);
        self.commit_entry()?;
        Ok(replies)
    }

    /// The same as [`State::apply_entry`] on a member whose quota does not count.
    ///
    /// # Errors
    /// See there.
    pub fn apply_without_quota(
        &mut self,
        entry: CommittedEntry,
    ) -> Result<Vec<CommandReply>, StateError> {
        let quota = std::mem::replace(&mut self.quota, alarms::Quota(None));
        let replies = self.apply_entry(entry);
        self.quota = quota;
        replies
    }

    /// Returns no reply if a later entry brings it.
    fn apply_command(&mut self, command: Command) -> Result<Option<CommandReply>, EngineError> {
        let request = Request { id: command.request_id(), principal: command.principal() };
        let operation = command.operation.expect("decoding refuses a command without operation");
        let fits = self.quota.admits(self.engine.size().in_use_bytes, alarms::cost(&operation));
        let applied = match operation {
            Operation::InKeyspace(wrapped) => {
                let InKeyspace { keyspace, operation } = *wrapped;
                let operation = operation.expect("decoding refuses an empty wrapper");
                let (default, tenants, mut steps) = self.parts();
                tenants.apply(KeyspaceId(keyspace), default, &request, operation, &mut steps)?
            }
            operation => {
                let result = self.apply_in_default(&request, operation)?;
                let unread = self.default.take_unread();
                Some(Applied {
                    request: request.id,
                    revision: self.default.revision,
                    result,
                    unread,
                })
            }
        };
        Ok(applied.map(|Applied { request, revision, result, unread }| {
            let over_quota = result.is_ok() && !fits;
            let result = if over_quota { Err(Refusal::NoSpace) } else { result };
            let (term, unread) = (self.default.entry.term, unread.filter(|_| result.is_ok()));
            CommandReply { request, term, revision, result, over_quota, unread }
        }))
    }

    fn apply_in_default(
        &mut self,
        request: &Request,
        operation: Operation,
    ) -> Result<CommandResult, EngineError> {
        if let Err(refusal) =
            self.default.admit(&self.default.tables, &request.principal, &operation)
        {
            return Ok(Err(refusal));
        }
        match operation {
            Operation::Keyspace(change) => {
                let operation = change.operation.expect("decoding refuses an empty change");
                self.tenants.manage(&mut self.default, &*self.engine, operation)
            }
            operation => {
                let (default, _, mut steps) = self.parts();
                default.apply_operation(default.entry.term, operation, &mut steps)
            }
        }
    }

    /// Lends out the parts that an operation changes together.
    pub(crate) fn parts(&mut self) -> (&mut Keyspace, &mut Tenants, Steps<'_>) {
        let State { engine, default, tenants, bounds, entry_deletions, .. } = self;
        let steps = Steps { engine: &mut **engine, bounds: *bounds, deletions: entry_deletions };
        (default, tenants, steps)
    }
}
