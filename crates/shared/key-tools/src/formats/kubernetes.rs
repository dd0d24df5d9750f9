//! Objects as Kubernetes stores them: `k8s\0`, then a protobuf envelope with the kind and the object.
//!
//! Fields have the names that `kubectl` shows. A field that the table lacks is shown by its number.

pub mod examples;
mod schema;

use std::time::{Duration, UNIX_EPOCH};

use bytes::Buf as _;
use prost::encoding::{WireType, decode_key, decode_varint};

use super::document::Node;
use super::escaped::{escape, is_hidden};
use schema::{Definition, Schema};

pub const MAGIC: &[u8] = b"k8s\0";

const DEPTH_MAX: usize = 24;
const NAME_BYTES_MAX: usize = 253;
/// A field can take two bytes in a value, and a hundred in memory.
const FIELDS_MAX: usize = 100_000;
/// The formatter of times ends with the year 9999.
const SECONDS_MAX: u64 = 253_402_300_799;

#[derive(Clone, Copy)]
enum Field<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// `None` if the value is no object of Kubernetes, or has too many fields.
pub fn decode(value: &[u8]) -> Option<Node> {
    let [version, kind] = [1, 2].map(|number| name_at(value, &[1, number]));
    let (version, kind) = (version.unwrap_or_default(), kind?);
    // This rejects an envelope that is cut off.
    let envelope = fields(value.strip_prefix(MAGIC)?)?;
    let mut decoder = Decoder { fields_left: FIELDS_MAX };
    let content = decoder.message(bytes_of(&envelope, 2)?, Schema::of_kind(&version, &kind), 0)?;
    let head = [("apiVersion", version), ("kind", kind)];
    let head = head.map(|(name, text)| (name.to_owned(), Node::Text(text)));
    (decoder.fields_left > 0).then(|| Node::Map(head.into_iter().chain(content).collect()))
}

/// The kind of an object, even if the rest of it is damaged.
pub fn kind(value: &[u8]) -> Option<String> {
    name_at(value, &[1, 2])
}

pub fn name(value: &[u8]) -> Option<String> {
    name_at(value, &[2, 1, 1])
}

/// The text in the fields with these numbers, one inside the other. It reads only what precedes it.
fn name_at(value: &[u8], path: &[u32]) -> Option<String> {
    let step = |mut rest, wanted: &u32| loop {
        match next_field(&mut rest)? {
            (number, Field::Bytes(bytes)) if number == *wanted => return Some(bytes),
            _ => {}
        }
    };
    let found = path.iter().try_fold(value.strip_prefix(MAGIC)?, step)?;
    Some(escape(&found[..found.len().min(NAME_BYTES_MAX)]))
}

/// `None` if the bytes are no message.
fn fields(mut rest: &[u8]) -> Option<Vec<(u32, Field<'_>)>> {
    let mut fields = Vec::new();
    while rest.has_remaining() && fields.len() < FIELDS_MAX {
        fields.push(next_field(&mut rest)?);
    }
    rest.is_empty().then_some(fields)
}

/// Kubernetes has no fields of fixed width.
fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(u32, Field<'a>)> {
    let (number, wire_type) = decode_key(rest).ok()?;
    let varint = decode_varint(rest).ok()?;
    let field = match wire_type {
        WireType::Varint => Field::Number(varint),
        WireType::LengthDelimited => Field::Bytes(rest.split_off(..usize::try_from(varint).ok()?)?),
        _ => return None,
    };
    Some((number, field))
}

fn field_of<'a>(fields: &[(u32, Field<'a>)], wanted: u32) -> Option<Field<'a>> {
    fields.iter().find(|(number, _)| *number == wanted).map(|(_, field)| *field)
}

fn bytes_of<'a>(fields: &[(u32, Field<'a>)], wanted: u32) -> Option<&'a [u8]> {
    let Field::Bytes(bytes) = field_of(fields, wanted)? else { return None };
    Some(bytes)
}

