//! Kubernetes' Secrets without their contents. This keeps them off a shared screen; it is no permission.

use key_tools::formats::document::Node;
use key_tools::formats::kubernetes;
use memchr::memmem;
use serde::Deserialize;

const MASK: &str = "••••••";

/// The fields that are shown. Not so the annotations: `kubectl apply` and other tools copy the whole Secret into one.
const PUBLIC_FIELDS: [&str; 5] = ["apiVersion", "kind", "metadata", "type", "immutable"];

/// More JSON than the largest Secret has. A longer value is masked as a whole.
const JSON_BYTES_MAX: usize = 2 << 20;

/// Whether a value is a Secret in protobuf, JSON or YAML, even a damaged one, or a list with one.
pub(crate) fn is_secret(value: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Object {
        kind: Option<String>,
    }
    let is_kind = |kind: &str| ["Secret", "SecretList"].contains(&kind);
    if value.starts_with(kubernetes::MAGIC) {
        return kubernetes::kind(value).is_some_and(|kind| is_kind(&kind));
    }
    let has = |part: &str| memmem::find(value, part.as_bytes()).is_some();
    if !has("Secret") || !has("kind") {
        return false;
    }
    // Whether a field `kind` names one, in any notation and at any depth.
    let names_one = || {
        memmem::find_iter(value, "kind").any(|at| {
            let rest = value[at..].iter().skip("kind".len());
            let rest = rest.skip_while(|it| b"\"': \t".contains(it));
            let word = rest.take("SecretList".len() + 1).take_while(|it| it.is_ascii_alphabetic());
            is_kind(&word.map(|it| char::from(*it)).collect::<String>())
        })
    };
    match serde_json::from_slice::<Object>(value) {
        Ok(Object { kind: Some(kind) }) if kind != "List" => is_kind(&kind),
        _ => names_one(),
    }
}

/// The names in a Secret, with a mask for each value. The masks of the values that differ from those in `earlier` say so.
pub(super) fn masked(value: &[u8], earlier: &[u8]) -> Node {
    let parse = |value: &[u8]| {
        let json = || (value.len() <= JSON_BYTES_MAX).then(|| Node::from_json(value))?;
        kubernetes::decode(value).or_else(json)
    };
    let (Some(Node::Map(mut fields)), earlier) = (parse(value), parse(earlier)) else {
        return Node::Literal(MASK.to_owned());
    };
    for (name, node) in &mut fields {
        let earlier = earlier.as_ref().and_then(|earlier| earlier.field(name));
        match (name.as_str(), node) {
            ("metadata", Node::Map(metadata)) => {
                for (name, node) in metadata.iter_mut().filter(|(name, _)| name == "annotations") {
                    mask(node, earlier.and_then(|earlier| earlier.field(name)));
                }
            }
            (name, _) if PUBLIC_FIELDS.contains(&name) => {}
            (_, node) => mask(node, earlier),
        }
    }
    Node::Map(fields)
}

fn mask(node: &mut Node, earlier: Option<&Node>) {
    match node {
        Node::Map(fields) => {
            for (name, node) in fields {
                mask(node, earlier.and_then(|earlier| earlier.field(name)));
            }
        }
        _ if earlier.is_some_and(|earlier| earlier != node) => {
            *node = Node::Text(format!("{MASK} (changed)"));
        }
        _ => *node = Node::Text(MASK.to_owned()),
    }
}

#[test]
fn no_form_of_a_secret_shows_its_contents() {
    use kubernetes::examples::{field, object, pair};

    use super::value::{Value, preview};
    let protobuf = |password: &[u8]| {
        let metadata =
            field(1, &[&field(1, &[b"db"]), &field(12, &[&pair(b"applied", b"hunter2")])]);
        let data = [field(2, &[&pair(b"password", password)]), field(2, &[&pair(b"user", b"ada")])];
        object("v1", "Secret", &[&metadata, &data.concat(), &field(9, &[b"hunter2"])])
    };
    let (small, large) = (protobuf(b"hunter2"), protobuf(&b"hunter2".repeat(100_000)));
    let json = br#"{"data":{"password":"hunter2"},"kind":"Secret","apiVersion":"v1"}"#;
    let yaml = b"data:\n  password: hunter2\nkind: Secret\n";
    let forms: [&[u8]; 6] = [&small, &large, json, &small[..small.len() - 1], &json[..50], yaml];
    for (index, secret) in forms.into_iter().enumerate() {
        let value = Value::masked(secret, b"");
        let shown = value.views().iter().map(|view| value.show(*view)).collect::<String>();
        assert!(is_secret(secret) && shown.contains(MASK), "{shown}");
        assert_eq!(shown.contains("password"), index < 3, "{shown}");
        assert!(!(shown + &preview(secret)).contains("hunter2"), "{index}");
    }
    let changed = masked(&large, &small).yaml().expect("short");
    assert!(changed.contains("password: \"•••••• (changed)\"\n  user: \"••••••\""), "{changed}");
    for other in [
        r#"{"kind":"List","items":[{"kind":"Secret","data":{"a":"hunter2"}}]}"#,
        r#"{"kind":"SecretList","items":[{"data":{"a":"hunter2"}}]}"#,
        "items:\n- kind: 'Secret'\r\n  data: {a: hunter2}",
    ] {
        let shown = masked(other.as_bytes(), b"").yaml().expect("short");
        assert!(is_secret(other.as_bytes()) && !shown.contains("hunter2"), "{shown}");
    }
    let reference = br#"{"kind":"Certificate","issuer":{"kind":"Secret"}}"#;
    assert!(!is_secret(reference) && !is_secret(&object("v1", "ConfigMap", &[yaml])));
}
