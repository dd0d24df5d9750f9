//! The modules of a product crate do not import each other in a circle. A module may import what its parents define.
//!
//! The imports of a module include those of its children, and a name that a parent only imports counts as an import of its
//! origin. So this is a circle:
//!
//! ```text
//! cli.rs ─▶ command.rs, whose child command/kv.rs ─▶ cluster.rs ─▶ cli.rs
//! ```

use std::collections::{BTreeMap, BTreeSet};

use super::Violation;
use super::source::is_name;
use super::tree::Tree;

/// Crates that have circles. A crate leaves the list when it has none.
const EXEMPT: &[&str] = &["metastore-client", "replication", "state", "storage"];

/// Names that are imported from each other are followed this far.
const REEXPORTS_MAX: usize = 8;

/// A module or an item, from the root of the checkout: `crates`, `cli`, `ctl`, `src`, `cli`, `normalise`.
type Path = Vec<String>;

/// For each module, the modules with the same parent that it or its children import.
type Imports = BTreeMap<String, BTreeSet<String>>;

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let used = used_paths(tree);
    let mut imports = Imports::new();
    for (module, paths) in &used {
        for path in paths.iter().map(|path| origin(&used, path)) {
            if let Some(at) = module.iter().zip(&path).position(|(own, other)| own != other) {
                imports.entry(module[..=at].join("/")).or_default().insert(path[..=at].join("/"));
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

/// The paths that each module names outside of tests, in `use` or elsewhere.
fn used_paths(tree: &Tree) -> BTreeMap<Path, Vec<Path>> {
    let mut used = BTreeMap::new();
    let is_for_tests = |file: &str| file.contains("/tests") || file.contains("/testing");
    for (file, source) in tree.sources().filter(|(file, _)| !is_for_tests(file)) {
        let parts: Vec<&str> = file.trim_end_matches(".rs").split('/').collect();
        let module = match parts[..] {
            ["crates", _, name, ..] if EXEMPT.contains(&name) => continue,
            ["crates", _, _, "src", "lib"] => &parts[..4],
            ["crates", _, _, "src", _, ..] => &parts[..],
            _ => continue,
        };
        let lines = source.code.iter().zip(&source.is_test).filter(|(_, is_test)| !**is_test);
        let code: Vec<&str> = lines.map(|(line, _)| line.as_str()).collect();
        let is_child = |name: &str| tree.text(&format!("{}/{name}.rs", module.join("/"))).is_some();
        let absolute = |path: &String| {
            let names: Vec<&str> = path.split("::").filter(|name| *name != "self").collect();
            let supers = names.iter().take_while(|name| **name == "super").count();
            let (base, rest) = match *names.first()? {
                "crate" => (&module[..4], &names[1..]),
                "super" => (module.get(..module.len().checked_sub(supers)?)?, &names[supers..]),
                name if names.len() > 1 && is_child(name) => (module, &names[..]),
                _ => return None,
            };
            Some(base.iter().chain(rest).map(|name| (*name).to_owned()).collect())
        };
        let paths = written_paths(&code.join("\n")).iter().filter_map(absolute).collect();
        used.insert(module.iter().map(|name| (*name).to_owned()).collect(), paths);
    }
    used
}

/// All words and paths in the code. `a::{b, c::d}` is `a::b` and `a::c::d`.
fn written_paths(code: &str) -> Vec<String> {
    // One prefix for each open brace.
    let (mut paths, mut prefixes, mut word) = (Vec::new(), Vec::<String>::new(), String::new());
    for character in code.chars() {
        if is_name(character) || character == ':' {
            word.push(character);
            continue;
        }
        let path = format!("{}{word}", prefixes.last().map_or("", String::as_str));
        match character {
            '{' if word.ends_with("::") => prefixes.push(path.clone()),
            '{' => prefixes.push(String::new()),
            '}' => drop(prefixes.pop()),
            _ => {}
        }
        if !word.is_empty() && !word.ends_with(':') {
            paths.push(path);
        }
        word.clear();
    }
    paths
}

/// The path at which an item is defined, if `path` leads to a module that has only imported it.
fn origin(used: &BTreeMap<Path, Vec<Path>>, path: &Path) -> Path {
    let imported = |path: &Path| {
        let length = (0..=path.len()).rfind(|length| used.contains_key(&path[..*length]))?;
        let (name, own) = (path.get(length)?, &path[..=length]);
        let is_source = |other: &&Path| other.last() == Some(name) && !other.starts_with(own);
        used[&path[..length]].iter().find(is_source).cloned()
    };
    let steps = std::iter::successors(Some(path.clone()), imported);
    steps.take(REEXPORTS_MAX).last().expect("the path itself is the first one")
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

#[cfg(test)]
mod tests {
    /// The modules of `crates/cli/a/src` that are part of a circle. Without the last file there must be none.
    fn circle(files: &[(&str, &str)]) -> Vec<String> {
        let paths: Vec<String> =
            files.iter().map(|(name, _)| format!("crates/cli/a/src/{name}.rs")).collect();
        let files: Vec<(&str, &str)> =
            paths.iter().zip(files).map(|(path, (_, text))| (path.as_str(), *text)).collect();
        assert_eq!(crate::tidy::found(super::check, &files[..files.len() - 1]), []);
        let found = crate::tidy::found(super::check, &files);
        found.iter().map(|(path, _)| path.replace("crates/cli/a/src/", "")).collect()
    }

    #[test]
    fn a_circle_through_a_child_is_found() {
        let dial = ("peer/dial", "use super::Peers;\nuse crate::open::Running;\n");
        assert_eq!(
            circle(&[dial, ("open", "use crate::{status, peer};\n")]),
            ["open.rs", "peer.rs"]
        );
    }

    #[test]
    fn a_circle_through_a_parent_is_found() {
        let files = [
            ("cli", "use crate::command::Command;\n"),
            ("command", "mod kv;\nenum Command { Get(kv::Get) }\n"),
            ("command/kv", "use crate::{cluster::{Cluster, Context}, failure};\n"),
            ("cluster", "pub(crate) use crate::cli::Options;\n"),
        ];
        assert_eq!(circle(&files), ["cli.rs", "cluster.rs", "command.rs"]);
    }

    #[test]
    fn a_name_that_a_parent_imports_belongs_to_its_origin() {
        let files = [
            ("lib", "pub use audit::Audit;\n"),
            ("audit", "use super::reload::Changes;\n"),
            ("reload", "use super::{Audit, Config};\n"),
        ];
        assert_eq!(circle(&files), ["audit.rs", "reload.rs"]);
    }

    #[test]
    fn a_path_counts_without_use_but_not_in_a_test_or_a_comment() {
        let files = [
            ("complete", "fn keys() { super::command::get(); }\n"),
            (
                "command",
                "// crate::complete::keys\n#[test]\nfn a() {\n    crate::complete::keys();\n}\n",
            ),
            ("command/kv", "#[arg(add = super::super::complete::keys())]\nstruct Get;\n"),
        ];
        assert_eq!(circle(&files), ["command.rs", "complete.rs"]);
    }
}
