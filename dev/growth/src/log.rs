//! Encodes the entries that a member applies.

use prost::Message as _;
use state::apply::{CommittedEntry, Payload};
use state::command::{Command, Operation, begin_batch, push_command};
use state::{ClusterTime, KeyspaceId, LogIndex, RequestId, Term};

pub(crate) const TERM: Term = Term(2);

#[derive(Default)]
pub(crate) struct Log {
    /// Where the operations are executed.
    pub(crate) keyspace: KeyspaceId,
    pub(crate) time: ClusterTime,
    pub(crate) last: LogIndex,
    entries: Vec<CommittedEntry>,
}

impl Log {
    pub(crate) fn push(&mut self, operations: impl IntoIterator<Item = Operation>) {
        let keyspace = self.keyspace;
        self.push_to_default(operations.into_iter().map(|it| it.in_keyspace(keyspace)));
    }

    pub(crate) fn push_to_default(&mut self, operations: impl IntoIterator<Item = Operation>) {
        let mut batch = begin_batch(self.time);
        for operation in operations {
            push_command(&mut batch, &Command::of_member(RequestId(1), operation).encode_to_vec());
        }

        self.last = LogIndex(self.last.0 + 1);
        let payload = Payload::Batch(batch.freeze());
        self.entries.push(CommittedEntry { index: self.last, term: TERM, payload });
    }

    pub(crate) fn take(&mut self) -> Vec<CommittedEntry> {
        std::mem::take(&mut self.entries)
    }
}
