//! The messages of the API as tables. [`from_json`](super::from_json) and [`to_json`](super::to_json) convert with them directly
//! between JSON and the encoding of gRPC. Messages as values in between would take several times as long as the call
//! itself.

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, EnumDescriptor, FieldDescriptor, Kind as Declared};

/// The pool that was generated with the messages.
pub(super) static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(metastore_proto::DESCRIPTORS).expect("it was generated")
});

/// In the order of the pool: a message may contain itself, so that fields name it by its position.
static MESSAGES: LazyLock<Vec<MessageType>> = LazyLock::new(|| {
    let messages = POOL.all_messages();
    messages
        .map(|message| MessageType {
            name: message.full_name().to_owned(),
            fields: message.fields().filter_map(|field| Field::new(&field)).collect(),
        })
        .collect()
});

#[derive(Debug)]
pub(super) struct MessageType {
    name: String,
    fields: Vec<Field>,
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) number: u32,
    /// As in the protocol files. Answers have it.
    pub(super) name: String,
    /// The same without underscores. Requests may have either.
    json_name: String,
    pub(super) is_repeated: bool,
    /// It is one of several fields of which a message has at most one.
    pub(super) is_choice: bool,
    pub(super) kind: Kind,
}

/// The kinds of fields that the API has.
#[derive(Clone, Debug)]
pub(super) enum Kind {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Enum(EnumDescriptor),
    Text,
    Bytes,
    Message(usize),
}

impl MessageType {
    /// The message with this name, such as `etcdserverpb.PutRequest`.
    pub(super) fn named(name: &str) -> Option<&'static MessageType> {
        MESSAGES.iter().find(|message| message.name == name)
    }

    pub(super) fn field(&self, number: u32) -> Option<&Field> {
        self.fields.iter().find(|field| field.number == number)
    }

    pub(super) fn field_named(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.name == name || field.json_name == name)
    }
}

impl Field {
    /// `None` for a kind that only services without a path have.
    fn new(field: &FieldDescriptor) -> Option<Field> {
        let kind = match field.kind() {
            Declared::Bool => Kind::Bool,
            Declared::Int32 => Kind::Int32,
            Declared::Int64 => Kind::Int64,
            Declared::Uint32 => Kind::Uint32,
            Declared::Uint64 => Kind::Uint64,
            Declared::Enum(kind) => Kind::Enum(kind),
            Declared::String => Kind::Text,
            Declared::Bytes => Kind::Bytes,
            Declared::Message(message) if !field.is_map() => {
                Kind::Message(POOL.all_messages().position(|known| known == message)?)
            }
            _ => return None,
        };
        Some(Field {
            number: field.number(),
            name: field.name().to_owned(),
            json_name: field.json_name().to_owned(),
            is_repeated: field.is_list(),
            is_choice: field.containing_oneof().is_some(),
            kind,
        })
    }
}

impl Kind {
    /// The type of a field that contains a message.
    pub(super) fn message(position: usize) -> &'static MessageType {
        &MESSAGES[position]
    }
}

#[cfg(test)]
mod tests;
