//! The requests that wait for the applier.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use admission::ApplyReservation;
use foldhash::HashMap;
use replication::applier_timer::APPLIER_TURN_INTERVAL_MS;
use replication::messages::{ProposalError, QueryReply};
use replication::peer::TracedRequest;
use state::apply::CommandReply;
use state::{LogIndex, RequestId, Revision, Term};
use telemetry::metrics::METRICS;
use telemetry::stages::{CommandTimes, LogTimes, Stage};

use super::replies::{ProposalReply, ReplyBatcher, ReplySender, RequestError};
use super::traced_commands::TracedCommands;

/// How often the deadlines of pending requests are checked, at least. A timeout can be this late.
pub(crate) const DEADLINE_CHECK_INTERVAL: Duration =
    Duration::from_millis(APPLIER_TURN_INTERVAL_MS);

/// A command that has timed out may still be applied, so its memory stays reserved for so long.
const LATE_COMMAND_MAX: Duration = Duration::from_secs(30);

/// The reply channels of all requests at the applier. Replies are collected until [`PendingRequests::send_replies`].
#[derive(Debug, Default)]
pub(crate) struct PendingRequests {
    proposals: HashMap<RequestId, ReplySender<ProposalReply>>,
    queries: HashMap<RequestId, ReplySender<QueryReply>>,
    reserved: HashMap<RequestId, ReservedMemory>,
    confirmed: Vec<ConfirmedReads>,
    /// Traced commands whose requests other members have received.
    traced: TracedCommands,
    batcher: ReplyBatcher,
}

/// What the applier will allocate for a command, whether or not its client still waits.
#[derive(Debug)]
struct ReservedMemory {
    _memory: Arc<ApplyReservation>,
    until: Instant,
}

/// Reads that the leader has confirmed: they may go on once this entry is applied.
#[derive(Debug)]
struct ConfirmedReads {
    index: LogIndex,
    replies: Vec<ReplySender<()>>,
}

impl PendingRequests {
    /// Adds a command that waits for its result.
    pub(crate) fn add_proposal(
        &mut self,
        request: RequestId,
        mut reply: ReplySender<ProposalReply>,
    ) {
        if let Some(memory) = reply.memory.take() {
            let until = reply.due() + LATE_COMMAND_MAX;
            self.reserved.insert(request, ReservedMemory { _memory: memory, until });
        }
        self.proposals.insert(request, reply);
    }

    /// Adds a command of another member whose request is traced.
    pub(crate) fn add_traced(&mut self, traced: TracedRequest) {
        self.traced.add(traced, Instant::now());
    }

    pub(crate) fn add_query(&mut self, request: RequestId, reply: ReplySender<QueryReply>) {
        self.queries.insert(request, reply);
    }

    /// Adds reads that may go on once `index` is applied.
    pub(crate) fn add_reads(&mut self, index: LogIndex, reads: Vec<ReplySender<()>>) {
        self.confirmed.push(ConfirmedReads { index, replies: reads });
    }

    /// Replies to the reads that wait for an entry up to `applied`, which readers can see now.
    pub(crate) fn release_reads(&mut self, applied: LogIndex) {
        for reads in self.confirmed.extract_if(.., |reads| reads.index <= applied) {
            for reply in reads.replies {
                self.batcher.reply(reply, Ok(()));
            }
        }
    }

    /// Replies to the request of an applied command. No request waits here for commands of other members or of an earlier run.
    pub(crate) fn applied(
        &mut self,
        result: CommandReply,
        log: Option<LogTimes>,
        applied: Instant,
    ) {
        self.reserved.remove(&result.request);
        if let Some(reply) = self.proposals.remove(&result.request) {
            let submitted = reply.submitted();
            if let Some(log) = &log {
                let queued = log.appended.saturating_duration_since(submitted);
                METRICS.stages.observe(Stage::Queue, queued);
            }
            let times = log.map(|log| CommandTimes { submitted, log, applied });
            self.batcher.reply(reply, Ok(ProposalReply { reply: result, times }));
        } else {
            self.traced.applied(result.request, log, applied);
        }
    }

    /// Replies to a query. If a change of the membership is refused, the answer to the query is the reply to the
    /// proposal.
    pub(crate) fn answered(&mut self, request: RequestId, answer: QueryReply) {
        if let Some(reply) = self.queries.remove(&request) {
            self.batcher.reply(reply, Ok(answer));
        } else if let QueryReply::Refused(refusal) = answer
            && let Some(reply) = self.proposals.remove(&request)
        {
            let (term, revision) = (Term::default(), Revision::default());
            let result = Err(refusal);
            let refused =
                CommandReply { request, term, revision, result, over_quota: false, unread: None };
            self.batcher.reply(reply, Ok(ProposalReply { reply: refused, times: None }));
        }
    }

    /// Refuses the request of a command that did not enter the log.
    pub(crate) fn refuse(&mut self, request: RequestId, why: ProposalError) {
        self.reserved.remove(&request);
        if let Some(reply) = self.proposals.remove(&request) {
            let why = match why {
                ProposalError::NoLeader | ProposalError::Unknown => RequestError::NoLeader,
                ProposalError::NoSpace => RequestError::NoSpace,
                _ => RequestError::TooManyRequests,
            };
            self.batcher.reply(reply, Err(why));
        }
    }

    /// Removes the requests whose deadline has passed or whose client has gone, and replies `Timeout`. Returns the ids of
    /// the removed queries and proposals. Visits all pending requests.
    pub(crate) fn expire(&mut self, now: Instant) -> BTreeSet<RequestId> {
        self.traced.expire(now);
        self.reserved.retain(|_, reserved| now < reserved.until);
        self.time_out(Some(now))
    }

