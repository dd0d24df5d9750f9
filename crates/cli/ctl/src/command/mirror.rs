//! `make-mirror`: copies keys to another cluster, and then every change.

use std::ffi::OsString;
use std::time::Duration;

use clap::{ArgAction, Args};
use ctl_core::cluster::{Context, TlsFiles, with_user};
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use ctl_core::options::integer;
use ctl_core::output::print_line;
use metastore_client::{Client, Config, Delete, Event, EventKind, KeyRange, Put, Txn, Watch};
use tokio::time::{Instant, interval_at};

/// The interval in which the number of copied keys is printed.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// Copies keys to another cluster, and then every change until it is interrupted.
#[derive(Args, Debug)]
pub(crate) struct MakeMirror {
    /// The address of the other cluster.
    #[arg(value_name = "DESTINATION")]
    arguments: Vec<String>,
    /// Only keys with this prefix.
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// Copy only changes, beginning with this revision.
    #[arg(long, value_parser = integer, default_value = "0", hide_default_value = true)]
    rev: i64,
    /// The highest number of changes in a transaction.
    #[arg(long, default_value = "128")]
    max_txn_ops: usize,
    /// Replace the prefix by this one.
    #[arg(long, default_value = "", hide_default_value = true)]
    dest_prefix: OsString,
    /// Omit the prefix in the other cluster.
    #[arg(long)]
    no_dest_prefix: bool,
    /// The file with the certificate for the other cluster.
    #[arg(long)]
    dest_cert: Option<String>,
    /// The file with the private key for the other cluster.
    #[arg(long)]
    dest_key: Option<String>,
    /// The file with the authorities of the other cluster.
    #[arg(long)]
    dest_cacert: Option<String>,
    /// With `=false`, an address without a scheme means TLS.
    #[arg(long, action = ArgAction::Set, default_value = "true")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    dest_insecure_transport: bool,
    /// The name of a user of the other cluster, or name:password.
    #[arg(long, default_value = "", hide_default_value = true)]
    dest_user: String,
    /// The password of this user.
    #[arg(long, default_value = "", hide_default_value = true)]
    dest_password: String,
}

impl MakeMirror {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let [destination] = self.arguments.as_slice() else {
            return Err(Failure::arguments("make-mirror takes one destination argument"));
        };
        if self.no_dest_prefix && !self.dest_prefix.is_empty() {
            return Err(Failure::arguments(
                "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
            ));
        }
        context.output()?;
        let target = context.open(self.destination(context, destination)?).await?.client;
        let source = context.connect().await?.client;
        let prefix = bytes(self.prefix);
        let new_prefix = match (self.no_dest_prefix, bytes(self.dest_prefix)) {
            (true, _) => Vec::new(),
            (false, new) if new.is_empty() => prefix.clone(),
            (false, new) => new,
        };
        let changes_max = self.max_txn_ops.max(1);
        let mut mirror = Mirror { target, prefix, new_prefix, changes_max, copied: 0 };
        mirror.run(&source, self.rev).await
    }

    fn destination(&self, context: &Context, address: &str) -> Result<Config, Failure> {
        let endpoints = [address.to_owned()];
        let mut config = Config::new(endpoints.clone())
            .fail_fast_on_tls()
            .connect_timeout(context.options.dial_timeout)
            .request_timeout(context.options.command_timeout);
        let files = TlsFiles {
            authority: self.dest_cacert.as_deref(),
            certificate: self.dest_cert.as_deref(),
            key: self.dest_key.as_deref(),
            accepts_any: false,
            is_required: !self.dest_insecure_transport,
        };
        if let Some(tls) = files.read(&endpoints)? {
            config = config.tls(tls);
        }
        with_user(config, &self.dest_user, &self.dest_password, "Destination Password: ")
    }
}

struct Mirror {
    target: Client,
    prefix: Vec<u8>,
    new_prefix: Vec<u8>,
    changes_max: usize,
    copied: u64,
}

impl Mirror {
    async fn run(&mut self, source: &Client, first_revision: i64) -> Result<(), Failure> {
        let range = KeyRange::prefix(self.prefix.clone());
        let mut report = interval_at(Instant::now() + REPORT_INTERVAL, REPORT_INTERVAL);
        let mut pages = source.pages(range.clone());
        let mut seen_revision = first_revision - 1;
        if seen_revision <= 0 {
            while let Some(page) = pages.next().await? {
                for kv in page {
                    self.target.put(self.target_key(&kv.key), kv.value).await?;
                    self.copied += 1;
                }
            }
            seen_revision = pages.revision();
        }
        let mut watcher = source.watch(Watch::range(range).after(seen_revision)).await?;
        loop {
            tokio::select! {
                events = watcher.next() => self.apply(events?).await?,
                _ = report.tick() => print_line(self.copied)?,
            }
        }
    }

    /// Writes the changes of each revision in one transaction, unless there are too many of them.
    async fn apply(&mut self, events: Vec<Event>) -> Result<(), Failure> {
        for events in events.chunk_by(|a, b| a.kv.mod_revision == b.kv.mod_revision) {
            for events in events.chunks(self.changes_max) {
                let txn = events.iter().fold(Txn::new(), |txn, event| {
                    let key = self.target_key(&event.kv.key);
                    match event.kind {
                        EventKind::Put => txn.then(Put::new(key, event.kv.value.clone())),
                        EventKind::Delete => txn.then(Delete::key(key)),
                    }
                });
                self.target.txn(txn).await?;
                self.copied += events.len() as u64;
            }
        }
        Ok(())
    }

    fn target_key(&self, key: &[u8]) -> Vec<u8> {
        let rest = key.strip_prefix(self.prefix.as_slice()).unwrap_or(key);
        [&self.new_prefix, rest].concat()
    }
}
