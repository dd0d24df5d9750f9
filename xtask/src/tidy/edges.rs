//! The allowed dependencies between our crates.
//!
//! A new dependency changes the architecture: it needs an entry here, and must point down the table in `ARCHITECTURE.md`.

use super::Violation;
use super::tree::Tree;

/// Each crate, the crates that it may use, and those that only its tests may use. A crate may also use what those of its
/// first list may use. A crate stands after all of them, so there is no circle.
///
/// The crates `features-*` have no code, and need no edge.
const EDGES: &[(&str, &[&str], &[&str])] = &[
    ("mutants", &[], &[]),
    ("key-index", &["mutants"], &[]),
    ("state", &["key-index"], &["state-model"]),
    ("watch", &["state"], &[]),
    ("replication", &["watch"], &[]),
    ("start-plan", &["replication"], &[]),
    ("takeover-plan", &["replication"], &[]),
    ("plans", &[], &[]),
    ("etcd-files", &[], &[]),
    ("thread-group", &[], &[]),
    ("storage", &["etcd-files", "takeover-plan", "thread-group"], &["state-model", "testkit"]),
    ("metastore-proto", &[], &[]),
    ("c-runtime", &[], &[]),
    ("git-commit", &[], &[]),
    ("metastore-dial", &[], &[]),
    ("conventions", &["metastore-dial"], &[]),
    ("key-tools", &["conventions", "metastore-proto", "plans"], &[]),
    ("metastore-certificates", &[], &["testkit"]),
    (
        "metastore-client",
        &["metastore-certificates", "metastore-dial", "metastore-proto"],
        &["testkit"],
    ),
    ("workload", &["metastore-proto"], &[]),
    ("ctl-core", &["key-tools", "etcd-files", "metastore-client"], &[]),
    ("migrate", &["ctl-core"], &[]),
    ("shadow", &["migrate"], &[]),
    ("ctl", &["plans", "shadow", "c-runtime", "workload"], &["testkit"]),
    ("setup", &["conventions"], &[]),
    ("config", &["conventions", "state"], &[]),
    (
        "telemetry",
        &["config", "metastore-dial", "metastore-proto", "thread-group"],
        &["replication"],
    ),
    ("tls", &["metastore-certificates", "telemetry"], &["testkit"]),
    ("admission", &["config", "thread-group"], &[]),
    ("peer-dial", &["tls"], &["testkit"]),
    ("member", &["admission", "peer-dial", "start-plan", "storage"], &["testkit"]),
    ("api", &["key-tools", "member"], &["testkit"]),
    ("frontend", &["api"], &["testkit"]),
    ("console", &["key-tools", "api"], &[]),
    ("backup", &["key-tools", "api"], &[]),
    ("metastore", &["backup", "console", "ctl", "frontend", "git-commit", "setup"], &["testkit"]),
    // For development.
    ("features-base", &[], &[]),
    ("features-shell", &[], &[]),
    ("state-model", &["state"], &[]),
    ("growth", &["replication"], &[]),
    ("sim", &["plans", "start-plan", "takeover-plan"], &[]),
    ("testkit", &["metastore-client"], &[]),
    ("bench", &["testkit", "workload"], &[]),
    ("compat", &["testkit"], &[]),
    ("file-faults", &["testkit"], &[]),
    ("e2e", &["compat"], &["replication", "sim", "state"]),
    ("fuzz", &["frontend"], &[]),
    ("xtask", &[], &[]),
    // The client program in Rust, outside the workspace.
    ("rust", &[], &[]),
];

/// Crates with clocks, sockets, threads, randomness or engines. Only tests and benchmarks of the pure crates may
/// use them.
const IMPURE: &[&str] =
    &["tokio", "tonic", "hyper", "axum", "mio", "rand", "getrandom", "rocksdb", "rustix", "rayon"];

/// Compares all manifests with the table.
pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (path, text) in tree.texts("/Cargo.toml") {
        let folder = path.trim_end_matches("/Cargo.toml");
        let name = folder.rsplit('/').next().unwrap_or(folder);
        let violation = |line, what| Violation { path: path.to_owned(), line, rule: "edges", what };
        let Some((.., tests_use)) = EDGES.iter().find(|(known, ..)| *known == name) else {
            found.push(violation(0, format!("the crate {name} is not in the table of edges")));
            continue;
        };
        for dependency in dependencies(text) {
            let used = dependency.name.as_str();
            let is_ours = EDGES.iter().any(|(known, ..)| *known == used);
            let is_allowed = used.starts_with("features-")
                || may_use(name, used)
                || (dependency.is_for_tests && tests_use.contains(&used));
            if is_ours && !is_allowed {
                found.push(violation(dependency.line, format!("{name} may not use {used}")));
            }
            let is_impure = IMPURE.contains(&used) && !dependency.is_for_tests;
            if super::purity::is_pure(path) && is_impure {
                found.push(violation(dependency.line, format!("{used} in the pure crate {name}")));
            }
        }
    }
    found
}

