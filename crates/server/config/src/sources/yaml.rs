//! Reads YAML as Go's library does for etcd. It differs from YAML 1.2:
//!
//! ```text
//! yes, off, y     booleans
//! 010, 1_000      8 and 1000
//! <<: *defaults   replaces the keys above it, and those below it replace its own
//! ---             ends the file: only the first document counts
//! "a"#b           a comment needs no space before it, and the further lines of a quoted text no indentation
//! ```
//!
//! `granit_parser` parses the syntax. This module builds the tree and types the scalars; it knows no settings.

use std::collections::BTreeMap;

use conventions::text_file::{self, NotText};
use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError, StrInput, Tag};

use crate::error::repeated_key::RepeatedKey;
use crate::flags::value::parse_uint;

/// Values that the aliases of a file may copy. Without a limit, ten lines could fill the memory.
const COPIED_NODES_MAX: usize = 10_000;
/// Spaces that are added to a file for the parser. It parses the file again for each.
const ADDED_SPACES_MAX: usize = 200;

const TRUE: [&str; 11] = ["y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"];
const FALSE: [&str; 11] =
    ["n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"];

/// The first document of a file.
#[derive(Debug)]
pub(crate) struct Document {
    pub(crate) root: Node,
    /// The first key that a mapping has twice.
    pub(crate) repeated: Option<RepeatedKey>,
    /// The line from which the file has content that does not count.
    pub(crate) rest_line: Option<usize>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Node {
    Null,
    /// A scalar without quotes, whose spelling decides its type.
    Plain(String),
    Text(String),
    List(Vec<Node>),
    Map(BTreeMap<String, Node>),
}

/// Why a file is not YAML.
#[derive(Debug, thiserror::Error)]
pub(crate) enum YamlError {
    #[error(transparent)]
    Encoding(#[from] NotText),
    #[error("line {}, column {}: {}", .0.marker().line(), .0.marker().col() + 1, .0.info())]
    Syntax(ScanError),
    #[error("line {line}: << takes keys with values, or a list of those")]
    Merge { line: usize },
    #[error("line {line}: a key must be a name; if this is a template, fill it in")]
    Key { line: usize },
    #[error("line {line}: the alias contains itself, or copies too many values")]
    Alias { line: usize },
}

pub(crate) fn read(bytes: &[u8]) -> Result<Document, YamlError> {
    let mut text = text_file::decode(bytes)?.into_owned();
    let mut document = Composer::new(&text).document();

    for _ in 0..ADDED_SPACES_MAX {
        let place = document.as_ref().err().and_then(missing_space);
        let Some(offset) = place.filter(|offset| text.is_char_boundary(*offset)) else { break };
        text.insert(offset, ' ');
        document = Composer::new(&text).document();
    }

    document
}

/// The offset at which the parser demands a space, and Go does not.
fn missing_space(error: &YamlError) -> Option<usize> {
    let YamlError::Syntax(error) = error else { return None };
    error.marker().byte_offset().filter(|_| *error.kind() == ErrorKind::CommentNotSeparated)
}

/// Builds nodes from the events of the parser, which limits their depth.
struct Composer<'a> {
    parser: Parser<'a, StrInput<'a>>,
    /// The line of the last event.
    line: usize,
    anchors: BTreeMap<usize, Node>,
    copied_nodes: usize,
    repeated: Option<RepeatedKey>,
}

impl<'a> Composer<'a> {
    fn new(text: &'a str) -> Composer<'a> {
        let options = granit_parser::options! { emit_comments: false };
        let parser = Parser::new_from_str_with_options(text, options);
        Composer { parser, line: 1, anchors: BTreeMap::new(), copied_nodes: 0, repeated: None }
    }

    fn document(mut self) -> Result<Document, YamlError> {
        let root = self.next_node()?.unwrap_or(Node::Null);
        let repeated = self.repeated.take();
        let rest_line = loop {
            match self.next_event() {
                Ok(Event::StreamEnd { .. }) => break None,
                Ok(Event::DocumentStart { .. } | Event::DocumentEnd { .. }) => {}
                Ok(Event::Scalar { value, style, .. })
                    if scalar(&value, style, None) == Node::Null => {}
                Err(YamlError::Syntax(error)) => break Some(error.marker().line()),
                Ok(_) | Err(_) => break Some(self.line),
            }
        };
        Ok(Document { root, repeated, rest_line })
    }

    fn next_event(&mut self) -> Result<Event<'a>, YamlError> {
        let Some(next) = self.parser.next_event() else { return Ok(Event::stream_end()) };
        let (event, span) = next.map_err(YamlError::Syntax)?;
        self.line = span.start.line();
        Ok(event)
    }

    /// `None` at the end of a list, a mapping or the file.
    fn next_node(&mut self) -> Result<Option<Node>, YamlError> {
        let (node, anchor) = loop {
            break match self.next_event()? {
                Event::Scalar { value, style, anchor_id, tag, .. } => {
                    (scalar(&value, style, tag.as_deref()), anchor_id)
                }
                Event::SequenceStart { anchor_id, .. } => (self.list()?, anchor_id),
                Event::MappingStart { anchor_id, .. } => (self.map()?, anchor_id),
                Event::Alias { anchor_id, .. } => return self.copy(anchor_id).map(Some),
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } | Event::StreamEnd { .. } => {
                    return Ok(None);
                }
                _ => continue,
            };
        };
        if anchor != 0 {
            self.anchors.insert(anchor, node.clone());
        }
        Ok(Some(node))
    }

