//! `history` and `changes`: what has happened to a key, or to a prefix.

use std::ffi::OsString;
use std::time::SystemTime;

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use ctl_core::output::{Format, Text, inline_value, json, print_json, print_line, say, shown};
use key_tools::changes::{Change, Search};
use key_tools::history;
use key_tools::json_line::JsonLine;
use key_tools::store::{Selection, newest_revision};
use metastore_proto::mvccpb::Event;
use serde_json::json;

use crate::revision_times::times_of;

/// Prints every change of a key that is still stored, with its revision.
#[derive(Args, Debug)]
pub(crate) struct History {
    #[arg(add = crate::complete::keys())]
    key: OsString,
}

impl History {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let output = context.output()?;
        let cluster = context.connect().await?;
        let key = bytes(self.key).into();
        let last = newest_revision(&cluster, &Selection::Key(Clone::clone(&key))).await?;
        let print = |event: Event| {
            let (revision, kind) = (history::revision(&event), event.r#type().as_str_name());
            match (output.format, &event.kv) {
                (Format::Simple, Some(kv)) if kind == "PUT" => {
                    print_line(format_args!("{revision}  {kind} {}", inline_value(&kv.value)))
                }
                (Format::Simple, _) => print_line(format_args!("{revision}  {kind}")),
                (Format::Json, _) => print_line(json::message(&event, false)),
                _ => Err(output.unsupported()),
            }
        };
        history::of_key(&cluster, &key, last, print).await?.into_iter().for_each(say_compacted);
        Ok(())
    }
}

fn say_compacted(revision: i64) {
    say(format_args!("The changes before revision {revision} are deleted."));
}

/// Prints the recent changes, with their revisions and times. A mass deletion is one line.
///
/// `undo REVISION` takes a line back. Give it the same prefix and --deletions.
#[derive(Args, Debug)]
pub(crate) struct Changes {
    /// The prefix of the keys.
    #[arg(default_value = "", hide_default_value = true, add = crate::complete::keys())]
    prefix: OsString,
    /// The number of lines.
    #[arg(long, default_value = "20", value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Only deletions.
    #[arg(long)]
    deletions: bool,
}

impl Changes {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let context = &context.with_password_asked()?;
        let cluster = context.connect().await?;
        let is_filtered = self.deletions || !self.prefix.is_empty();
        let keys = Selection::Prefix(bytes(self.prefix).into());
        let search = Search {
            keys: context.readable(&cluster, keys).await?,
            changes_max: self.limit as usize,
            only_deletions: self.deletions,
            until: None,
        };
        let recent = search.run(&cluster.with_progress()).await?;
        let revisions: Vec<i64> = recent.changes.iter().map(|it| it.first_revision).collect();
        let changes = recent.changes.iter().zip(times_of(context, &revisions).await);
        if context.wants_json() {
            return print_json(&json!({
                "changes": changes.map(|(change, time)| as_json(change, time)).collect::<Vec<_>>(),
                "compact_revision": recent.compacted,
                "has_older": recent.has_older,
            }));
        }
        recent.compacted.into_iter().for_each(say_compacted);
        if is_filtered && recent.changes.iter().any(|it| it.last_revision > it.first_revision) {
            say(
                "A range of revisions may contain other changes too. Give `undo` the same filters as this command.",
            );
        }
        let mut text = Text::default();
        let width =
            recent.changes.iter().map(|it| it.revisions().to_string().len()).max().unwrap_or(0);
        for (change, time) in changes {
            let time = time.map_or("-".to_owned(), key_tools::time::text);
            text.line(format_args!(
                "{:<width$}  {time:<20}  {}",
                change.revisions().to_string(),
                summary(change)
            ));
        }
        text.print()
    }
}

fn summary(change: &Change) -> String {
    let prefix = shown(&change.prefix);
    let what = match (change.puts, change.deletions) {
        (1, 0) => return format!("PUT {prefix}"),
        (0, 1) => return format!("DELETE {prefix}"),
        (puts, 0) => format!("PUT {puts} keys"),
        (0, deletions) => format!("DELETE {deletions} keys"),
        (puts, deletions) => format!("PUT {puts} and DELETE {deletions} keys"),
    };
    if prefix.is_empty() { what } else { format!("{what} with the prefix {prefix}") }
}

fn as_json(change: &Change, time: Option<SystemTime>) -> serde_json::Value {
    let mut object = json!(JsonLine::new(&change.prefix, None));
    object["is_prefix"] = (change.keys() > 1).into();
    object["first_revision"] = change.first_revision.into();
    object["last_revision"] = change.last_revision.into();
    object["time"] = time.map(key_tools::time::text).into();
    object["puts"] = change.puts.into();
    object["deletions"] = change.deletions.into();
    object
}