/// The crates of the server. The tests in `e2e` see them only as a program, so that an edit does not compile those tests again.
const SERVER: &[&str] = &[
    "key-tools",
    "admission",
    "api",
    "backup",
    "config",
    "console",
    "ctl",
    "ctl-core",
    "frontend",
    "member",
    "metastore",
    "migrate",
    "peer-dial",
    "setup",
    "shadow",
    "storage",
    "telemetry",
    "tls",
];

/// Whatever the table says: the product needs nothing in `dev`, and nothing in `dev` links the server.
pub(crate) fn check_development(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (path, text) in tree.texts("/Cargo.toml") {
        for Dependency { name, line, is_for_tests } in dependencies(text) {
            let is_development = tree.text(&format!("dev/{name}/Cargo.toml")).is_some();
            let what = if path.starts_with("crates/") && is_development && !is_for_tests {
                format!("the product depends on dev/{name}")
            } else if is_development && text.contains(&format!("\"{name}/")) && is_for_tests {
                format!("a feature names {name}, which `cargo install` does not have")
            } else if path.starts_with("dev/") && SERVER.contains(&name.as_str()) {
                format!("e2e would link {name}, a crate of the server")
            } else {
                continue;
            };
            found.push(Violation { path: path.to_owned(), line, rule: "edges", what });
        }
    }
    found
}

fn may_use(user: &str, used: &str) -> bool {
    let Some(place) = EDGES.iter().position(|(name, ..)| *name == user) else { return false };
    let is_below = |other: &&&str| EDGES[..place].iter().any(|(name, ..)| name == *other);
    EDGES[place].1.iter().filter(is_below).any(|other| *other == used || may_use(other, used))
}

struct Dependency {
    name: String,
    line: usize,
    is_for_tests: bool,
}

fn dependencies(manifest: &str) -> Vec<Dependency> {
    let mut section = String::new();
    let mut found = Vec::new();
    for (index, raw) in manifest.lines().enumerate() {
        let line = raw.trim();
        if let Some(title) = line.strip_prefix('[') {
            section = title.trim_end_matches(']').to_owned();
            continue;
        }
        let kind = section.rsplit('.').next().unwrap_or_default();
        if !kind.ends_with("dependencies") || line.is_empty() || line.starts_with('#') {
            continue;
        }
        let name = line.split(['=', '.', ' ']).next().unwrap_or_default().to_owned();
        found.push(Dependency { name, line: index + 1, is_for_tests: kind == "dev-dependencies" });
    }
    found
}

#[test]
fn a_dependency_that_is_not_in_the_table_is_found() {
    let files = [
        (
            "crates/pure/state/Cargo.toml",
            "[dependencies]\nbytes = \"1\"\nreplication.workspace = true\n",
        ),
        (
            "crates/pure/replication/Cargo.toml",
            "[dependencies]\nstate.workspace = true\ntokio = \"1\"\n[dev-dependencies]\nrustix = \"1\"\n",
        ),
        (
            "crates/server/api/Cargo.toml",
            "[dependencies]\nconfig.workspace = true\nctl.workspace = true\n",
        ),
        ("crates/extra/Cargo.toml", "[package]\nname = \"extra\"\n"),
    ];
    let expected = [
        ("crates/extra/Cargo.toml", 0),
        ("crates/pure/replication/Cargo.toml", 3),
        ("crates/pure/state/Cargo.toml", 3),
        ("crates/server/api/Cargo.toml", 3),
    ];
    assert_eq!(super::found(check, &files), expected.map(|(path, line)| (path.to_owned(), line)));
}

#[test]
fn a_dependency_between_the_product_and_its_tools_is_found() {
    let files = [
        ("crates/server/api/Cargo.toml", "[dependencies]\ntestkit.workspace = true\n"),
        ("crates/server/tls/Cargo.toml", "[dev-dependencies]\ntestkit.workspace = true\n"),
        ("crates/x/Cargo.toml", "[features]\na = [\"e2e/a\"]\n[dev-dependencies]\ne2e = \"1\"\n"),
        (
            "dev/e2e/Cargo.toml",
            "[dev-dependencies]\nreplication.workspace = true\ntls.workspace = true\n",
        ),
        ("dev/testkit/Cargo.toml", "[dependencies]\nconfig.workspace = true\n"),
    ];
    let expected = [
        ("crates/server/api/Cargo.toml", 2),
        ("crates/x/Cargo.toml", 4),
        ("dev/e2e/Cargo.toml", 3),
        ("dev/testkit/Cargo.toml", 2),
    ];
    assert_eq!(
        super::found(check_development, &files),
        expected.map(|(path, line)| (path.to_owned(), line))
    );
}
