//! A timeout for clients that stop reading a stream.
//!
//! A long list is read from one view of the data, and compaction cannot remove old versions while the view exists.
//! A client may stop reading and keep its connection open: then nothing polls the stream, so that it cannot end
//! itself.
//!
//! ```text
//! client reads ─▶ stream ─▶ view        watchdog task: was the last message sent 10 minutes ago?
//!    (stops)      not polled            └─▶ drops the stream, and the view with it
//! client reads ─▶ no stream ─▶ an error
//! ```
//!
//! A client that reads slowly keeps its view: the time starts again with each message.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use api::EtcdError;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tokio_stream::Stream;
use tonic::Status;

/// Forwards the inner stream until its client has not read for too long.
pub(crate) struct IdleTimeoutStream<T> {
    shared: Arc<Mutex<Shared<T>>>,
    unread_max: Duration,
    watchdog: Option<AbortHandle>,
    ended: bool,
}

struct Shared<T> {
    /// `None` once it has ended or was dropped by the watchdog.
    stream: Option<BoxStream<'static, Result<T, Status>>>,
    last_read: Instant,
    /// The waker of the task that polls the stream. A dropped stream no longer wakes it.
    waker: Waker,
}

impl<T> IdleTimeoutStream<T> {
    pub(crate) fn new(
        stream: impl Stream<Item = Result<T, Status>> + Send + 'static,
        unread_max: Duration,
    ) -> IdleTimeoutStream<T> {
        let waker = Waker::noop().clone();
        let shared = Shared { stream: Some(Box::pin(stream)), last_read: Instant::now(), waker };
        let shared = Arc::new(Mutex::new(shared));
        IdleTimeoutStream { shared, unread_max, watchdog: None, ended: false }
    }
}

async fn watch<T>(shared: Weak<Mutex<Shared<T>>>, unread_max: Duration) {
    while let Some(until) =
        shared.upgrade().and_then(|shared| shared.lock().drop_if_unread(unread_max))
    {
        tokio::time::sleep_until(until).await;
    }
}

impl<T> Shared<T> {
    /// Returns when to check again; `None` once the stream is gone.
    fn drop_if_unread(&mut self, unread_max: Duration) -> Option<Instant> {
        let until = self.last_read + unread_max;
        if self.stream.take_if(|_| Instant::now() >= until).is_some() {
            tracing::info!("dropped a stream whose client stopped reading it");
            self.waker.wake_by_ref();
        }
        self.stream.is_some().then_some(until)
    }
}

impl<T: 'static> Stream for IdleTimeoutStream<T> {
    type Item = Result<T, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        if this.ended {
            return Poll::Ready(None);
        }
        let mut shared = this.shared.lock();
        shared.last_read = Instant::now();
        shared.waker.clone_from(context.waker());
        let item = match &mut shared.stream {
            Some(stream) => ready!(stream.as_mut().poll_next(context)),
            None => Some(Err(EtcdError::Timeout.into())),
        };
        if !matches!(item, Some(Ok(_))) {
            (shared.stream, this.ended) = (None, true);
        } else if this.watchdog.is_none() {
            // Before the first message, the client is waiting for the server.
            let watching = watch(Arc::downgrade(&this.shared), this.unread_max);
            this.watchdog = Some(tokio::spawn(watching).abort_handle());
        }
        Poll::Ready(item)
    }
}

