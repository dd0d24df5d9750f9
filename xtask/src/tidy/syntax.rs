//! Every Rust file can be parsed. In one that cannot, the other rules would see no code or modules.

use super::Violation;
use super::tree::Tree;

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let errors = tree.sources().filter_map(|(path, source)| Some((path, source.error.clone()?)));
    errors
        .map(|(path, (line, what))| Violation { path: path.to_owned(), line, rule: "syntax", what })
        .collect()
}

#[test]
fn a_file_that_is_not_rust_is_found() {
    let files = [("a.rs", "fn a() {}"), ("b.rs", "\nlet b = 1;"), ("c.rs", "\n\nfn c() { \" }")];
    assert_eq!(super::found(check, &files), [("b.rs".to_owned(), 2), ("c.rs".to_owned(), 3)]);
}
