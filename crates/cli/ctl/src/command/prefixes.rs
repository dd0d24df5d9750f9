//! `tree` and `du`: which keys there are, and what needs the space.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use ctl_core::keyspaces;
use ctl_core::output::{Text, say, shown, size};
use key_tools::store;
use key_tools::usage::{Groups, Measurement, Usage};
use metastore_client::{Client, KeyRange};
use serde_json::json;

/// The tenants that `du` names, so that they fit one line.
const NAMED_TENANTS_MAX: usize = 3;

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
///
/// The sizes include the history since the last compaction, as the quota does. The command reads all of it.
/// It measures one keyspace. Without a prefix, it also names the largest tenants.
#[derive(Args, Debug)]
pub(crate) struct Du {
    #[command(flatten)]
    selection: Selection,
    /// Levels to print.
    #[arg(long, default_value = "1")]
    depth: usize,
    /// Count only the current values.
    #[arg(long)]
    no_history: bool,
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
        let Du { selection: Selection { prefix, separator }, depth, no_history } = self;
        let name = prefix.to_string_lossy().into_owned();
        let prefix = bytes(prefix);
        let group = |key: &[u8]| {
            let rest = String::from_utf8_lossy(key.strip_prefix(prefix.as_slice()).unwrap_or(key));
            let mut group = name.clone();
            group.extend(rest.split_inclusive(separator).take(depth));
            group
        };
        let keys = store::Selection::Prefix(prefix.clone().into());
        let measurement = Measurement { keys, has_history: !no_history, group: &group };
        let cluster = context.connect().await?;
        let groups = measurement.run(&cluster.with_progress()).await?.ok_or_else(|| {
            Failure::error("the keys are compacted faster than they can be read")
                .advise("Choose a longer prefix, or add `--no-history`.")
        })?;
        report_usage(context, &name, groups)?;

        let is_default =
            context.options.keyspace.as_ref().is_none_or(|it| it == keyspaces::DEFAULT);
        let is_whole = name.trim_start_matches(separator).is_empty();
        if is_default && is_whole && !context.wants_json() {
            say_tenants(&cluster.client).await;
        }
        Ok(())
    }
}

/// Names the largest tenants, because they count towards the same quota as `default`.
async fn say_tenants(client: &Client) {
    // etcd has no tenants, and only root of `default` may list them.
    let mut tenants = keyspaces::list(client).await.unwrap_or_default();
    tenants.retain(|it| it.name != keyspaces::DEFAULT && it.size_bytes > 0);
    tenants.sort_by_key(|it| std::cmp::Reverse(it.size_bytes));
    let Some(largest) = tenants.first() else { return };

    let total_bytes = tenants.iter().map(|it| it.size_bytes).fold(0, u64::saturating_add);
    let named = tenants.iter().take(NAMED_TENANTS_MAX);
    let named: Vec<_> = named.map(|it| format!("{} ({})", it.name, size(it.size_bytes))).collect();
    say(format_args!(
        "Tenants take another {} with their history. The largest: {}.\n\
         `du --keyspace {}` looks into one, and `keyspace list` shows all.",
        size(total_bytes),
        named.join(", "),
        largest.name
    ));
}

fn report_usage(context: &Context, prefix: &str, groups: Groups) -> Result<(), Failure> {
    let total = Usage {
        keys: groups.values().map(|it| it.keys).sum(),
        current_bytes: groups.values().map(|it| it.current_bytes).sum(),
        history_bytes: groups.values().map(|it| it.history_bytes).sum(),
    };
    let mut groups: Vec<(String, Usage)> = groups.into_iter().collect();
    groups.sort_by_key(|(_, usage)| std::cmp::Reverse(usage.total_bytes()));
    let mut text = Text::default();
    let mut add = |name: &str, usage: &Usage| {
        let name = shown(name.as_bytes());
        text.line(format_args!("{:>8} {:>9} keys  {name}", size(usage.total_bytes()), usage.keys));
    };
    groups.iter().for_each(|(name, usage)| add(name, usage));
    match groups.len() {
        0 => add(prefix, &total),
        1 => {}
        _ => add("total", &total),
    }
    let prefixes = groups.iter().map(|(name, it)| {
        json!({"prefix": name, "keys": it.keys, "bytes": it.current_bytes, "history_bytes": it.history_bytes})
    });
    let json = json!({
        "keys": total.keys,
        "bytes": total.current_bytes,
        "history_bytes": total.history_bytes,
        "prefixes": prefixes.collect::<Vec<_>>(),
    });
    context.report(&text, &json)?;
    if total.history_bytes > 0 && !context.wants_json() {
        // Scripts take each line of the standard output for a prefix.
        say(format_args!(
            "{} of this is history, which `compaction` removes. `--no-history` leaves it out.",
            size(total.history_bytes)
        ));
    }
    Ok(())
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
    assert_eq!(root.parts["a/"].parts["x/"].bytes, 15);
}