impl<T> Drop for IdleTimeoutStream<T> {
    fn drop(&mut self) {
        if let Some(watchdog) = &self.watchdog {
            watchdog.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::etcdserverpb::kv_client::KvClient;
    use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
    use metastore_proto::etcdserverpb::{
        CompactionRequest, PutRequest, RangeRequest, SnapshotRequest,
    };
    use tokio_stream::StreamExt;
    use tonic::Code;

    use super::*;
    use crate::test_server::TestServer;

    const UNREAD_MAX: Duration = Duration::from_millis(100);
    const PATIENCE: Duration = Duration::from_secs(10);

    async fn impatient() -> TestServer {
        TestServer::with(|config| config.limits.unread_view = UNREAD_MAX).await
    }

    async fn fill(kv: &mut KvClient<tonic::transport::Channel>) {
        for number in 0..24 {
            let value = vec![b'x'; 512 << 10];
            let put =
                PutRequest { key: vec![number].into(), value: value.into(), ..Default::default() };
            kv.put(put).await.expect("put");
        }
    }

    #[tokio::test]
    async fn an_unread_list_does_not_block_compaction() {
        let member = impatient().await;
        let mut kv = KvClient::new(member.channel().await);
        fill(&mut kv).await;
        let all =
            RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() };
        let mut list = KvClient::new(member.channel().await).range_stream(all).await;
        let list = list.as_mut().expect("begun").get_mut();
        list.message().await.expect("a message").expect("not the end");

        kv.put(PutRequest { key: vec![0].into(), ..Default::default() }).await.expect("put");
        let compact = CompactionRequest { revision: 26, physical: true };
        // Answered once the versions that the list shows have been removed.
        kv.compact(compact).await.expect("the view is gone in time");

        let error = loop {
            match list.message().await {
                Ok(Some(_)) => {}
                Ok(None) => panic!("a list that was cut looks whole"),
                Err(status) => break status,
            }
        };
        assert_eq!((error.code(), error.message()), EtcdError::Timeout.row());
    }

    #[tokio::test]
    async fn an_unread_snapshot_ends_with_an_error() {
        let member = impatient().await;
        fill(&mut KvClient::new(member.channel().await)).await;
        let mut client = MaintenanceClient::new(member.channel().await);
        let mut snapshot = client.snapshot(SnapshotRequest {}).await.expect("begun").into_inner();
        snapshot.message().await.expect("a message").expect("not the end");
        let mut parts = 0_u32;
        let error = loop {
            // This is repeated, because a busy member may still be filling the window of the client.
            if parts.is_multiple_of(32) {
                tokio::time::sleep(3 * UNREAD_MAX).await;
            }
            match snapshot.message().await {
                Ok(Some(_)) => parts += 1,
                Ok(None) => panic!("a snapshot that was cut looks whole"),
                Err(status) => break status,
            }
        };
        assert_eq!(error.code(), Code::Unavailable);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_reader_keeps_its_stream_and_a_stopped_one_loses_it() {
        let view = Arc::new(());
        let kept = Arc::downgrade(&view);
        let items = tokio_stream::iter(0..100).map(move |number| {
            let _view = &view;
            Ok::<_, Status>(number)
        });
        let mut stream = IdleTimeoutStream::new(items, UNREAD_MAX);
        let begun = Instant::now();
        let mut read = 0;
        while begun.elapsed() < 3 * UNREAD_MAX {
            assert_eq!(stream.next().await.expect("more").expect("no error"), read);
            read += 1;
            tokio::time::sleep(UNREAD_MAX / 10).await;
        }
        let taken = async {
            while kept.upgrade().is_some() {
                tokio::time::sleep(UNREAD_MAX / 10).await;
            }
        };
        tokio::time::timeout(PATIENCE, taken).await.expect("the view is gone");
        let error = stream.next().await.expect("an item").expect_err("an error");
        assert_eq!(error.code(), Code::Unavailable);
        assert!(stream.next().await.is_none(), "an error is the end");
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_waits_for_a_dropped_stream_gets_the_error() {
        let items = tokio_stream::once(Ok::<_, Status>(1)).chain(tokio_stream::pending());
        let mut stream = IdleTimeoutStream::new(items, UNREAD_MAX);
        stream.next().await.expect("an item").expect("no error");
        let next = tokio::spawn(async move { stream.next().await });
        let next = tokio::time::timeout(PATIENCE, next).await.expect("it is woken");
        next.expect("no panic").expect("an item").expect_err("an error");
    }
}
