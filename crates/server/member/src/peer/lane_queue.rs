//! The messages for one connection to another member, as the body of its request.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http_body::{Body, Frame};
use prometheus::IntCounter;
use replication::peer::PeerMessage;
use tokio::sync::mpsc;

use super::compression::Compressor;
use super::frames;

/// Bytes of messages that wait on one connection to another member. Beyond, Raft's messages are
/// dropped, and it sends them again. Forwarded commands may fill the whole share.
const PEER_QUEUE_BYTES_MAX: usize = 64 << 20;

/// Messages to another member are sent together up to this size.
const PEER_BODY_BYTES: usize = 256 << 10;

/// The sending side. Dropping it ends the body.
#[derive(Debug)]
pub(super) struct LaneQueue {
    /// Only its size counts, which follows the memory limit.
    share: admission::Budget,
    messages: mpsc::UnboundedSender<Bytes>,
    queued_bytes: Arc<AtomicUsize>,
}

/// Dropping it drops the messages that are still queued.
pub(super) struct LaneBody {
    messages: mpsc::UnboundedReceiver<Bytes>,
    queued_bytes: Arc<AtomicUsize>,
    sent_bytes: IntCounter,
    is_compressed: Arc<AtomicBool>,
    /// Created when it is first needed.
    compressor: Option<Compressor>,
}

/// `is_compressed` may change at any time. `share_bytes` limits the queue of a small member.
pub(super) fn new(
    sent_bytes: IntCounter,
    is_compressed: Arc<AtomicBool>,
    share: admission::Budget,
) -> (LaneQueue, LaneBody) {
    let ((sender, messages), queued_bytes) = (mpsc::unbounded_channel(), Arc::default());
    let queue = LaneQueue { share, messages: sender, queued_bytes: Arc::clone(&queued_bytes) };
    (queue, LaneBody { messages, queued_bytes, sent_bytes, is_compressed, compressor: None })
}

impl LaneQueue {
    /// Queues a message; `false` if too much is waiting, or the connection has ended.
    pub(super) fn push(&self, message: Bytes) -> bool {
        let share_bytes = usize::try_from(self.share.max()).unwrap_or(usize::MAX);
        let bytes_max = match PeerMessage::has_commands(&message) {
            true => share_bytes,
            false => share_bytes.min(PEER_QUEUE_BYTES_MAX),
        };
        if self.queued_bytes.load(Ordering::Relaxed) > bytes_max {
            return false;
        }

        // Counted before it is queued: the body subtracts what it takes, maybe at once.
        self.queued_bytes.fetch_add(message.len(), Ordering::Relaxed);
        self.messages.send(message).is_ok()
    }
}

impl Body for LaneBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Some(first) = ready!(self.messages.poll_recv(context)) else {
            return Poll::Ready(None);
        };
        let (mut others, mut taken) = (Vec::new(), first.len());
        let mut chunk_bytes = frames::LENGTH_BYTES + first.len();
        while chunk_bytes < PEER_BODY_BYTES
            && let Ok(message) = self.messages.try_recv()
        {
            taken += message.len();
            chunk_bytes += frames::LENGTH_BYTES + message.len();
            others.push(message);
        }
        // A buffer that grows would copy its messages again.
        let mut chunk = BytesMut::with_capacity(chunk_bytes);
        for message in std::iter::once(first).chain(others) {
            frames::put(&message, &mut chunk);
        }
        self.queued_bytes.fetch_sub(taken, Ordering::Relaxed);
        if self.is_compressed.load(Ordering::Relaxed) {
            chunk = frames::compress(&chunk, self.compressor.get_or_insert_with(Compressor::new));
            taken = chunk.len();
        }
        self.sent_bytes.inc_by(taken as u64);
        Poll::Ready(Some(Ok(Frame::data(chunk.freeze()))))
    }
}

#[tokio::test]
async fn messages_wait_for_their_connection_within_a_limit() {
    use http_body_util::BodyExt as _;

    let sent_bytes = IntCounter::new("sent", "Bytes.").expect("a valid name");
    let (queue, mut body) = new(sent_bytes.clone(), Arc::default(), admission::Budget::new(1000));
    assert!(queue.push("a".into()) && queue.push(vec![0; 1000].into()));
    assert!(!queue.push("dropped".into()));
    assert_eq!(sent_bytes.get(), 0);
    let chunk = body.frame().await.expect("a frame").expect("no error").into_data().expect("data");
    assert!(chunk.starts_with(b"\0\0\0\x01a"));
    assert!(queue.push("b".into()));
    drop(queue);
    assert_eq!(body.collect().await.expect("no error").to_bytes(), b"\0\0\0\x01b"[..]);
}

#[tokio::test]
async fn a_chunk_of_several_messages_allocates_only_its_size() {
    use http_body_util::BodyExt as _;

    let sent_bytes = IntCounter::new("sent", "Bytes.").expect("a valid name");
    let (queue, mut body) = new(sent_bytes, Arc::default(), admission::Budget::new(u64::MAX));
    assert!((0..3).all(|_| queue.push(vec![0; 12_000].into())));
    let chunk = body.frame().await.expect("a frame").expect("no error").into_data().expect("data");
    let chunk = chunk.try_into_mut().expect("nobody else has it");
    assert_eq!(chunk.capacity(), chunk.len(), "the buffer has grown");
}

#[test]
fn only_forwarded_commands_may_fill_a_large_share() {
    use replication::peer::{ForwardedCommands, ToConsensus};
    use state::{MemberId, Term};

    let sent_bytes = IntCounter::new("sent", "Bytes.").expect("a valid name");
    let (queue, _body) = new(sent_bytes, Arc::default(), admission::Budget::new(512 << 20));
    assert!(queue.push(vec![0; PEER_QUEUE_BYTES_MAX + 1].into()));

    let batch = ForwardedCommands { origin: MemberId(1), term: Term(1), commands: Vec::new() };
    assert!(!queue.push(PeerMessage::Consensus(ToConsensus::Raft(Bytes::new())).encode()));
    assert!(queue.push(PeerMessage::Consensus(ToConsensus::Commands(batch)).encode()));
}
