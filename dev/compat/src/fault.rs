//! Faults that are injected into the answers of the subject, to test that the comparison finds them.

use metastore_proto::etcdserverpb as pb;
use prost_reflect::{DynamicMessage, ReflectMessage as _, Value};

use crate::answer::Answer;

/// A wrong answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fault {
    /// A value has an additional byte.
    WrongValue,
    /// A count is one too high.
    WrongCount,
    /// The revision in the header is one too low.
    WrongRevision,
    /// `more` is inverted.
    WrongMore,
    /// A key is missing from a list.
    LostKey,
    /// Two keys of a list are swapped.
    SwappedKeys,
    /// `prev_kv` is missing.
    LostPrevKv,
    /// `succeeded` of a transaction is inverted.
    WrongBranch,
    /// The lease of a key is missing.
    LostLease,
    /// An error with another message.
    WrongText,
    /// An error with another code.
    WrongCode,
    /// A success instead of an error.
    NoFailure,
    WrongTtl,
    /// A hash with one wrong bit.
    WrongHash,
    /// A watch response is missing.
    LostEvents,
    /// A watch response is sent twice.
    DuplicatedEvents,
    /// Two events of one response are swapped.
    SwappedEvents,
    /// `prev_kv` of an event is missing.
    EventWithoutPrevKv,
    /// An event of the other type.
    WrongEventType,
    /// The revision in the header is lower than those of the events.
    WrongWatchRevision,
    /// The events of one revision are in two responses.
    SplitRevision,
    /// `cancel_reason` is missing.
    LostReason,
    /// `compact_revision` is one too low.
    WrongCompactRevision,
    /// A progress notification for a revision that does not exist yet.
    WrongProgressRevision,
    /// A field that etcd does not have.
    UnknownField,
    /// A stream ends with another code when the server stops.
    WrongStreamEnd,
}

impl Fault {
    /// The faults that random requests can find.
    pub const ALL: [Fault; 25] = [
        Fault::WrongValue,
        Fault::WrongCount,
        Fault::WrongRevision,
        Fault::WrongMore,
        Fault::LostKey,
        Fault::SwappedKeys,
        Fault::LostPrevKv,
        Fault::WrongBranch,
        Fault::LostLease,
        Fault::WrongText,
        Fault::WrongCode,
        Fault::NoFailure,
        Fault::WrongTtl,
        Fault::WrongHash,
        Fault::LostEvents,
        Fault::DuplicatedEvents,
        Fault::SwappedEvents,
        Fault::EventWithoutPrevKv,
        Fault::WrongEventType,
        Fault::WrongWatchRevision,
        Fault::SplitRevision,
        Fault::LostReason,
        Fault::WrongCompactRevision,
        Fault::WrongProgressRevision,
        Fault::UnknownField,
    ];

    /// Changes the answer if the fault applies to it, and returns whether it does.
    pub fn inject(self, answer: &mut Answer) -> bool {
        match self {
            Fault::WrongText if !answer.text.is_empty() => answer.text.push('.'),
            Fault::WrongCode if answer.code.is_some_and(|code| code != 0) => answer.code = Some(13),
            Fault::NoFailure if answer.code.is_some_and(|code| code != 0) => answer.code = Some(0),
            _ => {
                let Some(message) = answer.messages.last_mut() else { return false };
                return self.inject_into_message(message);
            }
        }
        true
    }

    fn inject_into_message(self, message: &mut DynamicMessage) -> bool {
        match self {
            Fault::WrongValue => change(message, "KeyValue", "value", |value| {
                let Value::Bytes(bytes) = value else { return false };
                *bytes = [&bytes[..], b"!"].concat().into();
                true
            }),
            Fault::WrongCount => change(message, "RangeResponse", "count", add_one),
            Fault::WrongRevision => change(message, "ResponseHeader", "revision", |value| {
                let Value::I64(revision) = value else { return false };
                *revision -= 1;
                true
            }),
            Fault::WrongMore => change(message, "RangeResponse", "more", invert),
            Fault::LostKey => change(message, "RangeResponse", "kvs", |value| {
                value.as_list_mut().is_some_and(|list| list.pop().is_some())
            }),
            Fault::SwappedKeys => change(message, "RangeResponse", "kvs", |value| {
                let Some(list) = value.as_list_mut() else { return false };
                if list.len() > 1 {
                    list.swap(0, 1);
                }
                list.len() > 1
            }),
            Fault::LostPrevKv => clear(message, "PutResponse", "prev_kv"),
            Fault::WrongBranch => change(message, "TxnResponse", "succeeded", invert),
            Fault::LostLease => clear(message, "KeyValue", "lease"),
            Fault::WrongTtl => change(message, "LeaseGrantResponse", "TTL", add_one),
            Fault::WrongHash => change(message, "HashKVResponse", "hash", |value| {
                let Value::U32(hash) = value else { return false };
                *hash ^= 1;
                true
            }),
            Fault::UnknownField => {
                let with_field =
                    [&prost::Message::encode_to_vec(message)[..], &[0xf8, 0x07, 1]].concat();
                let descriptor = message.descriptor();
                *message =
                    crate::schema::decode(descriptor, &with_field).expect("a field appended");
                true
            }
            _ => false,
        }
    }

