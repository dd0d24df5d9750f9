//! Project rules that neither the compiler nor clippy checks.
//!
//! ```text
//! crates/pure/state/src/lease.rs:40: purity: `std::thread` in a pure crate
//! └─ file and line              └─ rule └─ violation
//! ```
//!
//! A check reads a [`tree::Tree`] of files, from disk or from a test. Every rule has a test with a violation.
//! The checks work on text and syntax; a rule that needs types belongs to clippy.

mod dead;
mod edges;
mod links;
mod purity;
mod source;
mod syntax;
pub(crate) mod tree;

use std::fmt;

use tree::Tree;

/// A violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Violation {
    /// The file, relative to the checkout.
    pub(crate) path: String,
    /// The line, counted from 1; 0 means the whole file.
    pub(crate) line: usize,
    /// The name of the rule.
    pub(crate) rule: &'static str,
    pub(crate) what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Violation { path, line, rule, what } = self;
        match line {
            0 => write!(f, "{path}: {rule}: {what}"),
            _ => write!(f, "{path}:{line}: {rule}: {what}"),
        }
    }
}

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut violations: Vec<_> = CHECKS.iter().flat_map(|check| check(tree)).collect();
    violations.sort();
    violations
}

const CHECKS: &[fn(&Tree) -> Vec<Violation>] = &[
    dead::check,
    edges::check,
    edges::check_development,
    links::check,
    purity::check,
    syntax::check,
];

/// The violations that a check finds in these files.
#[cfg(test)]
fn found(check: fn(&Tree) -> Vec<Violation>, files: &[(&str, &str)]) -> Vec<(String, usize)> {
    check(&Tree::of(files)).into_iter().map(|found| (found.path, found.line)).collect()
}

#[test]
fn the_project_is_tidy() {
    let violations = check(&Tree::read(&crate::root()).expect("read the checkout"));
    let lines: Vec<String> = violations.iter().map(Violation::to_string).collect();
    assert!(lines.is_empty(), "\n{}", lines.join("\n"));
}
