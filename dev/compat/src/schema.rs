//! Descriptors of all messages and methods, which allow one comparison for all of them.
//!
//! ```
//! use compat::schema;
//! let put = schema::method("/etcdserverpb.KV/Put").unwrap();
//! assert_eq!(put.input().full_name(), "etcdserverpb.PutRequest");
//! assert_eq!(schema::path(&put), "/etcdserverpb.KV/Put");
//! ```
//!

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor, ReflectMessage, Value};

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(metastore_proto::DESCRIPTORS).expect("generated from the .proto files")
});

pub fn pool() -> &'static DescriptorPool {
    &POOL
}

/// The method of a path.
pub fn method(path: &str) -> Option<MethodDescriptor> {
    let (service, method) = path.strip_prefix('/')?.rsplit_once('/')?;
    let service = POOL.get_service_by_name(service)?;
    service.methods().find(|known| known.name() == method)
}

/// All methods in the order of the files.
pub fn methods() -> impl Iterator<Item = MethodDescriptor> {
    POOL.services().flat_map(|service| service.methods().collect::<Vec<_>>())
}

pub fn path(method: &MethodDescriptor) -> String {
    format!("/{}/{}", method.parent_service().full_name(), method.name())
}

/// A message on one line, with shortened values: `key: "a", limit: 3`.
pub fn text(message: &DynamicMessage) -> String {
    let fields = message.fields().map(|(field, value)| match value {
        Value::List(items) => {
            let items: Vec<String> = items.iter().map(value_text).collect();
            format!("{}: [{}]", field.name(), items.join(", "))
        }
        value => format!("{}: {}", field.name(), value_text(value)),
    });
    let mut parts: Vec<String> = fields.collect();
    let unknown = message.unknown_fields().count();
    if unknown > 0 {
        parts.push(format!("({unknown} unknown fields)"));
    }
    parts.join(", ")
}

pub fn value_text(value: &Value) -> String {
    match value {
        Value::Bytes(bytes) => bytes_text(bytes),
        Value::String(string) => format!("{string:?}"),
        Value::Message(message) => format!("{{{}}}", text(message)),
        Value::Bool(value) => value.to_string(),
        Value::I32(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::EnumNumber(value) => format!("#{value}"),
        Value::List(items) => {
            format!("[{}]", items.iter().map(value_text).collect::<Vec<_>>().join(", "))
        }
        other => format!("{other:?}"),
    }
}

/// Escaped bytes; only the first ones and the length if there are many.
fn bytes_text(bytes: &[u8]) -> String {
    const SHOWN_BYTES_MAX: usize = 40;
    let shown = &bytes[..bytes.len().min(SHOWN_BYTES_MAX)];
    let text = shown.escape_ascii();
    if shown.len() == bytes.len() {
        format!("\"{text}\"")
    } else {
        format!("\"{text}\"… {} bytes", bytes.len())
    }
}

/// Decodes a message of this type; `None` if it is invalid.
pub fn decode(
    descriptor: prost_reflect::MessageDescriptor,
    bytes: &[u8],
) -> Option<DynamicMessage> {
    DynamicMessage::decode(descriptor, bytes).ok()
}

/// Converts a typed message.
///
/// # Panics
///
/// If the message is not one of etcd's.
pub fn dynamic(name: &str, message: &impl prost::Message) -> DynamicMessage {
    let descriptor = POOL.get_message_by_name(name).expect("a message of etcd's");
    DynamicMessage::decode(descriptor, &message.encode_to_vec()[..]).expect("encoded just now")
}

/// The type of a message without its package.
pub fn short_name(message: &DynamicMessage) -> String {
    message.descriptor().name().to_owned()
}
