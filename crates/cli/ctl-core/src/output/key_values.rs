//! Answers with keys and values.

use key_tools::json_line::JsonLine;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::response_op::Response;
use metastore_proto::mvccpb::{KeyValue, event::EventType};
use serde::Serialize;

use super::json::{self, Named};
use super::{Format, Output, Text, lease_id, print_line, quoted, shown_json};
use crate::failure::Failure;

impl Output {
    pub fn get(self, answer: &pb::RangeResponse) -> Result<(), Failure> {
        self.keys(answer, Output::add_get)
    }

    /// Only the values, in simple format.
    pub fn values(self, answer: &pb::RangeResponse) -> Result<(), Failure> {
        let mut text = Text::default();
        answer.kvs.iter().for_each(|kv| self.add_bytes(&mut text, &kv.value, Text::value));
        text.print()
    }

    pub fn put(self, answer: &pb::PutResponse) -> Result<(), Failure> {
        self.keys(answer, Output::add_put)
    }

    pub fn delete(self, answer: &pb::DeleteRangeResponse) -> Result<(), Failure> {
        self.keys(answer, Output::add_delete)
    }

    pub fn txn(self, answer: &pb::TxnResponse) -> Result<(), Failure> {
        self.keys(answer, Output::add_txn)
    }

    /// `add` knows the formats `simple` and `fields`.
    fn keys<M: Named>(self, answer: &M, add: fn(Output, &mut Text, &M)) -> Result<(), Failure> {
        if !matches!(self.format, Format::Simple | Format::Fields) {
            return self.message(answer);
        }
        let mut text = Text::default();
        add(self, &mut text, answer);
        text.print()
    }

    fn is_simple(self) -> bool {
        self.format == Format::Simple
    }

    fn add_get(self, text: &mut Text, answer: &pb::RangeResponse) {
        if !self.is_simple() {
            text.header(answer.header.as_ref(), self.hex);
        }
        for kv in &answer.kvs {
            self.add(text, "", kv);
        }
        if !self.is_simple() {
            text.field("More", answer.more);
            text.field("Count", answer.count);
        }
    }

    fn add_put(self, text: &mut Text, answer: &pb::PutResponse) {
        match self.is_simple() {
            true => text.line("OK"),
            false => text.header(answer.header.as_ref(), self.hex),
        }
        if let Some(previous) = &answer.prev_kv {
            self.add(text, "Prev", previous);
        }
    }

    fn add_delete(self, text: &mut Text, answer: &pb::DeleteRangeResponse) {
        if self.is_simple() {
            text.line(answer.deleted);
        } else {
            text.header(answer.header.as_ref(), self.hex);
            text.field("Deleted", answer.deleted);
        }
        for previous in &answer.prev_kvs {
            self.add(text, "Prev", previous);
        }
    }

    fn add_txn(self, text: &mut Text, answer: &pb::TxnResponse) {
        if self.is_simple() {
            text.line(if answer.succeeded { "SUCCESS" } else { "FAILURE" });
        } else {
            text.header(answer.header.as_ref(), self.hex);
            text.field("Succeeded", answer.succeeded);
        }
        for operation in &answer.responses {
            if self.is_simple() {
                text.line("");
            }
            match &operation.response {
                Some(Response::ResponseRange(answer)) => self.add_get(text, answer),
                Some(Response::ResponsePut(answer)) => self.add_put(text, answer),
                Some(Response::ResponseDeleteRange(answer)) => self.add_delete(text, answer),
                Some(Response::ResponseTxn(answer)) => self.add_txn(text, answer),
                None => {}
            }
        }
    }

    pub fn watch(self, answer: &pb::WatchResponse) -> Result<(), Failure> {
        match self.format {
            Format::Json => print_line(json::watch(answer)),
            Format::JsonLines => print_json_lines(answer),
            _ => self.keys(answer, Output::add_watch),
        }
    }

    fn add_watch(self, text: &mut Text, answer: &pb::WatchResponse) {
        if !self.is_simple() {
            text.header(answer.header.as_ref(), self.hex);
        }
        for event in &answer.events {
            let kind = event.r#type().as_str_name();
            if self.is_simple() {
                text.line(kind)
            } else {
                text.field("Type", kind)
            }
            if let Some(previous) = &event.prev_kv {
                self.add(text, "Prev", previous);
            }
            self.add(text, "", &event.kv.clone().unwrap_or_default());
        }
    }

    /// Adds a key with its value.
    fn add(self, text: &mut Text, prefix: &str, kv: &KeyValue) {
        if self.is_simple() {
            self.add_bytes(text, &kv.key, Text::key);
            self.add_bytes(text, &kv.value, Text::value);
            return;
        }
        let name = |name: &str| format!("{prefix}{name}");
        text.field(&name("Key"), quoted(&kv.key));
        text.field(&name("CreateRevision"), kv.create_revision);
        text.field(&name("ModRevision"), kv.mod_revision);
        text.field(&name("Version"), kv.version);
        text.field(&name("Value"), quoted(&kv.value));
        text.field(&name("Lease"), lease_id(kv.lease, self.hex));
    }

    fn add_bytes(self, text: &mut Text, bytes: &[u8], add: fn(&mut Text, &[u8])) {
        if self.hex {
            text.line(bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>());
        } else {
            add(text, bytes);
        }
    }
}

/// A change of a key, or a revision at which nothing has changed.
#[derive(Debug, Serialize)]
struct JsonEvent {
    r#type: &'static str,
    revision: i64,
    #[serde(flatten)]
    line: Option<JsonLine>,
}

impl JsonEvent {
    fn text(&self) -> String {
        shown_json(serde_json::to_string(self).expect("strings can always be written"))
    }
}

fn print_json_lines(answer: &pb::WatchResponse) -> Result<(), Failure> {
    let mut text = Text::default();
    for event in &answer.events {
        let kv = event.kv.clone().unwrap_or_default();
        let value = (event.r#type() == EventType::Put).then_some(&*kv.value);
        let line = Some(JsonLine::new(&kv.key, value));
        let kind = event.r#type().as_str_name();
        text.line(JsonEvent { r#type: kind, revision: kv.mod_revision, line }.text());
    }
    if answer.events.is_empty() && !answer.canceled {
        let revision = answer.header.as_ref().map_or(0, |header| header.revision);
        text.line(JsonEvent { r#type: "PROGRESS", revision, line: None }.text());
    }
    text.print()
}
