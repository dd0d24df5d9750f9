//! Reads the YAML that Helm renders. It does not support aliases or tags.

use granit_parser::{Event, Parser, ScalarStyle, StrInput};
use serde_json::Value;

/// The documents that are not empty.
pub fn documents(text: &str) -> Vec<Value> {
    let mut parser = Parser::new_from_str(text);
    std::iter::from_fn(|| next_value(&mut parser)).filter(Value::is_object).collect()
}

/// The items of a list, which may be missing.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

#[track_caller]
pub fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

/// `None` at the end of a list, a mapping or the text.
fn next_value<'a>(parser: &mut Parser<'a, StrInput<'a>>) -> Option<Value> {
    loop {
        return Some(match parser.next_event()?.expect("valid YAML").0 {
            Event::Scalar { value, style: ScalarStyle::Plain { .. }, .. } => match &*value {
                "" | "~" => Value::Null,
                plain => serde_json::from_str(plain).unwrap_or_else(|_| plain.into()),
            },
            Event::Scalar { value, .. } => Value::from(&*value),
            Event::SequenceStart { .. } => std::iter::from_fn(|| next_value(parser)).collect(),
            Event::MappingStart { .. } => {
                let entry = || Some((text(&next_value(parser)?).to_owned(), next_value(parser)?));
                Value::Object(std::iter::from_fn(entry).collect())
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } | Event::StreamEnd { .. } => {
                return None;
            }
            Event::Alias { .. } => panic!("aliases are not supported"),
            _ => continue,
        });
    }
}
