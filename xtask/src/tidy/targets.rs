//! A crate other than `e2e` has at most one integration binary, and no `#[path]` leads out of a
//! crate.
//!
//! Each binary is linked on its own, with all that it uses. A file that two crates include is compiled twice, and hides a
//! dependency from the table of edges.

use super::Violation;
use super::dead::{is_root, join};
use super::tree::Tree;

/// These tests link no server, and one binary would take too long to compile.
const E2E_BINARIES_MAX: usize = 4;

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for root in tree.crates() {
        let (inside, tests) = (format!("{root}/"), format!("{root}/tests/"));
        let sources = || tree.sources().filter(|(path, _)| path.starts_with(&inside));
        let violation = |path: &str, line, what| Violation {
            path: path.to_owned(),
            line,
            rule: "targets",
            what,
        };
        let binaries =
            sources().filter(|(path, _)| path.starts_with(&tests) && is_root(tree, path));
        let binaries_max = if root == "dev/e2e" { E2E_BINARIES_MAX } else { 1 };
        for (path, _) in binaries.skip(binaries_max) {
            found.push(violation(path, 0, format!("{root} has an integration binary already")));
        }
        for (path, source) in sources() {
            let (folder, _) = path.rsplit_once('/').expect("it is in a crate");
            for (line, target) in source.modules.iter().filter_map(|module| module.path.as_ref()) {
                if !join(folder, target).starts_with(&inside) {
                    found.push(violation(path, *line, format!("{target} is outside of {root}")));
                }
            }
        }
    }
    found
}

#[test]
fn a_second_integration_binary_is_found() {
    let files = [
        ("crates/a/Cargo.toml", ""),
        ("crates/a/tests/many/main.rs", ""),
        ("crates/a/tests/many/part.rs", ""),
        ("crates/a/tests/second.rs", ""),
        ("crates/b/Cargo.toml", ""),
        ("crates/b/tests/only.rs", ""),
    ];
    assert_eq!(super::found(check, &files), [("crates/a/tests/second.rs".to_owned(), 0)]);
}

#[test]
fn a_path_into_another_crate_is_found() {
    let modules =
        "#[path = \"../src/own.rs\"]\nmod own;\n#[path = \"../../ab/src/x.rs\"]\nmod x;\n";
    let files = [("crates/a/Cargo.toml", ""), ("crates/a/tests/one.rs", modules)];
    assert_eq!(super::found(check, &files), [("crates/a/tests/one.rs".to_owned(), 3)]);
}
