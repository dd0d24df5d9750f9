//! Changes as they happen: a page, and the server-sent events that fill it.
//!
//! Each message has the changes of whole revisions, and the last revision as its id. The page pauses by closing the stream, and
//! resumes after that id.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use api::{AuthorizedWatch, Caller, KeyspaceApi};
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{once, unfold};
use maud::html;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::mvccpb::Event;
use metastore_proto::mvccpb::event::EventType;
use prost::Message as _;
use serde_json::json;
use tokio::time::{Instant, timeout};
use watch::{Outbox, WatchCreate, WatchRequest};

use super::command::Command;
use super::{layout, listing, table, users};
use crate::formats::escaped::{cut, escape};
use crate::formats::value;
use crate::session::guard;
use crate::{Problem, Result, Visit};

const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Proxies end a response that is silent for long: nginx after a minute.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// A message that browsers ignore. It also reveals a broken connection.
const COMMENT: &str = ":\n\n";

const OUTBOX_BYTES: usize = 64 << 10;
const OUTBOX_RESPONSES: usize = 64;

/// The changes of one response that are sent: the page keeps no more.
const ROWS_MAX: usize = 500;

pub(crate) async fn page(visit: &Visit) -> Response {
    let title = visit.t("Watch", "监听");
    let fields = html! {
        label.wide { (visit.t("Prefix", "前缀")) input.key name="prefix" value=(visit.text("prefix")); }
        label { (visit.t("Key or value contains", "键或值包含")) input.key type="search" name="part" value=(visit.text("part")); }
        label { (visit.t("From revision", "起始修订号")) input type="number" min="1" name="from" value=(visit.text("from")); }
        button { (visit.t("Apply", "应用")) }
    };
    let form = layout::filter_form(visit, "watch", fields);
    if visit.text("prefix").is_empty() && !visit.api.may_read_all(&visit.caller) {
        let own = users::own_permissions(visit, "watch").await;
        return layout::page(visit, title, html! { h1 { (title) } (form) (own) });
    }

    let source =
        visit.link("events", &["prefix", "part", "from"].map(|name| (name, visit.text(name))));
    let headings =
        visit.t(["#Revision", "Change", "Key", "Value"], ["#修订号", "变更", "键", "值"]);
    let content = html! {
        div.title {
            h1 { (title) }
            div.actions {
                span #state .badge role="status" data-live=(visit.t("live", "实时")) data-paused=(visit.t("paused", "已暂停"))
                    data-connecting=(visit.t("connecting…", "连接中…")) data-ended=(visit.t("ended", "已结束")) {}
                button #pause type="button" data-pause=(visit.t("Pause", "暂停")) data-resume=(visit.t("Resume", "继续")) {
                    (visit.t("Pause", "暂停"))
                }
            }
        }
        (form)
        p #failure .notice.bad role="alert" hidden { (visit.t("The watch has ended. Reload the page.", "监听已结束。请刷新页面。")) }
        section #changes .card.flush data-source=(source) data-key-page=(visit.link("key", &[])) {
            (table::whole(&headings, html! {}))
            (layout::empty(visit.t("No changes yet. They appear here as soon as a key is written or deleted.", "尚无变更。写入或删除键后，会立即显示在这里。")))
        }
        (Command::new("watch --prefix").at(visit.text("from").parse().unwrap_or(0)).operand(visit.bytes("prefix")).show(visit))
        script type="module" src=(visit.url("assets/watch.js", [])) {}
    };
    layout::page(visit, title, content)
}

pub(crate) async fn events(visit: &Visit) -> Result<Response> {
    let stopping = visit.console.stopping.clone();
    let body = match open(visit).await {
        Ok((stream, revision)) => {
            let messages = unfold(Some(stream), async |stream| {
                let mut stream = stream?;
                let (text, goes_on) = stream.next().await;
                Some((text, goes_on.then_some(stream)))
            });
            let messages = once(async move { message(&[], revision) }).chain(messages);
            Body::from_stream(
                messages.take_until(stopping.cancelled_owned()).map(Ok::<_, Infallible>),
            )
        }
        // After an end without a message, the browser connects again.
        Err(problem) if problem.status().is_server_error() => Body::empty(),
        Err(problem) => failure(&problem.text(visit.is_chinese)).into(),
    };
    // The second keeps nginx from collecting the messages.
    let headers = [("content-type", "text/event-stream"), ("x-accel-buffering", "no")];
    Ok((headers, body).into_response())
}

