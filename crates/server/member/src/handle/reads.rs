//! The reads that go through the core thread: queries of the applier, and the read barrier.

use std::sync::atomic::Ordering;

use replication::messages::{Query, QueryReply};
use state::command::Principal;

use super::{MemberHandle, MemberInfo, wait};
use crate::requests::messages::{ApplierMessage, CoreInput};
use crate::requests::replies::{ReplySender, RequestError};
use crate::requests::submissions::submit;

/// How many request timeouts a large reply may take. Clients repeat a query that times out, and its
/// reply would then cross a thin link again.
const LARGE_REPLY_TIMEOUTS: u32 = 8;

impl MemberHandle {
    /// Asks the applier, which owns leases and compaction.
    ///
    /// # Errors
    /// See [`RequestError`]. An open view or a long history can make [`Query::AwaitSweep`] time out.
    pub async fn query(
        &self,
        principal: Principal,
        query: Query,
    ) -> Result<QueryReply, RequestError> {
        let request = self.next_request_id();
        let may_be_large =
            matches!(query, Query::Leases | Query::TimeToLive { with_keys: true, .. });
        let has_leader = self.status().leader != 0;
        let timeouts = if may_be_large && has_leader { LARGE_REPLY_TIMEOUTS } else { 1 };

        let (reply, receiver) = ReplySender::new(timeouts * self.config().raft.request_timeout());
        let query = query.in_keyspace(self.keyspace);
        let query = ApplierMessage::Query { request, principal, query, reply };
        submit(&self.core, CoreInput::Applier(query));
        wait(receiver).await
    }
}

impl MemberInfo {
    /// Waits until a view taken from now on shows every write acknowledged before the call.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn read_barrier(&self) -> Result<(), RequestError> {
        if self.is_sole_member() {
            return Ok(());
        }
        let (reply, receiver) = ReplySender::new(self.config().raft.request_timeout());
        submit(&self.core, CoreInput::ReadBarrier { reply });
        wait(receiver).await
    }

    /// Whether a read of the newest view is linearizable without a ReadIndex round.
    ///
    /// Proof: writes are acknowledged after they are published to readers, and while this member
    /// is the only member nobody else can acknowledge any.
    pub fn is_sole_member(&self) -> bool {
        self.status.sole_member.load(Ordering::Acquire)
    }
}
