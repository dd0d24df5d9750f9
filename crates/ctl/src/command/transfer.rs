//! `export` and `import`: keys as lines of JSON.
//!
//! ```text
//! {"key":"users/alice","value":"1"}
//! {"key":"users/bob","value_base64":"/w=="}       a value that is no text
//! ```

use std::ffi::OsString;
use std::io::BufRead as _;

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::{Exit, Failure};
use ctl_core::input::bytes;
use ctl_core::output::{Change, JsonLine, Text, print_line, shown};
use metastore_client::{Client, Get, KeyRange, Put, Txn};

/// Writes of a transaction, and their bytes: both are below the limits of a server without flags.
const BATCH_WRITES_MAX: usize = 100;
const BATCH_BYTES_MAX: usize = 512 * 1024;

/// Prints keys and values as lines of JSON, all of the same revision. Leases are left out.
#[derive(Args, Debug)]
pub(crate) struct Export {
    /// The prefix of the keys.
    #[arg(default_value = "", hide_default_value = true, add = crate::complete::keys())]
    prefix: OsString,
}

/// Writes the keys that `export` has printed, from standard input.
#[derive(Args, Debug)]
pub(crate) struct Import {
    /// Write nothing, and print which keys are new (`+`) or have another value (`~`).
    #[arg(long)]
    dry_run: bool,
}

impl Export {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = context.connect().await?.client;
        let mut pages = client.pages(KeyRange::prefix(bytes(self.prefix)));
        while let Some(page) = pages.next().await? {
            let mut text = Text::default();
            for kv in page {
                text.line(JsonLine::new(&kv.key, Some(&kv.value)));
            }
            text.print()?;
        }
        Ok(())
    }
}

impl Import {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = context.connect().await?.client;
        let mut batch = Batch::default();
        let finish = async |batch: &mut Batch| match self.dry_run {
            true => batch.compare(&client).await,
            false => batch.write(&client).await,
        };
        let mut count = 0_u64;
        for (index, line) in std::io::stdin().lock().lines().enumerate() {
            let line = line.map_err(|error| Failure::io("read the input", &error))?;
            if line.trim().is_empty() {
                continue;
            }
            let parsed = serde_json::from_str::<JsonLine>(&line).map_err(|error| error.to_string());
            let (key, value) = parsed.and_then(JsonLine::decode).map_err(|why| {
                Failure::new(Exit::InvalidInput, format!("line {}: {why}", index + 1))
                    .advise(format!("The lines before are sound ({count} keys)."))
            })?;
            if !batch.has_room(&key, &value) {
                finish(&mut batch).await?;
            }
            batch.bytes += key.len() + value.len();
            batch.writes.push((key, value));
            count += 1;
        }
        finish(&mut batch).await?;
        print_line(format_args!("{count} keys {}", if self.dry_run { "read" } else { "imported" }))
    }
}

#[derive(Default)]
struct Batch {
    writes: Vec<(Vec<u8>, Vec<u8>)>,
    bytes: usize,
}

impl Batch {
    /// A transaction must not write a key twice.
    fn has_room(&self, key: &[u8], value: &[u8]) -> bool {
        self.writes.len() < BATCH_WRITES_MAX
            && self.bytes + key.len() + value.len() <= BATCH_BYTES_MAX
            && self.writes.iter().all(|(other, _)| other != key)
    }

    /// Prints which of the keys would change.
    async fn compare(&mut self, client: &Client) -> Result<(), Failure> {
        let writes = std::mem::take(self).writes;
        if writes.is_empty() {
            return Ok(());
        }
        let gets = writes.iter().map(|(key, _)| Get::key(key.clone()));
        let now = client.txn(gets.fold(Txn::new(), Txn::then)).await?;
        let mut text = Text::default();
        for (index, (key, value)) in writes.iter().enumerate() {
            let change = match now.get(index).and_then(|answer| answer.first()) {
                None => Change::New,
                Some(kv) if kv.value != *value => Change::Changed,
                Some(_) => continue,
            };
            text.line(format_args!("{change} {}", shown(key)));
        }
        text.print()
    }

    async fn write(&mut self, client: &Client) -> Result<(), Failure> {
        let writes = std::mem::take(self).writes;
        if writes.is_empty() {
            return Ok(());
        }
        let puts = writes.into_iter().map(|(key, value)| Put::new(key, value));
        client.txn(puts.fold(Txn::new(), Txn::then)).await?;
        Ok(())
    }
}
