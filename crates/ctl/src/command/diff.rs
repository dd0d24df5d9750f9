//! `diff`: what has changed between two revisions.
//!
//! Both revisions are read without values and compared key by key. Values are read only of keys that have changed.

use std::cmp::Ordering;
use std::ffi::OsString;
use std::vec::IntoIter;

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use ctl_core::options::integer;
use ctl_core::output::{Change, print_line, quoted, shown};
use metastore_client::{Client, Get, KeyRange, KeyValue, Pages};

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
        let client = context.connect().await?.client;
        let range = KeyRange::prefix(bytes(self.prefix));
        let mut old = Keys::open(&client, &range, self.from).await?;
        let mut new = Keys::open(&client, &range, self.to).await?;
        loop {
            let order = match (&old.next, &new.next) {
                (None, None) => return Ok(()),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(before), Some(after)) => before.key.cmp(&after.key),
            };
            let before = if order.is_le() { old.advance().await? } else { None };
            let after = if order.is_ge() { new.advance().await? } else { None };
            let (change, key) = match (&before, &after) {
                (Some(before), Some(after)) if before.mod_revision == after.mod_revision => {
                    continue;
                }
                (Some(_), Some(after)) => (Change::Changed, &after.key),
                (Some(before), None) => (Change::Deleted, &before.key),
                (None, Some(after)) => (Change::New, &after.key),
                (None, None) => unreachable!("one of them has the smaller key"),
            };
            let name = shown(key);
            if self.keys_only {
                print_line(format_args!("{change} {name}"))?;
            } else {
                let values = [old.value(&before).await?, new.value(&after).await?];
                let values: Vec<String> = values.into_iter().flatten().collect();
                print_line(format_args!("{change} {name} {}", values.join(" -> ")))?;
            }
        }
    }
}

/// The keys of one revision, one after the other.
struct Keys {
    client: Client,
    pages: Pages,
    page: IntoIter<KeyValue>,
    /// The next key; `None` at the end.
    next: Option<KeyValue>,
}

impl Keys {
    async fn open(client: &Client, range: &KeyRange, revision: i64) -> Result<Keys, Failure> {
        let get = Get::range(range.clone()).revision(revision).keys_only();
        let (client, pages) = (client.clone(), client.pages(get));
        let mut keys = Keys { client, pages, page: Vec::new().into_iter(), next: None };
        keys.advance().await?;
        Ok(keys)
    }

    /// Takes the next key.
    async fn advance(&mut self) -> Result<Option<KeyValue>, Failure> {
        let mut following = self.page.next();
        if following.is_none() {
            self.page = self.pages.next().await?.unwrap_or_default().into_iter();
            following = self.page.next();
        }
        Ok(std::mem::replace(&mut self.next, following))
    }

    /// The value of one of these keys, in quotes.
    async fn value(&self, key: &Option<KeyValue>) -> Result<Option<String>, Failure> {
        let Some(kv) = key else { return Ok(None) };
        let get = Get::key(kv.key.clone()).revision(self.pages.revision());
        let answer = self.client.get(get).await?;
        Ok(answer.first().map(|kv| quoted(&kv.value)))
    }
}
