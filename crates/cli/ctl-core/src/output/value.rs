//! Values for people: a terminal shows the objects of Kubernetes with the names of their fields.

use key_tools::formats::document::Node;
use key_tools::formats::kubernetes;

use super::terminal::IS_TERMINAL;
use super::{Text, quoted};

impl Text {
    /// The lines of a value. On a terminal, an object of Kubernetes is YAML.
    pub(super) fn value(&mut self, value: &[u8]) {
        match object(value).and_then(|object| object.yaml()) {
            Some(yaml) => self.line(yaml),
            None => self.bytes(value),
        }
    }
}

/// A value within a line. On a terminal, an object of Kubernetes is JSON.
pub fn inline_value(value: &[u8]) -> String {
    match object(value).and_then(|object| object.json()) {
        // The strings of JSON contain no line breaks.
        Some(json) => json.lines().map(str::trim_start).collect::<Vec<_>>().join(" "),
        None => quoted(value),
    }
}

fn object(value: &[u8]) -> Option<Node> {
    IS_TERMINAL.then(|| kubernetes::decode(value))?
}
