//! Deletes many keys of a tenant in steps, so that the commands of other keyspaces are applied in between.
//!
//! ```text
//! DeleteInSteps ─▶ DeleteStep ─▶ DeleteStep ─▶ … ─▶ the last one: publish the revision, reply
//!                  └──── readers see the revision before; commands that change keys are refused ────┘
//! ```
//!
//! The leader proposes the steps. All write their tombstones at one revision, so clients see a single deletion. The row
//! [`meta::DELETION`] says that the newest revision in the engine is incomplete: it outlives restarts and changes of the leader, and
//! whoever copies the history must leave that revision out.

use prost::Message;

use super::Tenant;
use crate::command::keyspace::DeleteInSteps;
use crate::engine::{EngineError, EngineView};
use crate::mvcc::write::{Change, Steps};
use crate::outcome::{CommandResult, DeleteOutcome, Outcome};
use crate::schema::{Table, meta};
use crate::types::{LogIndex, RequestId, Revision, Version};
use crate::unread::Reads;

/// A deletion that is under way.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Deletion {
    /// The keys that are left.
    #[prost(message, required, tag = "1")]
    rest: DeleteInSteps,
    /// Gets the reply.
    #[prost(fixed64, tag = "2")]
    request: u64,
    #[prost(uint64, tag = "3")]
    begun: u64,
    #[prost(int64, tag = "4")]
    revision: i64,
    #[prost(uint32, tag = "5")]
    deleted: u32,
}

type Reply = Option<(RequestId, CommandResult)>;

impl Deletion {
    /// The deletion in the view of a keyspace.
    ///
    /// # Errors
    /// The storage failed, or the row is malformed.
    pub fn read(view: &dyn EngineView) -> Result<Option<Deletion>, EngineError> {
        view.meta(meta::DELETION, |row| Deletion::decode(row).ok().filter(|it| it.revision > 1))
    }

    /// The revision of its tombstones.
    pub fn revision(&self) -> Revision {
        Revision(self.revision)
    }

    /// The entry of its first command, which identifies it.
    pub fn begun(&self) -> LogIndex {
        LogIndex(self.begun)
    }

    /// How many keys its steps have deleted.
    pub fn deleted(&self) -> u32 {
        self.deleted
    }

    pub(super) fn has_changed_keys(&self) -> bool {
        self.deleted > 0
    }
}

impl Tenant {
    pub(super) fn begin_deletion(&mut self, request: RequestId, rest: DeleteInSteps) -> Reply {
        if self.keyspace.index.count(&rest.keys()) == 0 {
            return Some((request, Ok(self.deletion_outcome(0))));
        }
        let (begun, revision) = (self.keyspace.entry.index.0, self.keyspace.revision.next().0);
        self.deleted_from = Some(rest.key.clone());
        self.save_deletion(Deletion { rest, request: request.0, begun, revision, deleted: 0 });
        None
    }

    /// Whether the entry being applied has begun a deletion.
    pub(crate) fn has_begun_deletion(&self) -> bool {
        self.deletion.as_ref().is_some_and(|deletion| deletion.begun() == self.keyspace.entry.index)
    }

    /// Executes one step. A step for an earlier deletion has no effect.
    pub(super) fn continue_deletion(
        &mut self,
        begun: u64,
        steps: &mut Steps<'_>,
    ) -> Result<Reply, EngineError> {
        let is_due = !self.has_begun_deletion();
        let deletion = self.deletion.take_if(|deletion| is_due && deletion.begun == begun);
        let Some(mut deletion) = deletion else { return Ok(None) };

        let mut change = Change::new(deletion.revision(), steps);
        change.count = deletion.deleted;
        change.is_listed = false;

        let keys_max = deletion.rest.keys_per_step.max(1);
        let next = self.keyspace.delete_live(&mut change, deletion.rest.keys(), keys_max)?;
        self.keyspace.write_step(&mut change)?;
        deletion.deleted = change.count;

        let Some(next) = next else { return Ok(self.end_deletion(&deletion)) };
        deletion.rest.key = next;
        self.save_deletion(deletion);
        Ok(None)
    }

    fn end_deletion(&mut self, deletion: &Deletion) -> Reply {
        let before = Version::last_of(self.keyspace.revision);
        self.keyspace.delete_row(Table::Meta, meta::DELETION.into());
        self.keyspace.revision = deletion.revision();

        let from = self.deleted_from.take();
        if deletion.rest.prev_kv {
            // A member that has restarted or loaded a snapshot has no client that waits.
            let mut reads = Reads::default();
            reads.defer_deleted(0, &from?, &deletion.rest.range_end, before);
            self.keyspace.leave_unread(reads);
        }
        Some((RequestId(deletion.request), Ok(self.deletion_outcome(deletion.deleted))))
    }

    fn save_deletion(&mut self, deletion: Deletion) {
        self.keyspace.set_row(Table::Meta, meta::DELETION.into(), deletion.encode_to_vec().into());
        self.deletion = Some(deletion);
    }

    fn deletion_outcome(&self, deleted: u32) -> Outcome {
        let revision = self.keyspace.revision;
        Outcome::DeleteRange(DeleteOutcome {
            revision,
            deleted: deleted.into(),
            prev_kvs: Vec::new(),
        })
    }
}
