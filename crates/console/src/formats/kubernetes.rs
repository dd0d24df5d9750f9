//! Objects as Kubernetes stores them: `k8s\0`, then a protobuf envelope with the kind and the object.
//!
//! The metadata, and the top fields of common kinds, have names. All other fields are shown by their numbers.

use bytes::Buf as _;
use prost::encoding::{WireType, decode_key, decode_varint};

use super::document::Node;
use super::escaped::{escape, is_hidden};

const DEPTH_MAX: usize = 24;
const NAME_BYTES_MAX: usize = 253;

#[derive(Clone, Copy)]
enum Field<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// What is known about a field.
#[derive(Clone, Copy)]
enum Shape {
    Unknown,
    Text,
    Time,
    /// Bookkeeping, of which only the size is shown.
    Size,
    /// An entry of a map.
    Entry,
    Message(Schema),
}

type Schema = &'static [(u32, &'static str, Shape)];

const METADATA: (u32, &str, Shape) = (
    1,
    "metadata",
    Shape::Message(&[
        (1, "name", Shape::Text),
        (2, "generateName", Shape::Text),
        (3, "namespace", Shape::Text),
        (4, "selfLink", Shape::Text),
        (5, "uid", Shape::Text),
        (6, "resourceVersion", Shape::Text),
        (7, "generation", Shape::Unknown),
        (8, "creationTimestamp", Shape::Time),
        (9, "deletionTimestamp", Shape::Time),
        (11, "labels", Shape::Entry),
        (12, "annotations", Shape::Entry),
        (13, "ownerReferences", Shape::Message(OWNER)),
        (14, "finalizers", Shape::Text),
        (17, "managedFields", Shape::Size),
    ]),
);

const OWNER: Schema = &[
    (1, "kind", Shape::Text),
    (3, "name", Shape::Text),
    (4, "uid", Shape::Text),
    (5, "apiVersion", Shape::Text),
];

const CONTAINER: Schema = &[
    (1, "name", Shape::Text),
    (2, "image", Shape::Text),
    (3, "command", Shape::Text),
    (4, "args", Shape::Text),
    (6, "ports", Shape::Unknown),
    (7, "env", Shape::Unknown),
    (8, "resources", Shape::Unknown),
    (9, "volumeMounts", Shape::Unknown),
    (14, "imagePullPolicy", Shape::Text),
];

const POD_SPEC: Schema = &[
    (1, "volumes", Shape::Unknown),
    (2, "containers", Shape::Message(CONTAINER)),
    (3, "restartPolicy", Shape::Text),
    (6, "dnsPolicy", Shape::Text),
    (7, "nodeSelector", Shape::Entry),
    (8, "serviceAccountName", Shape::Text),
    (10, "nodeName", Shape::Text),
    (20, "initContainers", Shape::Message(CONTAINER)),
];

const POD_STATUS: Schema = &[
    (1, "phase", Shape::Text),
    (2, "conditions", Shape::Unknown),
    (5, "hostIP", Shape::Text),
    (6, "podIP", Shape::Text),
];

fn schema(kind: &str) -> Schema {
    match kind {
        "ConfigMap" => &[METADATA, (2, "data", Shape::Entry), (3, "binaryData", Shape::Entry)],
        "Secret" => &[METADATA, (2, "data", Shape::Entry), (3, "type", Shape::Text)],
        "Pod" => &[
            METADATA,
            (2, "spec", Shape::Message(POD_SPEC)),
            (3, "status", Shape::Message(POD_STATUS)),
        ],
        "CronJob"
        | "DaemonSet"
        | "Deployment"
        | "Ingress"
        | "Job"
        | "Lease"
        | "Namespace"
        | "Node"
        | "PersistentVolume"
        | "PersistentVolumeClaim"
        | "ReplicaSet"
        | "Service"
        | "StatefulSet" => &[METADATA, (2, "spec", Shape::Unknown), (3, "status", Shape::Unknown)],
        _ => &[METADATA],
    }
}

/// `None` if the value is no object of Kubernetes.
pub(crate) fn decode(value: &[u8]) -> Option<Node> {
    let envelope = fields(value.strip_prefix(b"k8s\0")?)?;
    let kind = fields(bytes_of(&envelope, 1)?)?;
    let [version, kind] = [1, 2].map(|number| escape(bytes_of(&kind, number).unwrap_or_default()));
    let content = message(&fields(bytes_of(&envelope, 2)?)?, schema(&kind), 0);
    let head = [("apiVersion", version), ("kind", kind)];
    let head = head.map(|(name, text)| (name.to_owned(), Node::Text(text)));
    Some(Node::Map(head.into_iter().chain(content).collect()))
}

/// The kind and the name of an object.
pub(crate) fn summary(value: &[u8]) -> Option<String> {
    let at = |path: &[u32]| {
        let step = |bytes, number: &u32| bytes_of(&fields(bytes)?, *number);
        let found = path.iter().try_fold(value.strip_prefix(b"k8s\0")?, step)?;
        Some(escape(&found[..found.len().min(NAME_BYTES_MAX)]))
    };
    Some(format!("{} {}", at(&[1, 2])?, at(&[2, 1, 1])?))
}

