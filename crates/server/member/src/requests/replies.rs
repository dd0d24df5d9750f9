//! Replies and wake-ups from the core thread and the applier to the threads of the connections, in batches.
//!
//! ```text
//!   core thread                                 client-N thread
//!   reply ──────┐
//!   reply ──────┼─ ReplyBatcher ─ one message ─▶ reply task ─▶ oneshot ─▶ request
//!   watch event ┘                                           └─▶ Waker ─▶ watch stream
//! ```
//!
//! Waking a task of another thread costs a system call. One turn of the core answers hundreds of requests and
//! has events for as many watch streams, all on a few threads: each thread gets few messages, and its reply task
//! wakes the tasks locally. A thread without a reply task (in tests) gets each reply directly.

use std::cell::OnceCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Waker;
use std::time::{Duration, Instant};

use admission::ApplyReservation;
use replication::messages::QueryReply;
use state::apply::CommandReply;
use telemetry::stages::CommandTimes;
use tokio::sync::{mpsc, oneshot};

/// A message with this many replies is sent before the turn ends, so that the connection thread starts early.
const REPLIES_PER_MESSAGE: usize = 64;

/// Why a request got no result. After a timeout and after `Stopped`, a write may still be applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// It took longer than the request timeout.
    #[error("request timed out")]
    Timeout,
    /// The same, soon after this member has become the leader.
    #[error("request timed out, possibly due to previous leader failure")]
    TimeoutLeaderFailed,
    /// The same, without a connection to the leader or to a quorum.
    #[error("request timed out, possibly due to connection lost")]
    TimeoutConnectionLost,
    /// The same, and this member knew no leader all the time.
    #[error("request timed out without a leader")]
    TimeoutWithoutLeader,
    /// The member is stopping.
    #[error("server stopped")]
    Stopped,
    /// There is no leader; nothing was written.
    #[error("no leader")]
    NoLeader,
    /// Too much is waiting already; nothing was written.
    #[error("too many requests")]
    TooManyRequests,
    /// The disks or the memory of the members are full; nothing was written.
    #[error("database space exceeded")]
    NoSpace,
}

/// The reply to a proposal.
#[derive(Debug)]
pub struct ProposalReply {
    pub reply: CommandReply,
    /// `None` if the command was not applied.
    pub times: Option<CommandTimes>,
}

/// The sending half of a reply channel, with the deadline of the request.
#[derive(Debug)]
pub struct ReplySender<T> {
    request: oneshot::Sender<Result<T, RequestError>>,
    submitted: Instant,
    due: Instant,
    route: Option<ReplyRoute>,
    /// See [`Proposer::memory`](crate::handle::Proposer::memory).
    pub(crate) memory: Option<Arc<ApplyReservation>>,
}

impl<T> ReplySender<T> {
    /// Creates a reply channel for a request of the current thread. The core thread and the applier check all deadlines, because a
    /// timer for each request would cost more than its reply.
    pub fn new(timeout: Duration) -> (ReplySender<T>, oneshot::Receiver<Result<T, RequestError>>) {
        let (request, answer) = oneshot::channel();
        let (submitted, route) = (Instant::now(), ReplyRoute::of_current_thread());
        (ReplySender { request, submitted, due: submitted + timeout, route, memory: None }, answer)
    }

    /// When the channel was created.
    pub fn submitted(&self) -> Instant {
        self.submitted
    }

    pub(crate) fn due(&self) -> Instant {
        self.due
    }

    /// Whether the deadline has passed or the client has gone.
    pub fn is_over(&self, now: Instant) -> bool {
        self.due <= now || self.request.is_closed()
    }
}

/// The reply task of a thread.
#[derive(Clone, Debug)]
pub struct ReplyRoute {
    thread: usize,
    task: mpsc::UnboundedSender<ReplyBatch>,
}

/// One message to a reply task.
#[derive(Debug, Default)]
struct ReplyBatch {
    replies: Vec<AnyReply>,
    /// Watch streams whose queues are no longer empty.
    watch_streams: Vec<Waker>,
}

thread_local! {
    static ROUTE: OnceCell<ReplyRoute> = const { OnceCell::new() };
}

/// Starts the reply task of the current thread. Called once, within the runtime of the thread.
pub fn start_reply_task() {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    let (task, mut batches) = mpsc::unbounded_channel::<ReplyBatch>();
    let thread = THREADS.fetch_add(1, Ordering::Relaxed);
    ROUTE
        .with(|route| route.set(ReplyRoute { thread, task }))
        .expect("a thread has one reply task");
    tokio::spawn(telemetry::supervised::vital("replies", async move {
        while let Some(ReplyBatch { replies, watch_streams }) = batches.recv().await {
            replies.into_iter().for_each(AnyReply::send);
            watch_streams.into_iter().for_each(Waker::wake);
        }
    }));
}

/// A reply and the request that it belongs to.
#[derive(Debug)]
pub struct PendingReply<T> {
    request: oneshot::Sender<Result<T, RequestError>>,
    result: Result<T, RequestError>,
}

impl<T> PendingReply<T> {
    fn send(self) {
        // The client may have gone.
        let _ = self.request.send(self.result);
    }
}