    fn list(&mut self) -> Result<Node, YamlError> {
        let items = std::iter::from_fn(|| self.next_node().transpose());
        items.collect::<Result<_, _>>().map(Node::List)
    }

    fn map(&mut self) -> Result<Node, YamlError> {
        let (mut entries, mut lines) = (BTreeMap::new(), BTreeMap::new());
        while let Some(key) = self.next_node()? {
            let line = self.line;
            let value = self.next_node()?.unwrap_or(Node::Null);
            match key {
                Node::Plain(key) if key == "<<" => {
                    merge(&mut entries, value).ok_or(YamlError::Merge { line })?;
                }
                Node::Plain(name) | Node::Text(name) => {
                    if let Some(first_line) = lines.insert(name.clone(), line) {
                        let key = RepeatedKey { name: name.clone(), first_line, second_line: line };
                        self.repeated.get_or_insert(key);
                    }
                    entries.insert(name, value);
                }
                // It names no setting.
                Node::Null => {}
                Node::List(_) | Node::Map(_) => return Err(YamlError::Key { line }),
            }
        }
        Ok(Node::Map(entries))
    }

    fn copy(&mut self, anchor: usize) -> Result<Node, YamlError> {
        let node = self.anchors.get(&anchor);
        self.copied_nodes += node.map_or(0, Node::count);
        let node = node.filter(|_| self.copied_nodes <= COPIED_NODES_MAX);
        node.cloned().ok_or(YamlError::Alias { line: self.line })
    }
}

/// Of several mappings in a list, the first one has precedence.
fn merge(entries: &mut BTreeMap<String, Node>, value: Node) -> Option<()> {
    match value {
        Node::Map(merged) => entries.extend(merged),
        Node::List(items) => items.into_iter().rev().try_for_each(|item| merge(entries, item))?,
        Node::Null => {}
        Node::Plain(_) | Node::Text(_) => return None,
    }
    Some(())
}

fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Node {
    use base64::prelude::{BASE64_STANDARD, Engine as _};

    let name = tag.map(|tag| tag.suffix_in_namespace("tag:yaml.org,2002:").unwrap_or_default());
    match name.as_deref() {
        None if !matches!(style, ScalarStyle::Plain { .. }) => Node::Text(text.to_owned()),
        None if ["", "~", "null", "Null", "NULL"].contains(&text) => Node::Null,
        None | Some("bool" | "int" | "float" | "merge") => Node::Plain(text.to_owned()),
        Some("null") => Node::Null,
        Some("binary") => {
            let bytes = BASE64_STANDARD.decode(text.replace(char::is_whitespace, "")).ok();
            let decoded = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
            Node::Text(decoded.unwrap_or_else(|| text.to_owned()))
        }
        Some(_) => Node::Text(text.to_owned()),
    }
}

impl Node {
    /// A scalar that is neither a boolean nor a number.
    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Node::Text(text) => Some(text),
            Node::Plain(text) => {
                let is_bool = TRUE.contains(&text.as_str()) || FALSE.contains(&text.as_str());
                (!is_bool && integer(text).is_none() && float(text).is_none()).then_some(text)
            }
            _ => None,
        }
    }

    /// Unlike Go, it accepts any case.
    pub(crate) fn bool(&self) -> Option<bool> {
        let Node::Plain(text) = self else { return None };
        let is_in = |words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
        if is_in(&TRUE) { Some(true) } else { is_in(&FALSE).then_some(false) }
    }

    /// The decimal digits of an integer, which may be written as `1000`, `0x3e8` or `1e3`.
    pub(crate) fn whole_number(&self) -> Option<String> {
        let Node::Plain(text) = self else { return None };
        let of_float = || float(text).filter(|float| float.fract() == 0.0);
        // The sum turns -0 into 0.
        let of_float = || of_float().map(|float| format!("{:.0}", float + 0.0));
        integer(text).map(|integer| integer.to_string()).or_else(of_float)
    }

    /// Whether it is null, false, zero, empty, or contains only such values.
    pub(crate) fn is_zero(&self) -> bool {
        match self {
            Node::Null => true,
            Node::Plain(_) => {
                self.bool() == Some(false)
                    || self.whole_number().is_some_and(|digits| digits == "0")
            }
            Node::Text(text) => text.is_empty(),
            Node::List(items) => items.iter().all(Node::is_zero),
            Node::Map(entries) => entries.values().all(Node::is_zero),
        }
    }

    fn count(&self) -> usize {
        1 + match self {
            Node::List(items) => items.iter().map(Node::count).sum(),
            Node::Map(entries) => entries.values().map(Node::count).sum(),
            _ => 0,
        }
    }
}

/// What may be a number, without its underscores.
fn numeral(text: &str) -> Option<String> {
    text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c))
        .then(|| text.replace('_', ""))
}

fn integer(text: &str) -> Option<i128> {
    let text = numeral(text)?;
    let magnitude = i128::from(parse_uint(text.strip_prefix(['-', '+']).unwrap_or(&text)).ok()?);
    Some(if text.starts_with('-') { -magnitude } else { magnitude })
}

fn float(text: &str) -> Option<f64> {
    numeral(text)?.parse().ok().filter(|float: &f64| float.is_finite())
}

#[cfg(test)]
mod tests;