fn number_of(fields: &[(u32, Field<'_>)], wanted: u32) -> u64 {
    if let Some(Field::Number(number)) = field_of(fields, wanted) { number } else { 0 }
}

struct Decoder {
    fields_left: usize,
}

impl Decoder {
    fn fields<'a>(&mut self, bytes: &'a [u8]) -> Option<Vec<(u32, Field<'a>)>> {
        let fields = fields(bytes)?;
        self.fields_left = self.fields_left.saturating_sub(fields.len());
        (self.fields_left > 0).then_some(fields)
    }

    fn message(
        &mut self,
        bytes: &[u8],
        schema: Schema,
        depth: usize,
    ) -> Option<Vec<(String, Node)>> {
        let (fields, mut nodes) = (self.fields(bytes).filter(|_| depth < DEPTH_MAX)?, Vec::new());
        for group in fields.chunk_by(|(one, _), (next, _)| one == next) {
            let number = group[0].0;
            let unknown =
                Definition { name: "?", field_type: if group.len() > 1 { "[" } else { "" } };
            let Definition { name, field_type } = schema.field(number).unwrap_or(unknown);
            let node = match name {
                // Bookkeeping, which `kubectl` hides too.
                "managedFields" => Node::Text(conventions::size(group_bytes(group))),
                _ => self.group(group, field_type.trim_start_matches('!'), depth),
            };
            // Kubernetes writes even the fields that are not set.
            let is_unset = node.is_zero() && !field_type.starts_with('!');
            match (name, node) {
                _ if is_unset => {}
                ("", Node::Map(inner)) => nodes.extend(inner),
                ("" | "?", node) => nodes.push((format!("field{number}"), node)),
                (name, node) => nodes.push((name.to_owned(), node)),
            }
        }
        Some(nodes)
    }

    /// The fields with one number, of which there is at least one.
    fn group(&mut self, group: &[(u32, Field<'_>)], field_type: &str, depth: usize) -> Node {
        let fields = group.iter().map(|(_, field)| *field);
        if let Some(item_type) = field_type.strip_prefix('[') {
            Node::List(fields.map(|item| self.node(item, item_type, depth)).collect())
        } else if let Some(value_type) = field_type.strip_prefix('{') {
            Node::Map(fields.filter_map(|entry| self.entry(entry, value_type, depth)).collect())
        } else {
            self.node(group[group.len() - 1].1, field_type, depth)
        }
    }

    fn entry(
        &mut self,
        entry: Field<'_>,
        value_type: &str,
        depth: usize,
    ) -> Option<(String, Node)> {
        let Field::Bytes(bytes) = entry else { return None };
        let entry = self.fields(bytes)?;
        let value = field_of(&entry, 2).unwrap_or(Field::Bytes(b""));
        let value = self.node(value, value_type.trim_start_matches('['), depth);
        Some((escape(bytes_of(&entry, 1)?), value))
    }

    fn node(&mut self, field: Field<'_>, field_type: &str, depth: usize) -> Node {
        let bytes = match field {
            Field::Number(number) if field_type == "b" => {
                return Node::Literal((number != 0).to_string());
            }
            Field::Number(number) => return integer(number),
            Field::Bytes(bytes) => bytes,
        };
        let is_text = || str::from_utf8(bytes).is_ok_and(|text| !text.contains(is_hidden));
        let node = match (field_type, Schema::of_message(field_type)) {
            (_, Some(schema)) => self.message(bytes, schema, depth + 1).map(Node::Map),
            ("", _) if !is_text() => self.message(bytes, Schema::UNKNOWN, depth + 1).map(Node::Map),
            ("" | "s", _) => None,
            _ => self.fields(bytes).and_then(|fields| own_form(field_type, &fields)),
        };
        node.unwrap_or_else(|| text(bytes))
    }
}

/// A message that JSON shows as a single value.
fn own_form(field_type: &str, fields: &[(u32, Field<'_>)]) -> Option<Node> {
    Some(match field_type {
        "time" if !fields.is_empty() => {
            let seconds = Some(number_of(fields, 1)).filter(|seconds| *seconds <= SECONDS_MAX)?;
            let nanos =
                u32::try_from(number_of(fields, 2)).ok().filter(|it| *it < 1_000_000_000)?;
            let time = UNIX_EPOCH + Duration::new(seconds, nanos);
            Node::Text(match nanos {
                0 => humantime::format_rfc3339_seconds(time).to_string(),
                _ => humantime::format_rfc3339_micros(time).to_string(),
            })
        }
        "duration" => {
            let duration = Duration::from_nanos(number_of(fields, 1));
            Node::Text(humantime::format_duration(duration).to_string())
        }
        "intOrString" if number_of(fields, 1) == 0 => integer(number_of(fields, 2)),
        "intOrString" => text(bytes_of(fields, 3)?),
        "quantity" => text(bytes_of(fields, 1)?),
        "json" => {
            let json = bytes_of(fields, 1)?;
            let node = (json.len() <= FIELDS_MAX).then(|| Node::from_json(json)).flatten();
            node.unwrap_or_else(|| text(json))
        }
        "strings" => {
            Node::List(fields.chunks(1).filter_map(|it| bytes_of(it, 1)).map(text).collect())
        }
        _ => return None,
    })
}

fn group_bytes(group: &[(u32, Field<'_>)]) -> u64 {
    let bytes = |field: &Field<'_>| if let Field::Bytes(bytes) = field { bytes.len() } else { 0 };
    group.iter().map(|(_, field)| bytes(field) as u64).sum()
}

fn integer(number: u64) -> Node {
    Node::Literal(number.cast_signed().to_string())
}

fn text(bytes: &[u8]) -> Node {
    Node::Text(str::from_utf8(bytes).map_or_else(|_| escape(bytes), str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::examples::{field, object, pair};
    use super::*;

    fn deployment(version: &str) -> Vec<u8> {
        let labels = field(11, &[&pair(b"app", b"shop")]);
        let metadata = field(1, &[&pair(b"web", b""), &field(8, &[b"\x08\x3c"]), &labels]);
        let limits = field(8, &[&field(1, &[&pair(b"cpu", &field(1, &[b"250m"]))])]);
        let port = field(2, &[b"\x08\x01", &field(3, &[b"http"])]);
        let probe = field(10, &[&field(1, &[&field(2, &[&port])]), b"\x10\x00\x18\x05"]);
        let container = field(2, &[&pair(b"main", b"nginx:1"), &limits, &probe]);
        let volume = field(1, &[&pair(b"cache", &field(2, &[]))]);
        let template = field(3, &[&field(2, &[&volume, &container])]);
        let spec = field(2, &[b"\x08\x00", &template, b"\x28\x00\x38\x01", &field(99, &[b"new"])]);
        object(version, "Deployment", &[&metadata, &spec])
    }

    #[test]
    fn an_object_reads_as_in_kubectl() {
        let expected = r#"{"apiVersion":"apps/v1","kind":"Deployment",
            "metadata":{"name":"web","creationTimestamp":"1970-01-01T00:01:00Z","labels":{"app":"shop"}},
            "spec":{"replicas":0,"template":{"spec":{"volumes":[{"name":"cache","emptyDir":{}}],
              "containers":[{"name":"main","image":"nginx:1","resources":{"limits":{"cpu":"250m"}},
                "livenessProbe":{"httpGet":{"port":"http"},"timeoutSeconds":5}}]}},
              "paused":true,"field99":"new"}}"#;
        assert_eq!(decode(&deployment("apps/v1")), Node::from_json(expected.as_bytes()));
        let unknown = decode(&deployment("apps/v9")).and_then(|it| it.yaml()).expect("an object");
        assert!(
            unknown.contains("  name: web\n") && unknown.contains("  field7: 1\n"),
            "{unknown}"
        );
    }

    #[test]
    fn a_damaged_or_bloated_object_does_not_panic() {
        let value = deployment("apps/v1");
        for place in 0..value.len() {
            assert_eq!(decode(&value[..place]), None);
            for byte in [0, 1, 8, 10, 18, 127, 128, 255] {
                let _ = decode(&[&value[..place], &[byte], &value[place + 1..]].concat());
            }
        }
        let finalizers = field(1, &[&field(14, &[]).repeat(FIELDS_MAX / 2)]);
        assert_eq!(decode(&object("v1", "Pod", &[&finalizers, b"\x20\x01", &finalizers])), None);
    }
}
