//! `public-api.txt` lists the public API, so that a review shows each change of it.
//!
//! `UPDATE_GOLDENFILES=1 cargo test -p metastore-client public_api` writes the list. If a line was removed or changed, the
//! next release needs a new major version, or a new minor version before 1.0.
//!
//! The list is made from the text of the sources: the lint `unreachable_pub` makes sure that everything `pub` is public.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

#[test]
fn changes_of_the_public_api_are_listed() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut files = Vec::new();
    collect(&root.join("src"), &mut files);
    files.sort();
    let mut actual = String::new();
    for file in files {
        let text = std::fs::read_to_string(&file).expect("a source file");
        let items = public_items(&text);
        if !items.is_empty() {
            let name = file.strip_prefix(root).expect("it is in the folder").display();
            write!(actual, "{name}\n{}\n", items.concat()).expect("a string can be written");
        }
    }
    let list = root.join("public-api.txt");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(&list, &actual).expect("write the list");
    }
    let expected = std::fs::read_to_string(&list).unwrap_or_default();
    let change = actual.lines().zip(expected.lines()).find(|(actual, expected)| actual != expected);
    assert!(
        actual == expected,
        "the public API has changed; the head of this test says what to do. The first change: {change:?}"
    );
}

fn collect(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).expect("the folder of the sources") {
        let path = entry.expect("an entry").path();
        if path.is_dir() { collect(&path, files) } else { files.push(path) }
    }
}

/// The public items of a file, one in a line. Fields, variants and methods are indented.
fn public_items(text: &str) -> Vec<String> {
    let code = text.split("#[cfg(test)]").next().unwrap_or_default();
    let code = code.split("\n#[test]").next().unwrap_or_default();
    let lines = code.lines().map(str::trim_end);
    // Comments, most attributes, and the bodies of macros.
    let is_item = |line: &&str| {
        let is_other = line.trim_start().starts_with(['/', '#']) && !is_api_attribute(line);
        !line.is_empty() && !is_other && !line.contains('$')
    };
    let mut lines = lines.filter(is_item);
    let (mut items, mut block) = (Vec::<String>::new(), Block::Other);
    // It is listed with its first public method.
    let mut implementation = None;
    let mut attributes = Vec::new();
    while let Some(line) = lines.next() {
        if is_api_attribute(line) {
            attributes.push(finished(line));
            continue;
        }
        let attributes = std::mem::take(&mut attributes);
        if !line.starts_with(' ') {
            block = Block::of(line);
            implementation = line.strip_prefix("impl").map(|_| line);
        }
        let is_member = match block {
            Block::Enum => line.starts_with(' ') && !line.trim_start().starts_with('}'),
            Block::Macro => {
                line.strip_prefix("    ").is_some_and(|rest| !rest.starts_with([' ', '}', ')']))
            }
            Block::Other => line.trim_start().starts_with("pub "),
        };
        let is_listed = is_member
            || line.starts_with("pub ")
            || line.split_once(" for ").is_some_and(|(before, implementor)| {
                let name = implementor.trim_end_matches(" {");
                let is_public = |kind| code.contains(&format!("\npub {kind} {name}"));
                before.starts_with("impl") && (is_public("struct") || is_public("enum"))
            });
        if !is_listed {
            continue;
        }
        let block_line = implementation.take().filter(|block_line| *block_line != line);
        items.extend(block_line.map(finished));
        items.extend(attributes);
        let mut item = line.to_owned();
        if matches!(block, Block::Macro) {
            // Behind it is how the macro implements it.
            item.truncate(item.find(" = ").unwrap_or(item.len()));
        }
        // A declaration may have several lines.
        while is_open(&item, '(', ')') || item.starts_with("pub use") && is_open(&item, '{', '}') {
            let Some(next) = lines.next() else { break };
            item = format!("{item} {}", next.trim());
        }
        items.push(finished(&item));
    }
    items
}

