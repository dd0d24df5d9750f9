//! A store that follows another one: it takes only the changes of that one, each at its own revision.
//!
//! ```text
//! restored from a snapshot at 40 ─▶ Replay { 41 } ─▶ Replay { 42 } ─▶ … ─▶ the alarm is cleared ─▶ open
//!                                   put of a client, end of a lease: refused
//! ```
//!
//! The alarm [`FOLLOWING`](crate::outcome::AlarmType::FOLLOWING) says that a store does that. It is part of the state, so it outlives every restart and
//! holds on all members. Only a restore can raise it: a store that serves clients never begins to follow.

use crate::command::{Changes, Operation};
use crate::keyspace::Keyspace;
use crate::outcome::Refusal;
use crate::types::{LeaseId, Revision};

impl Keyspace {
    /// Refuses what would use up a revision of the other store.
    pub(crate) fn admit_while_following(&self, operation: &Operation) -> Result<(), Refusal> {
        if !self.tables().alarms.is_following() {
            return Ok(());
        }
        let is_own_change = match operation.properties().changes {
            Changes::Keys => true,
            Changes::Lease(revoke) => {
                self.leases().get(LeaseId(revoke.id)).is_some_and(|lease| !lease.keys.is_empty())
            }
            Changes::Nothing | Changes::OtherData => false,
        };
        if is_own_change { Err(Refusal::Following) } else { Ok(()) }
    }

    /// Refuses a change that would not get this revision: one before it is missing, or it was applied already.
    pub(crate) fn check_replayed(&self, revision: i64) -> Result<(), Refusal> {
        let next = self.revision().next();
        if Revision(revision) == next { Ok(()) } else { Err(Refusal::OtherRevision) }
    }

    /// Lets all leases begin anew, because their owners have renewed them in another store.
    pub(crate) fn renew_all_leases(&mut self) {
        let leases: Vec<LeaseId> = self.leases().by_deadline().map(|(_, id)| id).collect();
        for id in leases {
            self.renew_now(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::alarms::{self, Quota};
    use crate::apply::{CommittedEntry, Payload};
    use crate::command::{
        Alarm, Command, LeaseExpire, LeaseGrant, LeaseRevoke, Put, Replay, Txn, TxnOp,
        TxnOperation, begin_batch, push_command,
    };
    use crate::engine::memory::MemoryEngine;
    use crate::engine::{Engine as _, EngineBatch, Write};
    use crate::outcome::{AlarmMember, AlarmType};
    use crate::schema::Table;
    use crate::state::State;
    use crate::types::{ClusterTime, LogIndex, MemberId, RequestId, Term};
    use prost::Message as _;

    use super::*;

    struct Store {
        state: State,
        index: u64,
        time: ClusterTime,
    }

    impl Store {
        fn new(alarms: Vec<Write>) -> Store {
            let mut engine = MemoryEngine::new();
            engine.commit(EngineBatch { writes: alarms }).expect("memory");
            let state = State::open(Box::new(engine), Quota(None)).expect("memory");
            Store { state, index: 0, time: ClusterTime(0) }
        }

        fn apply(&mut self, operation: Operation) -> Result<(), Refusal> {
            let mut batch = begin_batch(self.time);
            push_command(&mut batch, &Command::new(RequestId(1), operation).encode_to_vec());
            self.index += 1;
            let (index, payload) = (LogIndex(self.index), Payload::Batch(batch.freeze()));
            let entry = CommittedEntry { index, term: Term(1), payload };
            let replies = self.state.apply_entry(entry).expect("memory");
            replies.into_iter().next().expect("one").result.map(drop)
        }

        fn alarm(&mut self, action: i32) {
            let alarm = AlarmType::FOLLOWING.number();
            let alarm = Alarm { action, member: 0, alarm, is_member_full: false };
            self.apply(Operation::Alarm(alarm)).expect("alarms are always admitted");
        }
    }

    fn put(lease: i64) -> Put {
        Put { key: "a".into(), value: "1".into(), lease, ..Put::default() }
    }

    fn replay(revision: i64) -> Operation {
        let put = TxnOp { operation: Some(TxnOperation::Put(put(7))) };
        let txn = Txn { success: vec![put], ..Txn::default() };
        Operation::Replay(Replay { revision, txn: Some(txn) })
    }

    #[test]
    fn only_the_next_revision_of_the_other_store_is_applied() {
        let alarm = AlarmMember { member: MemberId(0), alarm: AlarmType::FOLLOWING };
        let row = alarms::FOLLOWING_ROW.into();
        let mut store = Store::new(vec![Write::Put(Table::Alarm, alarms::row_key(alarm), row)]);
        let grant = LeaseGrant { id: 7, ttl_s: 10, ttl_min_s: 1 };
        store.apply(Operation::LeaseGrant(grant)).expect("granted");
        // It has this alarm already.
        store.alarm(1);
        assert_eq!(store.apply(Operation::Put(put(0))), Err(Refusal::Following));
        assert_eq!(store.apply(replay(3)), Err(Refusal::OtherRevision));
        assert_eq!(store.apply(replay(2)), Ok(()));
        assert_eq!(store.apply(replay(2)), Err(Refusal::OtherRevision), "it is applied once");
        // The lease has a key, which only the other store may delete.
        store.time = ClusterTime(60_000);
        let expire = Operation::LeaseExpire(LeaseExpire { ids: vec![7], term: 1 });
        assert_eq!(store.apply(expire), Err(Refusal::Following));
        let revoke = Operation::LeaseRevoke(LeaseRevoke { id: 7 });
        assert_eq!(store.apply(revoke), Err(Refusal::Following));

        store.alarm(2);
        let lease = store.state.leases().get(LeaseId(7)).expect("it lives on");
        assert_eq!(lease.deadline, ClusterTime(70_000));
        assert_eq!(store.apply(Operation::Put(put(0))), Ok(()));
        assert_eq!(store.state.revision(), Revision(3));
    }

    #[test]
    fn a_store_that_serves_clients_never_begins_to_follow() {
        let mut store = Store::new(Vec::new());
        store.alarm(1);
        assert!(store.state.tables().alarms.is_active(AlarmType::FOLLOWING));
        assert_eq!(store.apply(Operation::Put(put(0))), Ok(()));
    }
}