    /// The responses that replace a watch response: itself, or the result of the fault.
    pub fn inject_into_watch(
        &mut self,
        response: pb::WatchResponse,
        has_injected: &mut bool,
    ) -> Vec<pb::WatchResponse> {
        if *has_injected {
            return vec![response];
        }
        let is_control = response.created || response.canceled;
        let mut changed = response.clone();
        let events = &mut changed.events;
        let result = match self {
            Fault::LostEvents if !events.is_empty() => Some(Vec::new()),
            Fault::DuplicatedEvents if !events.is_empty() => Some(vec![changed.clone(), changed]),
            Fault::SwappedEvents if events.len() > 1 => {
                events.swap(0, 1);
                Some(vec![changed])
            }
            Fault::SplitRevision if events.len() > 1 => {
                let rest = pb::WatchResponse { events: events.split_off(1), ..response.clone() };
                Some(vec![changed, rest])
            }
            Fault::EventWithoutPrevKv => {
                events.iter_mut().find_map(|event| event.prev_kv.take()).map(|_| vec![changed])
            }
            Fault::WrongEventType if !events.is_empty() => {
                events[0].r#type ^= 1;
                Some(vec![changed])
            }
            Fault::WrongWatchRevision => {
                let last = events.last().and_then(|event| event.kv.as_ref());
                let before = last.map(|kv| kv.mod_revision - 1);
                before.zip(changed.header.as_mut()).map(|(before, header)| header.revision = before)
            }
            .map(|()| vec![changed]),
            Fault::WrongCompactRevision if changed.compact_revision > 0 => {
                changed.compact_revision -= 1;
                Some(vec![changed])
            }
            Fault::WrongProgressRevision if !is_control && events.is_empty() => {
                changed.header.as_mut().map(|header| header.revision += 1).map(|()| vec![changed])
            }
            Fault::LostReason if !changed.cancel_reason.is_empty() => {
                changed.cancel_reason.clear();
                Some(vec![changed])
            }
            _ => None,
        };
        *has_injected = result.is_some();
        result.unwrap_or_else(|| vec![response])
    }
}

fn add_one(value: &mut Value) -> bool {
    let Value::I64(number) = value else { return false };
    *number += 1;
    true
}

fn invert(value: &mut Value) -> bool {
    let Value::Bool(flag) = value else { return false };
    *flag = !*flag;
    true
}

fn clear(message: &mut DynamicMessage, name: &str, field: &str) -> bool {
    first(message, name, &mut |found| {
        let had = found.has_field_by_name(field);
        found.clear_field_by_name(field);
        had
    })
}

/// Changes a field of the first message of this name that allows it.
fn change(
    message: &mut DynamicMessage,
    name: &str,
    field: &str,
    how: impl Fn(&mut Value) -> bool,
) -> bool {
    first(message, name, &mut |found| found.get_field_by_name_mut(field).is_some_and(&how))
}

/// Looks for messages of this name, outermost first, until one is changed.
fn first(
    message: &mut DynamicMessage,
    name: &str,
    how: &mut dyn FnMut(&mut DynamicMessage) -> bool,
) -> bool {
    if message.descriptor().name() == name && how(message) {
        return true;
    }
    let fields: Vec<_> =
        message.descriptor().fields().filter(|field| message.has_field(field)).collect();
    fields.iter().any(|field| match message.get_field_mut(field) {
        Value::Message(inner) => first(inner, name, how),
        Value::List(items) => items.iter_mut().any(|item| match item {
            Value::Message(inner) => first(inner, name, how),
            _ => false,
        }),
        _ => false,
    })
}
