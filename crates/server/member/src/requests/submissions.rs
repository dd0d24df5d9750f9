//! Requests from the threads of the connections to the core thread, in batches.
//!
//! ```text
//!   client-N thread                            core thread
//!   proposal ─────┐
//!   read barrier ─┼─ one message ─────────▶ CoreInput::Requests
//!   query ────────┘
//! ```
//!
//! Each message wakes the core thread, which then writes what it has. So a thread first runs the other tasks that are ready,
//! and sends their requests together. It does not wait for requests that have not arrived. A thread that serves no
//! connections sends each request directly. Other messages to the core thread are not batched, and can overtake a request.

use std::cell::RefCell;
use std::sync::Arc;

use super::inbox::CoreSender;
use super::messages::CoreInput;
use super::replies::ReplyRoute;

/// A connection thread sends this many requests to the core thread even if more tasks are ready, so that the log starts early.
/// Smaller messages cost more wake-ups.
const REQUESTS_PER_MESSAGE: usize = 128;

/// Requests that have not been sent yet.
struct RequestBatch {
    core: Arc<CoreSender>,
    requests: Vec<CoreInput>,
}

thread_local! {
    static BATCH: RefCell<Option<RequestBatch>> = const { RefCell::new(None) };
}

/// Sends a request that has a reply channel. If the core thread is gone, that channel is closed.
pub(crate) fn submit(core: &Arc<CoreSender>, request: CoreInput) {
    // Only connection threads have a reply task.
    if !ReplyRoute::exists() {
        return send(core, request);
    }
    BATCH.with_borrow_mut(|current| {
        // Tests run several members on one thread.
        if let Some(other) = current.take_if(|batch| !Arc::ptr_eq(&batch.core, core)) {
            other.send();
        }
        let batch = current.get_or_insert_with(|| RequestBatch::begin(core));
        batch.requests.push(request);
        if let Some(full) = current.take_if(|batch| batch.requests.len() == REQUESTS_PER_MESSAGE) {
            full.send();
        }
    });
}

/// Sends the requests of this thread now. A thread calls it before it ends.
pub fn flush() {
    if let Some(batch) = BATCH.take() {
        batch.send();
    }
}

impl RequestBatch {
    fn begin(core: &Arc<CoreSender>) -> RequestBatch {
        // A new task runs after those that are ready now.
        tokio::spawn(async { flush() });
        RequestBatch { core: Arc::clone(core), requests: Vec::new() }
    }

    fn send(self) {
        send(&self.core, CoreInput::Requests(self.requests));
    }
}

fn send(core: &CoreSender, input: CoreInput) {
    // The reply channels are closed then, which tells their requests that the member has stopped.
    let _ = core.send(input);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::requests::inbox::CoreReceiver;
    use crate::requests::replies::{ReplySender, start_reply_task};

    fn member() -> (Arc<CoreSender>, CoreReceiver) {
        let (core, inbox) = crate::requests::inbox::channel();
        (Arc::new(core), inbox)
    }

    fn read(core: &Arc<CoreSender>) {
        submit(core, CoreInput::ReadBarrier { reply: ReplySender::new(Duration::ZERO).0 });
    }

    /// The number of requests in each batch that has arrived.
    fn batches(inbox: &CoreReceiver) -> Vec<usize> {
        let count = |input| match input {
            CoreInput::Requests(requests) => requests.len(),
            _ => panic!("a single request"),
        };
        inbox.try_iter().map(count).collect()
    }

    #[test]
    fn a_thread_without_connections_sends_directly() {
        let (core, inbox) = member();
        read(&core);
        assert!(matches!(inbox.try_recv(), Ok(CoreInput::ReadBarrier { .. })));
    }

    #[tokio::test]
    async fn a_batch_is_sent_when_it_is_full_or_the_ready_tasks_have_run() {
        start_reply_task();
        let (core, inbox) = member();
        (0..REQUESTS_PER_MESSAGE + 2).for_each(|_| read(&core));
        assert_eq!(batches(&inbox), [REQUESTS_PER_MESSAGE]);
        tokio::task::yield_now().await;
        assert_eq!(batches(&inbox), [2]);
    }

    #[tokio::test]
    async fn each_member_gets_its_own_requests() {
        start_reply_task();
        let [(first, first_inbox), (second, second_inbox)] = [member(), member()];
        [&first, &first, &second].into_iter().for_each(read);
        tokio::task::yield_now().await;
        assert_eq!((batches(&first_inbox), batches(&second_inbox)), (vec![2], vec![1]));
    }

    #[tokio::test]
    async fn a_request_to_a_stopped_member_does_not_wait() {
        start_reply_task();
        let (core, _) = member();
        let (reply, answer) = ReplySender::new(Duration::ZERO);
        submit(&core, CoreInput::ReadBarrier { reply });
        answer.await.expect_err("nobody replies");
    }
}