/// Defines [`AnyReply`], which carries a reply of any kind to its thread without an allocation.
macro_rules! any_reply {
    ($($kind:ident($reply:ty)),*) => {
        #[derive(Debug)]
        pub enum AnyReply {
            $($kind(PendingReply<$reply>)),*
        }

        impl AnyReply {
            fn send(self) {
                match self {
                    $(AnyReply::$kind(reply) => reply.send()),*
                }
            }
        }

        $(impl From<PendingReply<$reply>> for AnyReply {
            fn from(reply: PendingReply<$reply>) -> AnyReply {
                AnyReply::$kind(reply)
            }
        })*
    };
}

any_reply!(Command(ProposalReply), Read(()), Query(QueryReply));

/// Replies and wake-ups that have not been sent yet, by thread.
#[derive(Debug, Default)]
pub struct ReplyBatcher(Vec<ThreadBatch>);

#[derive(Debug)]
struct ThreadBatch {
    route: ReplyRoute,
    batch: ReplyBatch,
}

impl ReplyBatcher {
    /// Replies to a request, now or with the next [`ReplyBatcher::send`].
    pub fn reply<T>(&mut self, sender: ReplySender<T>, result: Result<T, RequestError>)
    where
        PendingReply<T>: Into<AnyReply>,
    {
        let reply = PendingReply { request: sender.request, result };
        let Some(route) = sender.route else { return reply.send() };
        let ThreadBatch { route, batch } = self.batch(&route);
        batch.replies.push(reply.into());
        if batch.replies.len() == REPLIES_PER_MESSAGE {
            // The connection thread handles these replies while this thread collects more.
            route.send(std::mem::take(batch));
        }
    }

    /// Wakes the task of a watch stream, now or with the next [`ReplyBatcher::send`].
    pub fn wake(&mut self, route: Option<&ReplyRoute>, watch_stream: Waker) {
        match route {
            Some(route) => self.batch(route).batch.watch_streams.push(watch_stream),
            None => watch_stream.wake(),
        }
    }

    /// Sends what has not been sent.
    pub fn send(&mut self) {
        for ThreadBatch { route, batch } in self.0.drain(..) {
            if !batch.replies.is_empty() || !batch.watch_streams.is_empty() {
                route.send(batch);
            }
        }
    }

    fn batch(&mut self, route: &ReplyRoute) -> &mut ThreadBatch {
        // There are about as many threads as processors.
        let index = self.0.iter().position(|batch| batch.route.thread == route.thread);
        let index = index.unwrap_or_else(|| {
            self.0.push(ThreadBatch { route: route.clone(), batch: ReplyBatch::default() });
            self.0.len() - 1
        });
        &mut self.0[index]
    }
}

impl ReplyRoute {
    /// The reply task of the current thread, if it has one.
    pub fn of_current_thread() -> Option<ReplyRoute> {
        ROUTE.with(|route| route.get().cloned())
    }

    /// Whether the current thread has a reply task.
    pub fn exists() -> bool {
        ROUTE.with(|route| route.get().is_some())
    }

    fn send(&self, batch: ReplyBatch) {
        // A thread that has ended has no requests left.
        let _ = self.task.send(batch);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: Duration = Duration::from_secs(60);

    #[test]
    fn a_thread_without_a_reply_task_gets_its_reply_directly() {
        let (reply, mut answer) = ReplySender::<()>::new(SOON);
        let mut batcher = ReplyBatcher::default();
        batcher.reply(reply, Ok(()));
        assert_eq!(answer.try_recv(), Ok(Ok(())));
    }

    #[tokio::test]
    async fn answers_of_a_turn_travel_together() {
        start_reply_task();
        let mut batcher = ReplyBatcher::default();
        let (first, mut answer) = ReplySender::<()>::new(SOON);
        let (second, other_answer) = ReplySender::<()>::new(SOON);
        batcher.reply(first, Ok(()));
        batcher.reply(second, Err(RequestError::NoLeader));
        tokio::task::yield_now().await;
        answer.try_recv().expect_err("nothing has been sent");
        batcher.send();
        assert_eq!(other_answer.await, Ok(Err(RequestError::NoLeader)));
        assert_eq!(answer.try_recv(), Ok(Ok(())));
    }

    #[tokio::test]
    async fn a_long_turn_sends_before_its_end() {
        start_reply_task();
        let mut batcher = ReplyBatcher::default();
        let (first, answer) = ReplySender::<()>::new(SOON);
        batcher.reply(first, Ok(()));
        for _ in 1..REPLIES_PER_MESSAGE {
            let (reply, _given_up) = ReplySender::<()>::new(SOON);
            batcher.reply(reply, Ok(()));
        }
        assert_eq!(answer.await, Ok(Ok(())));
    }

    #[test]
    fn a_request_is_over_when_it_is_late_or_given_up() {
        let (reply, answer) = ReplySender::<()>::new(SOON);
        let now = Instant::now();
        assert!(!reply.is_over(now) && reply.is_over(now + SOON));
        drop(answer);
        assert!(reply.is_over(now));
    }
}
