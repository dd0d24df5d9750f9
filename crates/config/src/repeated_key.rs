//! Finds a key that stands twice in the same section of the configuration file. As in etcd, only the last one counts.

use std::fmt;

use serde_json::Value as Json;
use serde_saphyr::Error;

/// The first such key of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepeatedKey {
    name: String,
    /// `None` if both are on one line.
    first_line: Option<usize>,
    second_line: usize,
}

impl fmt::Display for RepeatedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RepeatedKey { name, first_line, second_line } = self;
        write!(f, "key {name} stands twice in the configuration file, ")?;
        match first_line {
            Some(first_line) => write!(f, "on lines {first_line} and {second_line}")?,
            None => write!(f, "on line {second_line}")?,
        }
        write!(f, ", and only the last one counts")
    }
}

impl RepeatedKey {
    pub(super) fn first_in(text: &str) -> Option<RepeatedKey> {
        let mut options = serde_saphyr::Options::default();
        options.with_snippet = false;
        let parsed = serde_saphyr::from_str_with_options::<Json>(text, options);
        let Err(Error::DuplicateMappingKey { key: Some(name), location }) = parsed else {
            return None;
        };
        let second_line = usize::try_from(location.line()).ok()?;
        // The library names only the second line. Both keys begin in the same column, and no other one with this name is
        // between them in that column.
        let indent = usize::try_from(location.column()).ok()?.checked_sub(1)?;
        let is_same = |line: &str| {
            let key = line.get(indent..).unwrap_or_default().trim_start_matches(['"', '\'']);
            let rest = key.strip_prefix(&name).map(|rest| rest.trim_start_matches(['"', '\'']));
            rest.is_some_and(|rest| rest.trim_start().starts_with(':'))
        };
        let lines: Vec<&str> = text.lines().take(second_line.saturating_sub(1)).collect();
        let first_line = lines.iter().rposition(|line| is_same(line)).map(|index| index + 1);
        Some(RepeatedKey { name, first_line, second_line })
    }
}

#[test]
fn both_lines_are_found() {
    for (text, expected) in [
        ("name: a\nname-x: 1\nname: b\n", Some("on lines 1 and 3")),
        ("a:\n  name: a\nb:\n  name: b\n  x: 1\n  name: c\n", Some("on lines 4 and 6")),
        ("{\n  \"name\": \"a\",\n  \"name\" : \"b\"\n}", Some("on lines 2 and 3")),
        ("{name: a, name: b}", Some("on line 1")),
        ("a:\n  name: a\nb:\n  name: b\n", None),
        ("name: a\n[", None),
    ] {
        let found = RepeatedKey::first_in(text).map(|key| key.to_string());
        let expected = expected.map(|lines| {
            format!(
                "key name stands twice in the configuration file, {lines}, and only the last one counts"
            )
        });
        assert_eq!(found, expected, "{text}");
    }
}
