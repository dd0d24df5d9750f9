//! Queries that only the leader can answer, from clients of a follower.
//!
//! ```text
//! client ─▶ follower ── Query ─▶ leader ── Reply ─▶ follower ─▶ client
//!              └ no leader, or a new one: asked again, as long as the client waits
//! ```
//!
//! Unlike commands they may be asked twice: renewing a lease again does no harm, and the leader remembers the latest changes
//! of the membership. A [large reply](super::large_replies) is sent only once.

use std::collections::{BTreeMap, BTreeSet};

use state::{ClusterTime, LeaseId, MemberId, RequestId};

use super::large_replies::{LargeReplies, SMALL_REPLY_BYTES_MAX};
use super::{Applier, ApplierOutputs};
use crate::limits::QUERY_RETRY_MS;
use crate::messages::{ApplierOutput, PeerLane, Query, QueryReply};
use crate::peer::{PeerMessage, ToApplier};

/// Queries on their way to the leader, and those that came from other members.
#[derive(Debug, Default)]
pub(super) struct ForwardedQueries {
    /// Queries of this member's clients.
    asked: BTreeMap<RequestId, AskedQuery>,
    /// Which member waits for a reply.
    origins: BTreeMap<RequestId, MemberId>,
    large_replies: LargeReplies,
}

#[derive(Debug)]
struct AskedQuery {
    query: Query,
    /// The member that was asked last; `None` if nobody led.
    leader: Option<MemberId>,
    /// When to ask again if no other leader is known by then.
    retry: ClusterTime,
}

impl ForwardedQueries {
    /// Another member waits for the reply to this query. Returns whether it must be answered: a
    /// query about a lease is not, if it waits already or its large reply has been sent.
    pub(super) fn came_from(
        &mut self,
        origin: MemberId,
        request: RequestId,
        query: &Query,
    ) -> bool {
        if self.large_replies.is_repeated(request) {
            return false;
        }

        let is_repeated = self.origins.insert(request, origin).is_some();
        !is_repeated || matches!(query, Query::ChangeMember(_))
    }

    /// Whether another member waits for the reply.
    pub(super) fn is_foreign(&self, request: RequestId) -> bool {
        self.origins.contains_key(&request)
    }

    /// The request needs no reply any more.
    pub(super) fn forget(&mut self, request: RequestId) {
        self.asked.remove(&request);
        self.origins.remove(&request);
    }

    pub(super) fn withdraw(&mut self, requests: &BTreeSet<RequestId>) {
        self.asked.retain(|request, _| !requests.contains(request));
    }
}

impl Applier {
    /// Replies to the client or the member that has asked.
    pub(super) fn reply(
        &mut self,
        request: RequestId,
        reply: QueryReply,
        outputs: &mut dyn ApplierOutputs,
    ) {
        match self.forwarded.origins.remove(&request) {
            None => outputs.emit(ApplierOutput::QueryReply(request, reply)),
            Some(to) => {
                let message = PeerMessage::Applier(ToApplier::Reply { request, reply }).encode();
                let is_large = message.len() > SMALL_REPLY_BYTES_MAX;
                if is_large {
                    self.forwarded.large_replies.insert(request);
                }

                let lane = if is_large { PeerLane::Reply } else { PeerLane::Control };
                outputs.emit(ApplierOutput::Send { to, lane, message });
            }
        }
    }

    /// This member does not lead: the leader has to answer.
    pub(super) fn ask_leader(
        &mut self,
        request: RequestId,
        query: Query,
        now: ClusterTime,
        outputs: &mut dyn ApplierOutputs,
    ) {
        if self.forwarded.is_foreign(request) {
            // The member that has forwarded it will find the leader itself.
            return self.reply(request, QueryReply::NotLeader, outputs);
        }
        let leader = self.status.leader.filter(|leader| *leader != self.member);
        let retry = ClusterTime(now.0.saturating_add(QUERY_RETRY_MS));
        if let Some(to) = leader {
            let query = query.clone();
            let message = PeerMessage::Applier(ToApplier::Query { request, query }).encode();
            outputs.emit(ApplierOutput::Send { to, lane: PeerLane::Control, message });
        }
        self.forwarded.asked.insert(request, AskedQuery { query, leader, retry });
    }

    /// Another member has answered.
    pub(super) fn take_reply(
        &mut self,
        request: RequestId,
        reply: QueryReply,
        now: ClusterTime,
        outputs: &mut dyn ApplierOutputs,
    ) {
        if reply == QueryReply::NotLeader {
            if let Some(asked) = self.forwarded.asked.get_mut(&request) {
                asked.retry = ClusterTime(now.0.saturating_add(QUERY_RETRY_MS));
            }
            return;
        }
        // Nobody waits for a repeated reply.
        let Some(AskedQuery { query, .. }) = self.forwarded.asked.remove(&request) else { return };

        // This member may have confirmed a revocation that the leader has not applied. The caller
        // finds out who is behind.
        let (keyspace, query) = query.unwrapped();
        let has_lease = |lease: LeaseId, ttl_s: i64| {
            let own = self.state.keyspace(keyspace).and_then(|it| it.leases().get(lease));
            own.is_some_and(|it| it.ttl_s == ttl_s)
        };
        let reply = match (query, reply) {
            (Query::KeepAlive(lease), QueryReply::KeepAlive(ttl_s)) => {
                QueryReply::KeepAlive(ttl_s.filter(|ttl_s| has_lease(*lease, *ttl_s)))
            }
            (Query::TimeToLive { lease, .. }, QueryReply::TimeToLive(info)) => {
                QueryReply::TimeToLive(info.filter(|it| has_lease(*lease, it.granted_s)))
            }
            (_, reply) => reply,
        };
        outputs.emit(ApplierOutput::QueryReply(request, reply));
    }

    /// Sends the queries again that the present leader has not received, or has not answered in time.
    pub(super) fn forward_again(&mut self, now: ClusterTime, outputs: &mut dyn ApplierOutputs) {
        self.forwarded.large_replies.forget_old(now);
        if self.forwarded.asked.is_empty() {
            return;
        }
        let leader = self.status.leader;
        let is_due =
            |asked: &AskedQuery| leader.is_some() && (asked.leader != leader || asked.retry <= now);
        let due = self.forwarded.asked.extract_if(.., |_, asked| is_due(asked));
        for (request, asked) in due.collect::<Vec<_>>() {
            self.answer(now, request, asked.query, outputs);
        }
    }
}
