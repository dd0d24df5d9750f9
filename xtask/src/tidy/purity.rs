//! The pure crates use no clock, file, socket, thread or random number, and no container with a random order.
//!
//! Clippy bans single functions and types (`clippy.toml`); this check bans whole modules. It applies
//! to everything under `src`, including unit tests. Tests that need more belong to `tests/`.

use super::Violation;
use super::source::is_name;
use super::tree::Tree;

/// Only tests call it.
const EXEMPT: &str = "crates/pure/state/src/testing/search_scale.rs";

const BANNED: &[&str] = &[
    "std::fs",
    "std::net",
    "std::thread",
    "std::process",
    "std::env",
    "tokio",
    "Instant::now",
    "SystemTime",
    "thread_rng",
    "rand::",
    "RandomState",
    "HashMap",
    "HashSet",
];

/// Modules that are banned in `use std::{…}`.
const BANNED_OF_STD: &[&str] = &["fs", "net", "thread", "process", "env"];

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (path, source) in tree.sources() {
        if path == EXEMPT || !is_pure(path) || !path.contains("/src/") {
            continue;
        }
        let mut violation = |line, what: &str| {
            let what = format!("`{what}` in a pure crate");
            found.push(Violation { path: path.to_owned(), line, rule: "purity", what });
        };
        let mut in_std_group = false;
        for (line, code) in source.code_lines() {
            for banned in BANNED.iter().filter(|banned| contains_words(code, banned)) {
                violation(line, banned);
            }
            in_std_group |= code.contains("use std::{");
            if in_std_group {
                for banned in BANNED_OF_STD.iter().filter(|banned| contains_words(code, banned)) {
                    violation(line, &format!("std::{banned}"));
                }
                in_std_group = !code.contains(';');
            }
        }
    }
    found
}

/// Whether a file belongs to a pure crate.
pub(super) fn is_pure(path: &str) -> bool {
    path.starts_with("crates/pure/") || path.starts_with("dev/sim/")
}

/// Whether the code contains these words, and not as part of longer ones.
fn contains_words(code: &str, words: &str) -> bool {
    code.match_indices(words).any(|(start, _)| {
        let before = code[..start].chars().next_back();
        let after = code[start + words.len()..].chars().next();
        let ends = words.ends_with("::") || after.is_none_or(|c| !is_name(c));
        before.is_none_or(|c| !is_name(c)) && ends
    })
}

#[test]
fn banned_modules_are_found_in_pure_crates_only() {
    let text = "use std::{\n    fmt, thread,\n};\n/// std::fs in prose\nfn a() { std::fs::read(\"x\"); }\nlet operand::x = my_tokio;\nlet h: HashMap<u8, u8>;";
    let files = [("crates/pure/state/src/a.rs", text), ("crates/server/storage/src/a.rs", text)];
    let expected = [2, 5, 7].map(|line| ("crates/pure/state/src/a.rs".to_owned(), line));
    assert_eq!(super::found(check, &files), expected);
}