    /// The same for all requests: the applier will be busy with the installation of a snapshot.
    pub(crate) fn time_out_all(&mut self) -> BTreeSet<RequestId> {
        // The snapshot contains their commands, or they wait behind it.
        self.reserved.clear();
        self.time_out(None)
    }

    /// Replies `Timeout` to the expired and cancelled requests, or to all requests if `now` is `None`.
    fn time_out(&mut self, now: Option<Instant>) -> BTreeSet<RequestId> {
        fn is_over<T>(reply: &ReplySender<T>, now: Option<Instant>) -> bool {
            now.is_none_or(|now| reply.is_over(now))
        }
        let PendingRequests { proposals, queries, confirmed, batcher, .. } = self;
        let mut ended = BTreeSet::new();
        for (request, reply) in proposals.extract_if(|_, reply| is_over(reply, now)) {
            ended.insert(request);
            batcher.reply(reply, Err(RequestError::Timeout));
        }
        for (request, reply) in queries.extract_if(|_, reply| is_over(reply, now)) {
            ended.insert(request);
            batcher.reply(reply, Err(RequestError::Timeout));
        }
        for reads in confirmed {
            for reply in reads.replies.extract_if(.., |reply| is_over(reply, now)) {
                batcher.reply(reply, Err(RequestError::Timeout));
            }
        }
        ended
    }

    /// Sends the collected replies and wake-ups.
    pub(crate) fn send_replies(&mut self) {
        self.batcher.send();
    }

    /// For wake-ups that are sent together with the replies.
    pub(crate) fn batcher(&mut self) -> &mut ReplyBatcher {
        &mut self.batcher
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use state::apply_memory::ApplyCost;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(7);

    #[test]
    fn commands_and_questions_of_clients_that_have_gone_are_forgotten() {
        let mut pending = PendingRequests::default();
        let (stays, mut patient) = ReplySender::new(PATIENCE);
        let (leaves, impatient) = ReplySender::new(PATIENCE);
        pending.add_query(RequestId(1), stays);
        pending.add_query(RequestId(2), leaves);
        let (leaves, gone) = ReplySender::new(PATIENCE);
        pending.add_proposal(RequestId(3), leaves);
        drop((impatient, gone));
        assert_eq!(pending.expire(Instant::now()), BTreeSet::from([2, 3].map(RequestId)));
        assert_eq!((pending.queries.len(), pending.proposals.len()), (1, 0));
        patient.try_recv().expect_err("it still waits");
    }

    #[test]
    fn the_memory_of_a_deletion_stays_reserved_after_its_client_has_gone() {
        let memory = admission::ApplyBudget::default().take(ApplyCost::default());
        let memory = Arc::new(memory.expect("there is no limit"));
        let (mut reply, gone) = ReplySender::new(PATIENCE);
        reply.memory = Some(Arc::clone(&memory));

        let mut pending = PendingRequests::default();
        pending.add_proposal(RequestId(1), reply);
        drop(gone);

        let due = Instant::now() + PATIENCE;
        pending.expire(due);
        assert_eq!(Arc::strong_count(&memory), 2);

        pending.expire(due + LATE_COMMAND_MAX);
        assert_eq!(Arc::strong_count(&memory), 1);
    }

    #[test]
    fn what_waits_too_long_times_out() {
        let mut pending = PendingRequests::default();
        let (reply, mut proposal) = ReplySender::new(PATIENCE);
        pending.add_proposal(RequestId(1), reply);
        let (reply, mut query) = ReplySender::new(PATIENCE);
        pending.add_query(RequestId(2), reply);
        let (reply, mut read) = ReplySender::new(PATIENCE);
        pending.add_reads(LogIndex(9), vec![reply]);
        let now = Instant::now();
        assert_eq!(pending.expire(now), BTreeSet::new());
        assert_eq!(pending.expire(now + PATIENCE), BTreeSet::from([1, 2].map(RequestId)));
        assert_eq!(proposal.try_recv().expect("an answer").err(), Some(RequestError::Timeout));
        assert_eq!(query.try_recv().expect("an answer").err(), Some(RequestError::Timeout));
        assert_eq!(read.try_recv(), Ok(Err(RequestError::Timeout)));
    }

    #[test]
    fn everybody_gets_an_answer_before_the_applier_is_busy_for_long() {
        let mut pending = PendingRequests::default();
        let (reply, mut proposal) = ReplySender::new(PATIENCE);
        pending.add_proposal(RequestId(1), reply);
        let (reply, mut read) = ReplySender::new(PATIENCE);
        pending.add_reads(LogIndex(9), vec![reply]);
        assert_eq!(pending.time_out_all(), BTreeSet::from([RequestId(1)]));
        assert_eq!(proposal.try_recv().expect("an answer").err(), Some(RequestError::Timeout));
        assert_eq!(read.try_recv(), Ok(Err(RequestError::Timeout)));
    }

    #[test]
    fn a_read_waits_for_its_entry() {
        let mut pending = PendingRequests::default();
        let (reply, mut read) = ReplySender::new(PATIENCE);
        pending.add_reads(LogIndex(6), vec![reply]);
        pending.release_reads(LogIndex(5));
        read.try_recv().expect_err("entry 6 is not applied");
        pending.release_reads(LogIndex(6));
        assert_eq!(read.try_recv(), Ok(Ok(())));
    }
}