/// The stream, and the revision after which it begins.
async fn open(visit: &Visit) -> Result<(Changes, i64)> {
    let prefix = visit.bytes("prefix");
    visit.check_quorum()?;
    // This checks the permission.
    listing::count(visit, &prefix, false).await?;
    let seen = guard::text(&visit.headers, "last-event-id").and_then(|id| id.parse().ok());
    let before_start = visit.number::<i64>("from")?.map(|from| from.max(1) - 1);
    let after: i64 = seen.or(before_start).unwrap_or(visit.api.header().revision);
    let pb::RangeRequest { key, range_end, .. } = listing::with_prefix(&prefix);
    let create = WatchCreate {
        key,
        range_end,
        start_revision: after.saturating_add(1),
        progress_notify: true,
        ..Default::default()
    };
    let mut changes = Changes {
        api: Arc::clone(&visit.api),
        watch: AuthorizedWatch::open(Arc::clone(&visit.api), visit.caller.clone())?,
        outbox: Outbox::new(OUTBOX_BYTES, OUTBOX_RESPONSES),
        part: visit.bytes("part"),
        caller: visit.caller.clone(),
        is_chinese: visit.is_chinese,
        _memory: visit.caller.memory().reserve(OUTBOX_BYTES as u64)?,
    };
    changes.watch.request(WatchRequest::Create(create), &mut changes.outbox)?;
    Ok((changes, after))
}

struct Changes {
    api: Arc<KeyspaceApi>,
    watch: AuthorizedWatch,
    outbox: Outbox,
    /// The filter.
    part: Bytes,
    caller: Caller,
    is_chinese: bool,
    _memory: api::limits::memory_budget::MemoryReservation,
}

impl Changes {
    /// The next messages, and whether more may follow.
    async fn next(&mut self) -> (String, bool) {
        let begun = Instant::now();
        while self.outbox.is_empty() {
            tokio::task::yield_now().await;
            let step = poll_fn(|context| self.watch.poll_step(context, &mut self.outbox));
            match timeout(LEADER_CHECK_INTERVAL, step).await {
                Ok(Err(api::EtcdError::Stopped)) => return (String::new(), false),
                Ok(Err(error)) => return (failure(error.text()), false),
                // A member that is cut off would look like a quiet cluster. The page connects again.
                Err(_) if !self.api.has_leader() => return (String::new(), false),
                Ok(Ok(())) | Err(_) => {}
            }
            // A stream outlives its token, but that of a page must end with the logout.
            if let Err(error) = self.api.check_identity(&self.caller).await {
                return (failure(&Problem::from(error).text(self.is_chinese)), false);
            }
            if self.outbox.is_empty() && begun.elapsed() >= SILENCE_MAX {
                return (COMMENT.to_owned(), true);
            }
        }
        let responses = match self.watch.take_messages(&mut self.outbox).await {
            Ok(responses) => responses,
            Err(error) => return (failure(error.text()), false),
        };
        let mut text = String::new();
        for response in responses {
            let response = pb::WatchResponse::decode(response).expect("the stream has encoded it");
            if response.canceled {
                let why = if response.compact_revision > 0 {
                    Problem::from(api::EtcdError::Compacted).text(self.is_chinese)
                } else {
                    response.cancel_reason
                };
                return (text + &failure(&why), false);
            }
            let Some(last) = response.events.last().and_then(|event| event.kv.as_ref()) else {
                text.push_str(COMMENT);
                continue;
            };
            let newest_first = response.events.iter().rev().filter_map(|event| self.row(event));
            text += &message(&newest_first.take(ROWS_MAX).collect::<Vec<_>>(), last.mod_revision);
        }
        (text, true)
    }

    fn row(&self, event: &Event) -> Option<serde_json::Value> {
        let kv = event.kv.as_ref()?;
        let contains = |text: &Bytes| listing::find(text, &self.part).is_some();
        (self.part.is_empty() || contains(&kv.key) || contains(&kv.value)).then(|| {
            json!({
                "revision": kv.mod_revision,
                "isDelete": event.r#type() == EventType::Delete,
                "key": escape(cut(&kv.key)),
                "value": value::preview(&kv.value),
            })
        })
    }
}

fn message(rows: &[serde_json::Value], revision: i64) -> String {
    format!("id: {revision}\ndata: {}\n\n", json!(rows))
}

fn failure(why: &str) -> String {
    format!("event: failure\ndata: {}\n\n", json!(why))
}
