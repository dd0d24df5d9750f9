//! Puts commands into the log, and waits until this member has applied them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use admission::ApplyReservation;
use bytes::Bytes;
use prost::Message;
use state::command::{Alarm, Command, Operation, Principal};
use state::outcome::{AlarmType, CommandResult};
use state::unread::UnreadValues;
use state::{KeyspaceId, MemberId};
use telemetry::metrics::{Counted, METRICS};
use telemetry::stages::CommandTimes;
use telemetry::traces::SpanId;
use tokio::sync::oneshot;

use super::{Header, MemberHandle, MemberInfo, wait};
use crate::requests::messages::CoreInput;
use crate::requests::replies::{ProposalReply, ReplySender, RequestError};
use crate::requests::submissions::submit;
use crate::requests::timeout::Wait;

/// A command that this member has applied.
#[derive(Debug)]
pub struct AppliedCommand<R = CommandResult> {
    /// With the revision of the store right after the command.
    pub header: Header,
    /// Its outcome, or why it was refused.
    pub result: R,
    /// The values that must be read into `result` before a client gets it.
    pub unread: Option<Box<UnreadValues>>,
    pub times: Option<CommandTimes>,
}

impl<T, E> AppliedCommand<Result<T, E>> {
    /// # Errors
    /// The command was refused.
    pub fn accepted(self) -> Result<AppliedCommand<T>, E> {
        let AppliedCommand { header, result, unread, times } = self;
        Ok(AppliedCommand { header, result: result?, unread, times })
    }
}

/// Who proposes a command.
pub struct Proposer {
    pub principal: Principal,
    /// See [`Command::client_info`].
    pub client_info: Bytes,
    /// The span of the request, if it is traced.
    pub span: Option<SpanId>,
    /// How long it waits for the outcome.
    pub timeout: Duration,
    /// What the applier will allocate for the command. It stays reserved if the client leaves.
    pub memory: Option<Arc<ApplyReservation>>,
}

impl MemberHandle {
    /// Raises this member's NOSPACE alarm, which concerns all keyspaces, and waits until it is active.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn raise_nospace(&self) -> Result<(), RequestError> {
        let alarm = AlarmType::NO_SPACE.number();
        let alarm = Alarm { action: 1, member: self.member.0, alarm, is_member_full: false };
        // Only for this command: it would read the wrong keyspace.
        let default = MemberInfo { keyspace: KeyspaceId::DEFAULT, ..MemberInfo::clone(self) };
        MemberHandle(Arc::new(default)).propose(Operation::Alarm(alarm)).await.map(|_| ())
    }

    /// Puts a command of this member into the log and waits until it has applied it.
    ///
    /// Dropping the future does not withdraw the command.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn propose(&self, operation: Operation) -> Result<AppliedCommand, RequestError> {
        let (principal, timeout) = (Principal::Member, self.config().raft.request_timeout());
        let proposer =
            Proposer { principal, client_info: Bytes::new(), span: None, timeout, memory: None };
        self.propose_for(proposer, operation).await
    }

    /// The same on behalf of a client. The command in the log contains its user and its client.
    ///
    /// The command is sent at once, so that the future does not contain it.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub fn propose_for(
        &self,
        proposer: Proposer,
        operation: Operation,
    ) -> impl Future<Output = Result<AppliedCommand, RequestError>> {
        let Proposer { principal, client_info, span, timeout, memory } = proposer;
        let (request, operation) = (self.next_request_id(), operation.in_keyspace(self.keyspace));
        let command = Command { client_info, ..Command::of(principal, request, operation) };
        let (mut reply, receiver) = ReplySender::new(timeout);
        reply.memory = memory;
        let begun = reply.submitted();
        let command = command.encode_to_vec();
        let memory = self.admission.commands.take(command.len() as u64);
        let sent = memory.ok_or(RequestError::TooManyRequests).map(|memory| {
            let command = admission::with_reservation(command.into(), memory);
            submit(&self.core, CoreInput::Propose { request, command, reply, span });
        });
        async move {
            sent?;
            self.wait_for_outcome(receiver, begun).await
        }
    }

    /// The proposals of this member that wait. The metric counts those of the whole process.
    pub fn pending_proposals(&self) -> usize {
        Arc::strong_count(&self.status.proposals) - 1
    }

    async fn wait_for_outcome(
        &self,
        receiver: oneshot::Receiver<Result<ProposalReply, RequestError>>,
        begun: Instant,
    ) -> Result<AppliedCommand, RequestError> {
        let _pending =
            (Counted::new(&METRICS.raft.proposals_pending), Arc::clone(&self.status.proposals));
        let ProposalReply { reply, times } = wait(receiver).await.map_err(|error| {
            METRICS.raft.proposals_failed.inc();
            match error {
                RequestError::Timeout => self.timeout_cause(begun),
                error => error,
            }
        })?;
        Ok(AppliedCommand {
            header: self.header_at(reply.revision, reply.term.0),
            result: reply.result,
            unread: reply.unread,
            times,
        })
    }
}

impl MemberInfo {
    /// Why a command that was proposed at `begun` has timed out.
    pub fn timeout_cause(&self, begun: Instant) -> RequestError {
        let is_connected = |member: MemberId| {
            let since = self.peers.connected_since(member);
            member == self.member || since.is_some_and(|since| since <= begun)
        };
        let leader = Some(MemberId(self.status.leader.load(Ordering::Acquire)));
        let leader = leader.filter(|leader| leader.0 != 0);
        let is_connected = if leader == Some(self.member) {
            let members = &self.inspect_cluster(|cluster| Arc::clone(&cluster.tables)).members;
            let voters = || members.iter().filter(|member| !member.is_learner);
            voters().filter(|voter| is_connected(voter.member_id())).count() > voters().count() / 2
        } else {
            leader.is_some_and(is_connected)
        };
        Wait {
            begun,
            election: self.config().raft.election,
            leader_changes: self.status.leader_changes(),
            has_leader: leader.is_some(),
            is_connected,
        }
        .timeout_cause()
    }
}