/// Whether the line is an attribute on which the code of users depends.
fn is_api_attribute(line: &str) -> bool {
    ["#[derive(", "#[non_exhaustive"].iter().any(|start| line.trim_start().starts_with(start))
}

fn is_open(item: &str, open: char, close: char) -> bool {
    item.matches(open).count() > item.matches(close).count()
}

fn finished(item: &str) -> String {
    format!("{}\n", item.trim_end_matches([' ', '{', ',']))
}

enum Block {
    Enum,
    /// An invocation, whose lines define public items.
    Macro,
    Other,
}

impl Block {
    fn of(line: &str) -> Block {
        match line {
            _ if line.starts_with("pub enum") => Block::Enum,
            "reasons! {" => Block::Macro,
            _ => Block::Other,
        }
    }
}

#[test]
fn every_public_type_and_function_has_an_example() {
    let mut files = Vec::new();
    collect(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &mut files);
    let texts = files.iter().map(|file| std::fs::read_to_string(file).expect("a source file"));
    let without: Vec<String> = texts.flat_map(|text| items_without_example(&text)).collect();
    assert!(without.is_empty(), "{without:#?}");
}

/// The public types and functions whose documentation has no code. Hidden ones need none, nor do those of a hidden `impl`.
fn items_without_example(text: &str) -> Vec<String> {
    let kinds = ["struct ", "enum ", "trait ", "type ", "const ", "fn ", "async fn "];
    let (mut without, mut documentation, mut is_block_hidden) = (Vec::new(), String::new(), false);
    for line in text.lines() {
        let code = line.trim_start();
        if code.starts_with("///") || code.starts_with("#[") {
            documentation += code;
            continue;
        }
        let is_hidden = documentation.contains("#[doc(hidden)]");
        if !line.is_empty() && !line.starts_with(' ') {
            is_block_hidden = is_hidden;
        }
        let item = code.strip_prefix("pub ").unwrap_or_default();
        let needs_example = kinds.iter().any(|kind| item.starts_with(kind));
        if needs_example && !documentation.contains("```") && !is_hidden && !is_block_hidden {
            without.push(code.to_owned());
        }
        documentation.clear();
    }
    without
}

#[test]
fn items_without_an_example_are_found() {
    let text = "/// A key.\n///\n/// ```\n/// Key::new();\n/// ```\n#[derive(Debug)]\npub struct Key {\n    pub name: u8,\n}\n\n\
                impl Key {\n    /// A key.\n    pub fn new() {}\n\n    /// Waits.\n    #[must_use]\n    pub async fn wait() {}\n\n    \
                fn own() {}\n\n    #[doc(hidden)]\n    pub fn call() {}\n}\n\n\
                #[doc(hidden)]\nimpl Rpc {\n    pub fn once() {}\n\n    pub fn local() {}\n}\n\n/// Why.\npub enum Reason {}\n";
    let expected = ["pub fn new() {}", "pub async fn wait() {}", "pub enum Reason {}"];
    assert_eq!(items_without_example(text), expected);
}

#[test]
fn public_items_are_found_without_their_bodies() {
    let text = "/// A key.\n#[derive(Clone)]\npub struct Key {\n    pub name: String,\n    hidden: u8,\n}\n\nimpl Key {\n    \
                pub fn long(\n        &self,\n    ) -> u8 {\n        1\n    }\n    fn own() {}\n}\n\n\
                impl Other {\n    fn own() {}\n}\n\npub enum Kind {\n    /// One.\n    One,\n}\n\n#[test]\npub fn a() {}\n";
    let expected = [
        "#[derive(Clone)]",
        "pub struct Key",
        "    pub name: String",
        "impl Key",
        "    pub fn long( &self, ) -> u8",
        "pub enum Kind",
        "    One",
    ];
    assert_eq!(public_items(text), expected.map(|item| format!("{item}\n")));
}
