//! The modules of a crate do not import each other in a circle. A module may import from its parents.

use std::collections::{BTreeMap, BTreeSet};

use super::Violation;
use super::tree::Tree;

const CRATES: &[&str] = &[
    "admission",
    "api",
    "backup",
    "config",
    "frontend",
    "member",
    "metastore",
    "telemetry",
    "tls",
];

/// For each module, the modules with the same parent that it or its children import.
type Imports = BTreeMap<String, BTreeSet<String>>;

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut imports = Imports::new();
    for (path, text) in tree.texts(".rs").filter(|(path, _)| !path.contains("/tests")) {
        let module: Vec<&str> = path.trim_end_matches(".rs").split('/').collect();
        if !matches!(module[..], ["crates", name, "src", _, ..] if CRATES.contains(&name)) {
            continue;
        }
        for used in used_paths(&module, text) {
            if let Some(at) = module.iter().zip(&used).position(|(own, other)| own != other) {
                imports.entry(module[..=at].join("/")).or_default().insert(used[..=at].join("/"));
            }
        }
    }
    let mut found = Vec::new();
    for (module, imported) in &imports {
        for other in imported.iter().filter(|other| reaches(&imports, other, module)) {
            let what = format!("it imports {other}, whose imports lead back to it");
            found.push(Violation { path: format!("{module}.rs"), line: 0, rule: "cycles", what });
        }
    }
    found
}

/// What a file imports from its crate outside of tests, as paths from the root of the checkout.
fn used_paths<'a>(module: &[&'a str], text: &'a str) -> Vec<Vec<&'a str>> {
    let mut paths = Vec::new();
    for (statement, _) in text.split("\nuse ").skip(1).filter_map(|rest| rest.split_once(';')) {
        let (base, rest) = match statement.split_once("::") {
            Some(("crate", rest)) => (&module[..3], rest),
            Some(("super", rest)) => (&module[..module.len() - 1], rest),
            _ => continue,
        };
        let (prefix, names) = rest.trim_end_matches('}').split_once('{').unwrap_or(("", rest));
        for name in names.split(',') {
            let words = prefix.split_terminator("::").chain(name.trim().split("::"));
            paths.push(base.iter().copied().chain(words).collect());
        }
    }
    paths
}

fn reaches(imports: &Imports, from: &String, to: &String) -> bool {
    let (mut seen, mut next) = (BTreeSet::new(), vec![from]);
    while let Some(module) = next.pop() {
        if seen.insert(module) {
            next.extend(imports.get(module).into_iter().flatten());
        }
    }
    seen.contains(to)
}

#[test]
fn a_circle_through_a_child_is_found() {
    let files = [
        ("crates/member/src/open.rs", "\nuse crate::{status, peer};"),
        ("crates/member/src/peer/dial.rs", "\nuse super::Peers;\nuse crate::open::Running;"),
    ];
    assert_eq!(super::found(check, &files).len(), 2);
    assert_eq!(super::found(check, &files[1..]), []);
}
