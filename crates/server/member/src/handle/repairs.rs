//! What handlers may know about the repairs of this member and of its cluster.

use std::sync::atomic::Ordering;

use replication::repair::RepairStatus;
use state::LogIndex;
use tokio::sync::watch;

use super::MemberInfo;

impl MemberInfo {
    /// What is wrong with this member, and tells of each change.
    pub fn own_repair(&self) -> watch::Receiver<RepairStatus> {
        self.status.repair.subscribe()
    }

    /// The same as a sentence without its subject; `None` if the member waits for nothing.
    pub fn repair_wait(&self) -> Option<String> {
        let status = self.status.repair.borrow();
        status.wait.map(|_| status.to_string())
    }

    /// Whether it has forgotten what it has acknowledged. Its data and its users may be old or missing.
    pub fn is_fenced(&self) -> bool {
        self.status.is_fenced.load(Ordering::Acquire)
    }

    /// Whether a read or a compaction has found damage in the files of the present engine.
    pub fn has_damaged_engine(&self) -> bool {
        self.status.engine_damage.borrow().is_some()
    }

    /// Tells of each change of [`Tables::repairs`](state::view::Tables::repairs).
    pub fn recorded_repairs(&self) -> watch::Receiver<()> {
        self.status.recorded_repairs.subscribe()
    }

    /// An earlier run has seen the entries up to this one.
    pub fn committed_at_start(&self) -> LogIndex {
        LogIndex(self.status.committed_at_start.load(Ordering::Acquire))
    }
}
