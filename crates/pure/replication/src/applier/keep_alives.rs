//! Keep-alives that cannot be answered yet: their renewal is not in the log, or their lease has expired
//! and is about to be removed.
//!
//! When something has been applied, each of them is tried again, a limited number in one turn: all
//! leases of a cluster may expire together, one command after the other.

use std::collections::{BTreeSet, VecDeque};

use state::{ClusterTime, KeyspaceId, LeaseId, RequestId};

use super::{Applier, ApplierOutputs};
use crate::lessor::KeepAlive;
use crate::messages::{Query, QueryReply};

/// Waiting keep-alives that one turn tries to answer: about 2 ms.
const KEEP_ALIVES_PER_TURN: usize = 10_000;

/// Waiting keep-alives, see the module.
#[derive(Debug, Default)]
pub(super) struct WaitingKeepAlives {
    waiting: VecDeque<WaitingKeepAlive>,
    /// How many, from the front, have not been tried since something was applied.
    unchecked: usize,
}

#[derive(Clone, Copy, Debug)]
struct WaitingKeepAlive {
    request: RequestId,
    keyspace: KeyspaceId,
    lease: LeaseId,
    /// When it came, if it waits for its renewal to be logged.
    logging_since: Option<ClusterTime>,
}

impl WaitingKeepAlives {
    /// Something has changed: all have to be tried again.
    pub(super) fn check_all(&mut self) {
        self.unchecked = self.waiting.len();
    }

    /// The leadership has changed, and with it the clock: all count as new.
    pub(super) fn restart(&mut self) {
        self.waiting.iter_mut().for_each(|keep_alive| keep_alive.logging_since = None);
        self.check_all();
    }

    /// Removes those whose clients no longer wait.
    pub(super) fn withdraw(&mut self, requests: &BTreeSet<RequestId>) {
        self.waiting.retain(|keep_alive| !requests.contains(&keep_alive.request));
        self.check_all();
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }
}

impl Applier {
    pub(super) fn keep_alive(
        &mut self,
        request: RequestId,
        keyspace: KeyspaceId,
        lease: LeaseId,
        now: ClusterTime,
        outputs: &mut dyn ApplierOutputs,
    ) {
        let result = match self.lessor_of(keyspace) {
            Some((lessor, leases)) => lessor.keep_alive(leases, lease, now),
            None => self.keep_alive_without_keyspace(),
        };
        self.answer_keep_alive(request, keyspace, lease, now, result, outputs);
    }

    fn answer_keep_alive(
        &mut self,
        request: RequestId,
        keyspace: KeyspaceId,
        lease: LeaseId,
        asked: ClusterTime,
        result: KeepAlive,
        outputs: &mut dyn ApplierOutputs,
    ) {
        let logging_since = match result {
            KeepAlive::Ending => None,
            KeepAlive::Logging => Some(asked),
            KeepAlive::Renewed { ttl_s } => {
                return self.reply(request, QueryReply::KeepAlive(Some(ttl_s)), outputs);
            }
            KeepAlive::Unknown => {
                return self.reply(request, QueryReply::KeepAlive(None), outputs);
            }
            KeepAlive::NotLeader => {
                return self.ask_leader(
                    request,
                    Query::KeepAlive(lease).in_keyspace(keyspace),
                    asked,
                    outputs,
                );
            }
        };
        let waiting = WaitingKeepAlive { request, keyspace, lease, logging_since };
        self.keep_alives.waiting.push_back(waiting);
    }

    /// Answers those that no longer have to wait.
    pub(super) fn answer_keep_alives(
        &mut self,
        now: ClusterTime,
        outputs: &mut dyn ApplierOutputs,
    ) {
        let count = self.keep_alives.unchecked.min(KEEP_ALIVES_PER_TURN);
        self.keep_alives.unchecked -= count;
        for _ in 0..count {
            let Some(keep_alive) = self.keep_alives.waiting.pop_front() else { return };
            let WaitingKeepAlive { request, keyspace, lease, logging_since } = keep_alive;
            match logging_since {
                None => self.keep_alive(request, keyspace, lease, now, outputs),
                Some(asked) => {
                    let result =
                        self.lessor_of(keyspace).map_or(KeepAlive::Unknown, |(lessor, leases)| {
                            lessor.logged(leases, lease, asked, now)
                        });
                    self.answer_keep_alive(request, keyspace, lease, asked, result, outputs);
                }
            }
        }
    }
}
