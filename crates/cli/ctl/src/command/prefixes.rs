//! `tree` and `du`: which keys there are, and what needs the space.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use ctl_core::output::{Text, shown, size};
use metastore_client::{Client, KeyRange};
use serde_json::json;

#[derive(Args, Debug)]
struct Selection {
    /// The prefix of the keys.
    #[arg(default_value = "", hide_default_value = true, add = crate::complete::keys())]
    prefix: OsString,
    /// What separates the parts of a key.
    #[arg(long, default_value = "/")]
    separator: char,
}

/// Prints keys as a tree.
#[derive(Args, Debug)]
pub(crate) struct Tree {
    #[command(flatten)]
    selection: Selection,
    /// Levels to print.
    #[arg(long, default_value = "3")]
    depth: usize,
}

/// Prints how much space keys and values need, by prefix.
#[derive(Args, Debug)]
pub(crate) struct Du {
    #[command(flatten)]
    selection: Selection,
    /// Levels to print.
    #[arg(long, default_value = "1")]
    depth: usize,
}

/// The keys with a common beginning.
#[derive(Debug, Default)]
struct Node {
    keys: u64,
    bytes: u64,
    /// The next parts of the keys. A part that has others below it ends with the separator.
    parts: BTreeMap<String, Node>,
}

impl Node {
    async fn read(client: &Client, selection: Selection, depth: usize) -> Result<Node, Failure> {
        let prefix = bytes(selection.prefix);
        let range = KeyRange::prefix(prefix.clone());
        let mut root = Node::default();
        let mut pages = client.pages(range);
        while let Some(page) = pages.next().await? {
            for kv in page {
                let rest = kv.key.strip_prefix(prefix.as_slice()).unwrap_or(&kv.key);
                let rest = String::from_utf8_lossy(rest);
                let bytes = (kv.key.len() + kv.value.len()) as u64;
                root.add(rest.split_inclusive(selection.separator).take(depth), bytes);
            }
        }
        Ok(root)
    }

    fn add<'a>(&mut self, parts: impl Iterator<Item = &'a str>, bytes: u64) {
        let mut node = self;
        node.keys += 1;
        node.bytes += bytes;
        for part in parts {
            node = node.parts.entry(part.to_owned()).or_default();
            node.keys += 1;
            node.bytes += bytes;
        }
    }

    fn add_tree(&self, text: &mut Text, indent: &str, separator: char) {
        let last = self.parts.len().saturating_sub(1);
        for (index, (name, node)) in self.parts.iter().enumerate() {
            let (branch, below) =
                if index == last { ("└── ", "    ") } else { ("├── ", "│   ") };
            let is_cut = node.parts.is_empty() && name.ends_with(separator);
            let count = if is_cut { format!(" ({} keys)", node.keys) } else { String::new() };
            text.line(format_args!("{indent}{branch}{}{count}", shown(name.as_bytes())));
            node.add_tree(text, &format!("{indent}{below}"), separator);
        }
    }

    fn as_json(&self, name: &str) -> serde_json::Value {
        let parts: Vec<_> = self.parts.iter().map(|(name, node)| node.as_json(name)).collect();
        json!({"name": name, "keys": self.keys, "bytes": self.bytes, "parts": parts})
    }

    /// The prefixes without others below them.
    fn leaves<'a>(&'a self, name: &str, leaves: &mut Vec<(String, &'a Node)>) {
        if self.parts.is_empty() {
            leaves.push((name.to_owned(), self));
        }
        for (part, node) in &self.parts {
            node.leaves(&format!("{name}{part}"), leaves);
        }
    }
}

impl Tree {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = context.connect().await?.client;
        let mut text = Text::default();
        text.key(self.selection.prefix.as_encoded_bytes());
        let (name, separator) =
            (self.selection.prefix.to_string_lossy().into_owned(), self.selection.separator);
        let root = Node::read(&client, self.selection, self.depth).await?;
        root.add_tree(&mut text, "", separator);
        text.line(format_args!("{} keys", root.keys));
        context.report(&text, &root.as_json(&name))
    }
}

impl Du {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = context.connect().await?.client;
        let name = self.selection.prefix.to_string_lossy().into_owned();
        let root = Node::read(&client, self.selection, self.depth).await?;
        let mut leaves = Vec::new();
        root.leaves(&name, &mut leaves);
        leaves.sort_by_key(|(_, node)| std::cmp::Reverse(node.bytes));
        let mut text = Text::default();
        let mut add = |name: &str, node: &Node| {
            let name = shown(name.as_bytes());
            text.line(format_args!("{:>8} {:>9} keys  {name}", size(node.bytes), node.keys));
        };
        leaves.iter().for_each(|(name, node)| add(name, node));
        if leaves.len() > 1 {
            add("total", &root);
        }
        let prefixes = leaves.iter().filter(|(_, node)| node.keys > 0);
        let prefixes =
            prefixes.map(|(name, it)| json!({"prefix": name, "keys": it.keys, "bytes": it.bytes}));
        let prefixes: Vec<_> = prefixes.collect();
        context
            .report(&text, &json!({"keys": root.keys, "bytes": root.bytes, "prefixes": prefixes}))
    }
}

#[test]
fn keys_are_counted_by_prefix() {
    let mut root = Node::default();
    for (key, bytes) in [("a/x/1", 10), ("a/x/2", 5), ("a/y", 1), ("b", 2)] {
        root.add(key.split_inclusive('/').take(2), bytes);
    }
    let mut text = Text::default();
    root.add_tree(&mut text, "", '/');
    let expected = "├── a/\n│   ├── x/ (2 keys)\n│   └── y\n└── b\n";
    assert_eq!(String::from_utf8_lossy(text.as_bytes()), expected);
    let mut leaves = Vec::new();
    root.leaves("", &mut leaves);
    let leaves: Vec<_> = leaves.iter().map(|(name, node)| (name.as_str(), node.bytes)).collect();
    assert_eq!(leaves, [("a/x/", 15), ("a/y", 1), ("b", 2)]);
}
