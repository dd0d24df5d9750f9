//! Links lead to existing files and headings. A link is one of Markdown, or a path of the manual
//! that a message, a comment or a deployment file names.

use std::collections::BTreeSet;

use super::Violation;
use super::tree::Tree;

/// The tests of these rules name pages that do not exist.
const EXEMPT: &str = "xtask/src/tidy/";

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (path, text) in tree.texts("").filter(|(path, _)| !path.starts_with(EXEMPT)) {
        let mut check_link = |line, page: &str, target: &str| {
            if !exists(tree, page, target) {
                let what = format!("a broken link: {target}");
                found.push(Violation { path: path.to_owned(), line, rule: "links", what });
            }
        };

        if path.ends_with(".md") {
            for (number, line) in prose(text) {
                links(line).for_each(|target| check_link(number, path, target));
            }
        }
        for (number, line) in (1..).zip(text.lines()) {
            named_pages(line).for_each(|target| check_link(number, "", target));
        }
    }
    found
}

/// The lines outside code blocks, with their numbers.
fn prose(page: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut in_block = false;
    (1..).zip(page.lines()).filter(move |(_, line)| {
        in_block ^= line.trim_start().starts_with("```");
        !in_block
    })
}

/// The targets of `[text](target)` on a line, without web addresses.
fn links(line: &str) -> impl Iterator<Item = &str> {
    let targets = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains(':'))
}

/// The words of a line like `docs/page.md#heading`, without the targets of Markdown links.
fn named_pages(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split(|it: char| !it.is_ascii_alphanumeric() && !"/.#-_".contains(it));
    words
        .map(|word| word.trim_end_matches('.'))
        .filter(|word| word.starts_with("docs/") && word.contains(".md"))
        .filter(move |word| links(line).all(|target| target != *word))
}

/// Whether the target of a link on `page` exists. Only the anchors of Markdown files are known.
fn exists(tree: &Tree, page: &str, target: &str) -> bool {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = if file.is_empty() { page.to_owned() } else { resolve(page, file) };

    if anchor.is_empty() || !path.ends_with(".md") {
        return tree.exists(&path);
    }
    tree.text(&path).is_some_and(|text| anchors(text).contains(anchor))
}

/// The anchors of the headings as GitHub makes them: a repeated one gets `-1`, `-2` and so on.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, line) in prose(page).filter(|(_, line)| line.starts_with('#')) {
        let mut name = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        name.retain(|it| it.is_alphanumeric() || matches!(it, '-' | '_'));

        let mut anchor = name.clone();
        let mut repeats = 0;
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{name}-{repeats}");
        }
    }
    anchors
}

/// The target of a link as a path from the root.
fn resolve(page: &str, target: &str) -> String {
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    parts.join("/")
}

#[test]
fn a_broken_link_is_found() {
    let page = "[up](../README.md) [gone](gone.md)\n[web](https://a.b/c.md) [here](#here)\n[folder](../crates)\n```\n[code](x)\n```\n[part](b.md#part)\n# Here";
    let files = [
        ("README.md", "[tour](docs/a.md)"),
        ("docs/a.md", page),
        ("docs/b.md", "# Part"),
        ("crates/a/src/lib.rs", ""),
    ];
    assert_eq!(super::found(check, &files), [("docs/a.md".to_owned(), 1)]);
}

#[test]
fn a_missing_heading_is_found() {
    let page = "# A tenant's `root`\n## Limits\n## Limits\n```sh\n# comment\n```\n";
    for (path, text, broken_count) in [
        ("README.md", "[a](docs/a.md#a-tenants-root) [b](docs/a.md#limits-1)", 0),
        ("README.md", "[a](docs/a.md#limits-2)", 1),
        ("docs/b.md", "[a](a.md#comment) [b](#limits)", 2),
        ("docs/b.md", "```text\nSee docs/a.md#gone\n```", 1),
        ("src/a.rs", "// See docs/a.md#limits. 请参阅 docs/a.md。", 0),
        ("src/a.rs", "// https://a.test/docs/gone.md", 0),
        ("src/a.rs", "const ADVICE: &str = \"See docs/a.md#gone\";", 1),
        ("deploy/a.yaml", "runbook_url: docs/gone.md#limits", 1),
    ] {
        let found = super::found(check, &[("docs/a.md", page), (path, text)]);
        assert_eq!(found.len(), broken_count, "{text}");
    }
}
