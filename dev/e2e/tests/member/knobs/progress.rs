//! `--watch-progress-notify-interval`.

use std::time::{Duration, Instant};

use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{WatchCreateRequest, WatchRequest};

use testkit::PATIENCE;

use crate::knobs::member::{put, start};

#[tokio::test]
async fn an_idle_watcher_gets_progress_notifications_at_the_interval() {
    // Below the minimum, which is 100 ms.
    let member = start(&["--watch-progress-notify-interval=20ms"]);
    let channel = member.channel().await;
    let mut kv = member.kv().await;
    let create = WatchCreateRequest {
        key: "watched".into(),
        progress_notify: true,
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::StreamExt::chain(
        tokio_stream::once(request),
        tokio_stream::pending::<WatchRequest>(),
    );
    let begun = Instant::now();
    let mut watch = WatchClient::new(channel).watch(requests).await.unwrap().into_inner();
    let created = watch.message().await.unwrap().unwrap();
    assert!(created.created);
    for round in 1..=5u32 {
        // The watcher does not watch this key: the notification says that it has missed nothing.
        let written = kv.put(put("other", "1")).await.unwrap().into_inner();
        let least = written.header.unwrap().revision;
        let notification = loop {
            let message = tokio::time::timeout(PATIENCE, watch.message()).await;
            let message = message.expect("in time").unwrap().unwrap();
            assert!(message.events.is_empty());
            // A notification sent before the write may arrive first.
            if message.header.unwrap().revision >= least {
                break message;
            }
        };
        assert_eq!(notification.watch_id, created.watch_id);
        assert_eq!(notification.header.unwrap().revision, least, "nothing was written since");
        let elapsed = begun.elapsed() + Duration::from_millis(20);
        assert!(elapsed >= round * Duration::from_millis(100), "{round} in {elapsed:?}");
    }
}
