//! `diff`: what has changed between two revisions.
//!
//! Both revisions are read without values and compared key by key. Values are read only of keys that have changed.

use std::ffi::OsString;

use clap::Args;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use ctl_core::options::integer;
use ctl_core::output::{Change, Text, inline_value, print_json, shown};
use key_tools::differences::{Pair, Pairs};
use key_tools::json_line::JsonLine;
use key_tools::store::{Selection, Store as _, newest_revision};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::mvccpb::KeyValue;
use serde_json::json;

/// Prints the keys that differ between two revisions, with their values.
///
/// `+` stands for a new key, `-` for a deleted one, and `~` for a changed one. `history KEY` prints all changes of a key.
#[derive(Args, Debug)]
pub(crate) struct Diff {
    #[arg(value_parser = integer)]
    from: i64,
    /// The newest revision by default.
    #[arg(value_parser = integer, default_value = "0", hide_default_value = true)]
    to: i64,
    /// Only keys with this prefix.
    #[arg(long, default_value = "", hide_default_value = true, add = crate::complete::keys())]
    prefix: OsString,
    /// Without the values.
    #[arg(long)]
    keys_only: bool,
}

impl Diff {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let cluster = context.connect().await?;
        let keys = Selection::Prefix(bytes(self.prefix).into());
        let newest = newest_revision(&cluster, &keys).await?;
        let [from, to] = [self.from, self.to].map(|it| if it > 0 { it } else { newest });
        let mut pairs =
            Pairs::new(cluster.list(&keys, from, false), cluster.list(&keys, to, false));
        while let Some(Pair { mut old, mut new }) = pairs.next().await? {
            let (change, key) = match (&old, &new) {
                (Some(old), Some(new)) if old.mod_revision == new.mod_revision => continue,
                (Some(_), Some(new)) => (Change::Changed, new.key.clone()),
                (Some(old), None) => (Change::Deleted, old.key.clone()),
                (None, Some(new)) => (Change::New, new.key.clone()),
                (None, None) => unreachable!("one of the lists has the key"),
            };
            if !self.keys_only {
                old = with_value(&cluster, old, from).await?;
                new = with_value(&cluster, new, to).await?;
            }
            let [old, new] = [old, new].map(|kv| kv.map(|kv| kv.value));
            if context.wants_json() {
                let line = |value: Option<_>| {
                    value.map(|it| JsonLine::new(&key, (!self.keys_only).then_some(it)))
                };
                print_json(&json!({"old": line(old.as_deref()), "new": line(new.as_deref())}))?;
                continue;
            }

            let mut line = shown(&key).into_owned();
            if !self.keys_only {
                let values: Vec<String> =
                    [old, new].iter().flatten().map(|it| inline_value(it)).collect();
                line = format!("{line} {}", values.join(" -> "));
            }

            let mut text = Text::default();
            text.change(change, line);
            text.print()?;
        }
        Ok(())
    }
}

async fn with_value(
    cluster: &Cluster,
    kv: Option<KeyValue>,
    revision: i64,
) -> Result<Option<KeyValue>, Failure> {
    let Some(KeyValue { key, .. }) = kv else { return Ok(None) };
    Ok(cluster.call(pb::RangeRequest { key, revision, ..Default::default() }).await?.kvs.pop())
}