/// `None` if the bytes are no message. Kubernetes has no fields of fixed width.
fn fields(mut rest: &[u8]) -> Option<Vec<(u32, Field<'_>)>> {
    let mut fields = Vec::new();
    while rest.has_remaining() {
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        let varint = decode_varint(&mut rest).ok()?;
        let field = match wire_type {
            WireType::Varint => Field::Number(varint),
            WireType::LengthDelimited => {
                Field::Bytes(rest.split_off(..usize::try_from(varint).ok()?)?)
            }
            _ => return None,
        };
        fields.push((number, field));
    }
    Some(fields)
}

fn bytes_of<'a>(fields: &[(u32, Field<'a>)], wanted: u32) -> Option<&'a [u8]> {
    fields.iter().find_map(|(number, field)| match field {
        Field::Bytes(bytes) if *number == wanted => Some(*bytes),
        _ => None,
    })
}

/// Empty fields are left out: Kubernetes writes all that are not set.
fn message(fields: &[(u32, Field<'_>)], schema: Schema, depth: usize) -> Vec<(String, Node)> {
    let groups = fields.chunk_by(|(one, _), (next, _)| one == next);
    let groups = groups.filter(|group| !matches!(group, [(_, Field::Bytes([]))]));
    let named = |group: &[(u32, Field<'_>)]| {
        let number = group[0].0;
        let known = schema.iter().find(|(known, ..)| *known == number);
        let (name, shape) = known.map_or_else(
            || (format!("field{number}"), Shape::Unknown),
            |(_, name, shape)| ((*name).to_owned(), *shape),
        );
        let node = match (shape, group) {
            (Shape::Entry, _) => Node::Map(group.iter().filter_map(|(_, it)| entry(*it)).collect()),
            (_, [(_, single)]) => node(*single, shape, depth),
            _ => Node::List(group.iter().map(|(_, field)| node(*field, shape, depth)).collect()),
        };
        (name, node)
    };
    groups.map(named).collect()
}

fn entry(field: Field<'_>) -> Option<(String, Node)> {
    let Field::Bytes(bytes) = field else { return None };
    let entry = fields(bytes)?;
    Some((escape(bytes_of(&entry, 1)?), text(bytes_of(&entry, 2).unwrap_or_default())))
}

fn text(bytes: &[u8]) -> Node {
    Node::Text(str::from_utf8(bytes).map_or_else(|_| escape(bytes), str::to_owned))
}

fn node(field: Field<'_>, shape: Shape, depth: usize) -> Node {
    let bytes = match field {
        Field::Number(number) => return Node::Literal(number.cast_signed().to_string()),
        Field::Bytes(bytes) => bytes,
    };
    let is_text = str::from_utf8(bytes).is_ok_and(|text| !text.contains(is_hidden));
    match (shape, fields(bytes).filter(|_| depth < DEPTH_MAX).as_deref()) {
        (Shape::Message(schema), Some(fields)) => Node::Map(message(fields, schema, depth + 1)),
        (Shape::Unknown, Some(fields)) if !is_text => Node::Map(message(fields, &[], depth + 1)),
        // The formatter ends with the year 9999.
        (Shape::Time, Some([(1, Field::Number(seconds @ ..253_402_300_800)), ..])) => {
            let time = std::time::UNIX_EPOCH + std::time::Duration::from_secs(*seconds);
            Node::Text(humantime::format_rfc3339_seconds(time).to_string())
        }
        (Shape::Size, _) => Node::Text(interop::size(bytes.len() as u64)),
        _ => text(bytes),
    }
}

#[test]
fn an_object_shows_its_kind_name_and_fields_and_a_damaged_one_does_not_panic() {
    let field = |number: u8, bytes: &[u8]| {
        [&[number << 3 | 2, u8::try_from(bytes.len()).expect("short")], bytes].concat()
    };
    let pair = |first: &[u8], second: &[u8]| [field(1, first), field(2, second)].concat();
    let metadata = [pair(b"web", b""), field(8, b"\x08\x3c"), field(11, &pair(b"app", b"shop"))];
    let object = pair(&metadata.concat(), &field(2, &pair(b"main", b"nginx:1")));
    let value = [b"k8s\0".to_vec(), pair(&pair(b"v1", b"Pod"), &object)].concat();
    let expected = "apiVersion: v1\nkind: Pod\nmetadata:\n  name: web\n  \
                    creationTimestamp: \"1970-01-01T00:01:00Z\"\n  labels:\n    app: shop\n\
                    spec:\n  containers:\n    name: main\n    image: nginx:1";
    assert_eq!(decode(&value).expect("an object").yaml().as_deref(), Some(expected));
    assert_eq!(summary(&value).as_deref(), Some("Pod web"));
    for place in 0..value.len() {
        assert_eq!(decode(&value[..place]), None);
        for byte in 0..=255 {
            let _ = decode(&[&value[..place], &[byte], &value[place + 1..]].concat());
        }
    }
}
