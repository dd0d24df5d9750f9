//! `?watch`: changes of keys as server-sent events, which browsers and `curl --no-buffer` read.
//!
//! ```text
//! event: put
//! data: {"key":"a","value":"1",…}
//! id: 7                              the last event of revision 7: a client that resumes begins after it
//! ```

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::response::IntoResponse as _;
use bytes::Bytes;
use futures_util::stream::unfold;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::mvccpb::event::EventType;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_stream::{Stream, StreamExt as _};
use tonic::Status;

use super::calls::Calls;
use super::items::item;
use super::{Answer, Problem};
use crate::http::answer::{AnswerMessages, UNBUFFERED};

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// Proxies close a connection after 30 or 60 s without a byte.
const COMMENT_INTERVAL: Duration = Duration::from_secs(15);

/// Watches from `revision` on, or after the event that a client has seen last, or from now on.
pub(super) async fn answer(
    mut calls: Calls,
    key: Bytes,
    range_end: Bytes,
    revision: i64,
    headers: &HeaderMap,
) -> Answer {
    let seen = headers.get(LAST_EVENT_ID).map(|id| {
        let id: Option<i64> = id.to_str().ok().and_then(|id| id.parse().ok());
        id.ok_or_else(|| Problem::invalid("Last-Event-ID needs the id of an event"))
    });
    let mut start_revision = match seen.transpose()? {
        Some(seen) => seen.saturating_add(1),
        None => revision,
    };
    let mut begin = ": watching\n".to_owned();
    if start_revision == 0 {
        // With an id from the start, a client that reconnects before the first event misses nothing.
        let now = calls.look_up(&key).await?.header.unwrap_or_default().revision;
        begin += &format!("id: {now}\n");
        start_revision = now + 1;
    }
    let create = pb::WatchCreateRequest {
        key,
        range_end,
        start_revision,
        // So that a client notices a connection that has broken, and resumes near the end.
        progress_notify: true,
        ..pb::WatchCreateRequest::default()
    };
    let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    // A member that is cut off would stay silent, and its client would not try another one.
    calls.needs_leader = true;
    let mut messages = calls.begin(&request).await?;
    let created: Option<pb::WatchResponse> = messages.next_as().await?;
    let created = created.ok_or_else(|| Problem::internal("the watch has no answer"))?;
    if created.canceled && created.compact_revision == 0 {
        return Err(Status::invalid_argument(created.cancel_reason).into());
    }
    // A start that was compacted is an event like one that is compacted later.
    let first = if created.canceled { text(&created) } else { begin + "\n" };
    let messages = (!created.canceled).then_some(messages);
    let stream = unfold((Some(first), messages), async |(first, messages)| {
        let (text, messages) = match first {
            Some(first) => (first, messages),
            None => next(messages?).await?,
        };
        Some((Bytes::from(text), (None, messages)))
    });
    let stream = with_comments(stream).map(Ok::<_, Infallible>);

    let headers = [
        (header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream")),
        (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
        UNBUFFERED,
    ];
    Ok((headers, Body::from_stream(stream)).into_response())
}

/// Clients ignore a comment, and proxies take it as a sign of life.
fn with_comments(texts: impl Stream<Item = Bytes>) -> impl Stream<Item = Bytes> {
    let mut interval = interval_at(Instant::now() + COMMENT_INTERVAL, COMMENT_INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    texts.timeout_repeating(interval).map(|text| text.unwrap_or(Bytes::from_static(b":\n\n")))
}

/// The text of the next response, and the messages after it unless it is the last one. `None` at the end.
async fn next(mut messages: AnswerMessages) -> Option<(String, Option<AnswerMessages>)> {
    match messages.next_as::<pb::WatchResponse>().await {
        Ok(response) => {
            let response = response?;
            Some((text(&response), (!response.canceled).then_some(messages)))
        }
        Err(status) => Some((failure(status.message()), None)),
    }
}

fn failure(detail: &str) -> String {
    event("error", &serde_json::json!({ "detail": detail }), None)
}

/// The events of a response.
fn text(response: &pb::WatchResponse) -> String {
    let revision = response.header.as_ref().map_or(0, |header| header.revision);
    if response.canceled && response.compact_revision == 0 {
        // The permission was revoked.
        return failure(&response.cancel_reason);
    }
    if response.canceled {
        let compacted = response.compact_revision;
        let data = serde_json::json!({ "compact_revision": compacted });
        // A client that resumes begins with the first revision that is left, and not in the gap again.
        return event("compacted", &data, Some(compacted - 1));
    }
    if response.events.is_empty() {
        return format!("id: {revision}\n\n");
    }
    let mut text = String::new();
    for (number, changed) in response.events.iter().enumerate() {
        let Some(kv) = &changed.kv else { continue };
        let name = if changed.r#type() == EventType::Delete { "delete" } else { "put" };
        let next = response.events.get(number + 1).and_then(|next| next.kv.as_ref());
        let is_last = next.is_none_or(|next| next.mod_revision != kv.mod_revision);
        text += &event(name, &item(kv), is_last.then_some(kv.mod_revision));
    }
    text
}

fn event(name: &str, data: &serde_json::Value, id: Option<i64>) -> String {
    let id = id.map_or_else(String::new, |id| format!("id: {id}\n"));
    format!("event: {name}\ndata: {data}\n{id}\n")
}

#[tokio::test(start_paused = true)]
async fn a_quiet_stream_has_comments_between_its_events() {
    let late = futures_util::stream::once(async {
        tokio::time::sleep(Duration::from_secs(40)).await;
        Bytes::from("late")
    });
    let texts = tokio_stream::once(Bytes::from("early")).chain(late);

    let sent: Vec<Bytes> = with_comments(texts).collect().await;
    assert_eq!(sent, ["early", ":\n\n", ":\n\n", "late"]);
}
