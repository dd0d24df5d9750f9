//! `history` and `restore`: what a key was, and how to get it back.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use ctl_core::options::integer;
use ctl_core::output::{Format, Text, json, print_line, quoted, say, shown};
use metastore_client::{Compare, Get, Put, Txn};
use metastore_proto::etcdserverpb as pb;

use super::watch::Watches;

/// A member answers a request for progress after it has sent the whole history, and ignores it before.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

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
        let key = bytes(self.key);
        let mut request =
            pb::WatchCreateRequest { key: key.into(), start_revision: 1, ..Default::default() };
        let mut watches = Watches::open(&cluster, request.clone(), Vec::new()).await?;
        loop {
            let response = tokio::select! {
                response = watches.next() => response?,
                () = tokio::time::sleep(PROGRESS_INTERVAL) => {
                    watches.request_progress().await;
                    continue;
                }
            };
            if response.compact_revision > 0 {
                let oldest = response.compact_revision;
                say(format_args!("The changes before revision {oldest} are deleted."));
                request.start_revision = oldest;
                watches = Watches::open(&cluster, request.clone(), Vec::new()).await?;
                continue;
            }
            if response.canceled {
                return Err(Failure::error(response.cancel_reason));
            }
            if response.created {
                continue;
            }
            if response.events.is_empty() {
                return Ok(());
            }
            let mut text = Text::default();
            for event in &response.events {
                let kv = event.kv.clone().unwrap_or_default();
                let (revision, kind) = (kv.mod_revision, event.r#type().as_str_name());
                match output.format {
                    Format::Simple if kind == "PUT" => {
                        text.line(format_args!("{revision}  {kind} {}", quoted(&kv.value)));
                    }
                    Format::Simple => text.line(format_args!("{revision}  {kind}")),
                    Format::Json => text.line(json::message(event, false)),
                    _ => return Err(output.unsupported()),
                }
            }
            text.print()?;
        }
    }
}

/// Gives a key the value that it had at a revision.
#[derive(Args, Debug)]
pub(crate) struct Restore {
    #[arg(add = crate::complete::keys())]
    key: OsString,
    /// The revision, such as `history` prints it.
    #[arg(long, value_parser = integer)]
    rev: i64,
    /// Change nothing, and print the value that the key would get.
    #[arg(long)]
    dry_run: bool,
}

impl Restore {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = context.connect().await?.client;
        let name = shown(self.key.as_encoded_bytes()).into_owned();
        let (key, revision) = (bytes(self.key), self.rev);
        let old = client.get(Get::key(key.clone()).revision(revision)).await?;
        let Some(old) = old.first() else {
            let message = format!("{name} did not exist at revision {revision}");
            let advice = format!("`{} history {name}` prints its revisions.", context.program);
            return Err(Failure::error(message).advise(advice));
        };
        let now = client.get(Get::key(key.clone())).await?;
        let (current, mod_revision) =
            now.first().map_or((None, 0), |kv| (Some(&kv.value), kv.mod_revision));
        if current == Some(&old.value) {
            return print_line(format_args!("{name} has the value of revision {revision}"));
        }
        if self.dry_run {
            let now = current.map_or_else(|| "no value".to_owned(), |value| quoted(value));
            return print_line(format_args!(
                "{name} has {now}, and would get {}",
                quoted(&old.value)
            ));
        }
        // A change in the meantime must not be lost. The lease stays as it is.
        let mut put = Put::new(key.clone(), old.value.clone());
        if current.is_some() {
            put = put.keep_lease();
        }
        let txn = Txn::new().when(Compare::mod_revision(key).equals(mod_revision)).then(put);
        if !client.txn(txn).await?.succeeded {
            let message = format!("{name} was changed in the meantime");
            return Err(Failure::error(message).advise("Look at it, and try again."));
        }
        print_line(format_args!("{name} has the value of revision {revision} again"))
    }
}
