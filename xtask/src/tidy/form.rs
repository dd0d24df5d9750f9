//! Rules about single lines.
//!
//! | rule | why |
//! |---|---|
//! | no `{source}` in `#[error]` | the caller prints the whole chain, so that the cause would appear twice |
//! | `#[ignore = "make test-full runs it: …"]`, or `test-all` | the test needs more than `make test` has, and is not switched off |
//! | no `#[should_panic]` | it passes for any panic: catch the panic and check it |
//! | `TODO until <condition>: …` | the condition says when it must be done |

use super::Violation;
use super::source::is_name;
use super::tree::Tree;

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (path, source) in tree.sources() {
        for (index, code) in source.code.iter().enumerate() {
            let line = index + 1;
            let mut violation = |what: &str| {
                let what = what.to_owned();
                found.push(Violation { path: path.to_owned(), line, rule: "form", what });
            };
            if code.contains("#[error(") && source.lines[index].contains("{source") {
                violation("the cause is `source` and not part of the message");
            }
            if code.contains("#[ignore") && !source.lines[index].contains("= \"make test-") {
                violation("an ignored test that does not say which task runs it, and why");
            }
            if code.contains("#[should_panic") {
                violation("`should_panic` passes for any panic");
            }
            if let Some(what) = unfinished(&source.comments[index]) {
                violation(what);
            }
        }
    }
    found
}

/// Finds unfinished work that does not say when it can be done.
fn unfinished(comment: &str) -> Option<&'static str> {
    let mut words = comment.split(|c: char| !is_name(c)).filter(|word| !word.is_empty());
    while let Some(word) = words.next() {
        match word {
            "TODO" if words.next() != Some("until") || !comment.contains(": ") => {
                return Some("a TODO without a condition: `TODO until <condition>: …`");
            }
            "FIXME" | "XXX" => return Some("use `TODO until <condition>: …`"),
            _ => {}
        }
    }
    None
}

#[test]
fn a_violation_of_each_rule_is_found() {
    let lines = [
        "#[error(\"read: {source}\")]",
        "#[error(\"read {name}\")]",
        "#[ignore = \"slow\"]",
        "#[should_panic]",
        "// TODO: later",
        "// TODO until engines have views: copy less",
        "// FIXME",
        "let todo = TODO;",
        "#[ignore = \"make test-full runs it: it needs Go\"]",
    ];
    let expected = [1, 3, 4, 5, 7].map(|line| ("a.rs".to_owned(), line));
    assert_eq!(super::found(check, &[("a.rs", &lines.join("\n"))]), expected);
}
