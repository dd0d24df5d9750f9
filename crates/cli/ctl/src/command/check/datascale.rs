//! `check datascale`: the memory that a member needs for its data.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Instant;

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::output::{Progress, Text, Unit, print_json, print_line};
use metastore_client::Client;
use serde_json::json;

use super::Load;
use crate::command::load::{Answers, Cleanup, Run, random_key, report_errors, send_all};

const KEY_BYTES: usize = 512;
const VALUE_BYTES: usize = 512;

#[derive(Args, Debug)]
pub(crate) struct Datascale {
    /// The number of keys: s (10,000), m (100,000), l (1,000,000) or xl (3,000,000), of 1 KiB each.
    #[arg(long, default_value = "s")]
    load: String,
    /// The prefix of the keys, which are deleted in the end.
    #[arg(long, default_value = "/etcdctl-check-datascale/")]
    prefix: String,
    #[command(flatten)]
    cleanup: Cleanup,
}

impl Datascale {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let load = Load::named(&self.load, [10_000, 100_000, 1_000_000, 3_000_000])?;
        let run = Run::begin(context, &self.prefix).await?;
        let before = memory_bytes(context, "before").await?;
        let (keys, bytes, clients) = (load.amount, KEY_BYTES + VALUE_BYTES, load.clients);
        if !context.adds_json() {
            print_line(format_args!(
                "Start data scale check for work load [{keys} key-value pairs, {bytes} bytes per key-value, {clients} concurrent clients]."
            ))?;
        }
        let written = run.measure(write(&run, load)).await;
        let after = memory_bytes(context, "after").await;
        run.end(self.cleanup).await?;
        let (mut answers, megabytes) = (written?, (after? - before) / f64::from(1024 * 1024));
        if context.adds_json() {
            let errors = answers.errors.len();
            print_json(
                &json!({"passes": errors == 0, "keys": keys, "memory_megabytes": megabytes, "errors": errors}),
            )?;
            return if errors == 0 { Ok(()) } else { Err(Failure::reported()) };
        }
        if answers.errors.is_empty() {
            return print_line(format!(
                "PASS: Approximate system memory used : {megabytes:.2} MB."
            ));
        }
        let mut text = Text::default();
        report_errors(&mut answers.errors, &mut text);
        text.print()?;
        Err(Failure::reported())
    }
}

/// The memory of the first member in `--endpoints`.
async fn memory_bytes(context: &Context, moment: &str) -> Result<f64, Failure> {
    const NAME: &str = "process_resident_memory_bytes";
    let endpoint = context.options.endpoints.first().map(String::as_str).unwrap_or_default();
    let failure = match crate::http::metrics(context, endpoint).await.map(|all| all.value(NAME)) {
        Ok(Some(bytes)) => return Ok(bytes),
        Ok(None) => Failure::error(format!("no {NAME}")),
        Err(failure) => failure,
    };
    if !context.adds_json() {
        print_line(format_args!("FAIL: Could not read {NAME} {moment} the put operations."))?;
    }
    Err(failure)
}

async fn write(run: &Run<'_>, load: Load) -> Result<Answers, Failure> {
    let begun = Arc::new(AtomicU32::new(0));
    let progress = Arc::new(Progress::new("write", Unit::Items("keys"), load.amount.into()));
    let write_some = |client: Client| {
        let interruption = run.interruption.clone();
        let (prefix, begun, progress) = (run.prefix.to_owned(), begun.clone(), progress.clone());
        async move {
            let mut answers = Answers::default();
            while begun.fetch_add(1, Ordering::Relaxed) < load.amount && !interruption.has_arrived()
            {
                let key = random_key(&prefix, KEY_BYTES);
                answers.add(Instant::now(), client.put(key, vec![0; VALUE_BYTES])).await;
                progress.add(1);
            }
            answers
        }
    };
    send_all(run.clients(load.clients).await?, write_some).await
}
