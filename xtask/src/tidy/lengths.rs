//! The maximum length of crates, files and functions.

use super::Violation;
use super::tree::Tree;

/// One screen.
const FUNCTION_LINES_MAX: usize = 70;
/// Longer files cause a remark.
const FILE_LINES_REMARK: usize = 600;
/// Tests do not count.
const FILE_LINES_MAX: usize = 1000;
/// A larger crate has more than one job, and takes too long from an edit to its tests. Tests do not count.
const CRATE_LINES_MAX: usize = 17_000;

/// Reports the files and functions that are too long.
pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (path, source) in tree.sources() {
        let mut violation = |line: usize, name: &str, lines_count: usize| {
            let what = format!("{name} has {lines_count} lines: split it");
            found.push(Violation { path: path.to_owned(), line, rule: "length", what });
        };
        let length = file_length(source);
        if length > FILE_LINES_MAX {
            violation(0, path, length);
        }
        for function in &source.functions {
            if function.lines_count > FUNCTION_LINES_MAX && !source.is_test_line(function.line) {
                let name = format!("{path}::{}", function.name);
                violation(function.line, &name, function.lines_count);
            }
        }
    }
    found
}

/// Reports the crates that are too long.
pub(crate) fn check_crates(tree: &Tree) -> Vec<Violation> {
    let violation = |root: &str| {
        let inside = format!("{root}/");
        let sources = tree.sources().filter(|(path, _)| path.starts_with(&inside));
        let lines_count: usize = sources.map(|(_, source)| file_length(source)).sum();
        let what = format!("{root} has {lines_count} lines without tests: split it");
        let path = format!("{root}/Cargo.toml");
        (lines_count > CRATE_LINES_MAX).then_some(Violation { path, line: 0, rule: "length", what })
    };
    tree.crates().filter_map(violation).collect()
}

/// Files that are long, but below the limit.
pub(crate) fn remarks(tree: &Tree) -> Vec<String> {
    let lengths = tree.sources().map(|(path, source)| (path, file_length(source)));
    let long = lengths.filter(|(_, length)| (FILE_LINES_REMARK..=FILE_LINES_MAX).contains(length));
    long.map(|(path, length)| format!("{path} has {length} lines: consider splitting it")).collect()
}

/// The number of lines without tests.
fn file_length(source: &super::source::Source) -> usize {
    source.is_test.iter().filter(|is_test| !**is_test).count()
}

#[cfg(test)]
fn function_of(lines_count: usize) -> String {
    format!("fn long() {{\n{}}}\n", "    a();\n".repeat(lines_count - 2))
}

#[test]
fn a_long_function_and_a_long_file_are_found() {
    let (fits, long) = (function_of(FUNCTION_LINES_MAX), function_of(FUNCTION_LINES_MAX + 1));
    let file = "// x\n".repeat(FILE_LINES_MAX + 1);
    let tests = format!("#[cfg(test)]\nmod tests {{\n{file}{long}}}\n");
    let files = [("a.rs", fits.as_str()), ("b.rs", &long), ("c.rs", &file), ("d.rs", &tests)];
    let expected = [("b.rs".to_owned(), 1), ("c.rs".to_owned(), 0)];
    assert_eq!(super::found(check, &files), expected);
}

#[test]
fn a_long_crate_is_found() {
    let half = "\n".repeat(CRATE_LINES_MAX / 2 - 1);
    let places = |third: &str| {
        let files =
            [("a/Cargo.toml", ""), ("a/src/x.rs", &half), ("a/src/y.rs", &half), (third, "")];
        super::found(check_crates, &files)
    };
    assert_eq!(places("a/src/z.rs"), [("a/Cargo.toml".to_owned(), 0)]);
    assert_eq!(places("a/tests/z.rs"), []);
}

#[test]
fn a_long_file_causes_a_remark() {
    let file = "// x\n".repeat(FILE_LINES_REMARK);
    assert_eq!(remarks(&Tree::of(&[("a.rs", &file), ("b.rs", "")])).len(), 1);
}
