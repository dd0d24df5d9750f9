//! Requests of several clients at the same time, and how they were answered: for `bench` and `check`.

use std::time::{Duration, Instant};

use clap::Args;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::{Exit, Failure};
use ctl_core::output::Text;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use metastore_client::{Client, Error, Get, KeyRange};
use metastore_proto::etcdserverpb as pb;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::interrupts::{Interrupts, interrupted};

/// After an interruption, the clients have the time of one request and this margin to end.
const END_MARGIN: Duration = Duration::from_secs(1);

// No documentation: it would replace that of the commands.
#[derive(Args, Clone, Copy, Debug)]
pub(super) struct Cleanup {
    /// Delete the history in the end.
    #[arg(long)]
    auto_compact: bool,
    /// Defragment the members in the end.
    #[arg(long)]
    auto_defrag: bool,
}

/// A run that writes keys with a prefix, and deletes them in the end.
pub(super) struct Run<'a> {
    context: &'a Context,
    pub(super) cluster: Cluster,
    pub(super) prefix: &'a str,
    pub(super) interruption: Interruption,
}

/// Whether Ctrl-C or SIGTERM has arrived. No client may begin a write after that.
#[derive(Clone)]
pub(super) struct Interruption(watch::Receiver<bool>);

impl Interruption {
    fn catch() -> Result<Interruption, Failure> {
        let mut interrupts = Interrupts::catch()?;
        let (sender, receiver) = watch::channel(false);

        tokio::spawn(async move {
            interrupts.next().await;
            sender.send_replace(true);
        });
        Ok(Interruption(receiver))
    }

    pub(super) fn has_arrived(&self) -> bool {
        *self.0.borrow()
    }

    pub(super) async fn arrival(mut self) {
        // The sender ends early only with the runtime.
        let _ = self.0.wait_for(|has_arrived| *has_arrived).await;
    }
}

impl<'a> Run<'a> {
    /// Connects, and checks that the end will delete no other keys.
    pub(super) async fn begin(context: &'a Context, prefix: &'a str) -> Result<Run<'a>, Failure> {
        context.output()?;
        let cluster = context.connect().await?;
        let get = Get::range(KeyRange::prefix(prefix)).limit(1).keys_only();
        if cluster.client.get(get).await?.kvs.is_empty() {
            return Ok(Run { context, cluster, prefix, interruption: Interruption::catch()? });
        }
        let failure = Failure::new(Exit::InvalidInput, format!("prefix {prefix:?} has keys"));
        Err(failure.advise(deletion_advice(context, prefix)))
    }

    /// Waits for `work`, which must end soon after an interruption. It fails then, but only after
    /// the last response, so that no put follows the deletion of the keys.
    pub(super) async fn measure<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        // Each request has a time limit, but several may follow each other.
        let overdue = async {
            self.interruption.clone().arrival().await;
            sleep(self.context.options.command_timeout.saturating_add(END_MARGIN)).await;
        };

        tokio::select! {
            result = work => if self.interruption.has_arrived() { Err(interrupted()) } else { result },
            () = overdue => Err(interrupted()),
        }
    }

    /// Clients with a connection each, at least one.
    pub(super) async fn clients(&self, count: usize) -> Result<Vec<Client>, Failure> {
        let mut clients = vec![self.cluster.client.clone()];
        while clients.len() < count && !self.interruption.has_arrived() {
            clients.push(self.context.connect().await?.client);
        }
        Ok(clients)
    }

    /// Deletes the keys. They must not stay, whatever has failed.
    pub(super) async fn end(self, cleanup: Cleanup) -> Result<(), Failure> {
        let advice =
            format!("The keys may be left. {}", deletion_advice(self.context, self.prefix));
        let deleted = self.cluster.client.delete(KeyRange::prefix(self.prefix)).await;
        let revision = deleted.map_err(|error| Failure::from(error).advise(advice))?.revision;

        // A compaction takes the history of all other clients too.
        if self.interruption.has_arrived() {
            return Ok(());
        }
        if cleanup.auto_compact {
            self.cluster.call(pb::CompactionRequest { revision, physical: true }).await?;
        }
        if cleanup.auto_defrag {
            for endpoint in &self.context.options.endpoints {
                self.context.call_one(endpoint, pb::DefragmentRequest {}).await?;
            }
        }
        Ok(())
    }
}

fn deletion_advice(context: &Context, prefix: &str) -> String {
    format!("Delete them with `{} del --prefix {prefix}`.", context.program)
}

/// The answers to some requests.
#[derive(Default)]
pub(super) struct Answers {
    /// How long the successful ones took.
    pub(super) times: Vec<Duration>,
    pub(super) errors: Vec<String>,
}

impl Answers {
    /// Waits for the answer to a request whose latency has begun at `sent`, and notes it.
    pub(super) async fn add<T>(
        &mut self,
        sent: Instant,
        request: impl Future<Output = Result<T, Error>>,
    ) {
        match request.await {
            Ok(_) => self.times.push(sent.elapsed()),
            Err(error) => self.errors.push(error.to_string()),
        }
    }
}

/// Adds the errors to a report, and how often each has occurred.
pub(super) fn report_errors(errors: &mut [String], text: &mut Text) {
    if !errors.is_empty() {
        text.line("FAIL: too many errors");
    }
    errors.sort_unstable();
    for errors in errors.chunk_by(|a, b| a == b) {
        text.line(format_args!("FAIL: ERROR({}) -> {}", errors[0], errors.len()));
    }
}

/// Lets each client `send` its requests, and returns all answers.
pub(super) async fn send_all<F>(
    clients: Vec<Client>,
    send: impl Fn(Client) -> F,
) -> Result<Answers, Failure>
where
    F: Future<Output = Answers> + Send + 'static,
{
    let spawn = |client| tokio::spawn(send(client).boxed());
    let results = join_all(clients.into_iter().map(spawn)).await;

    let mut all = Answers::default();
    for result in results {
        let one = result.map_err(|error| Failure::error(error.to_string()))?;
        all.times.extend(one.times);
        all.errors.extend(one.errors);
    }
    Ok(all)
}

/// A key of so many random bytes after the prefix.
pub(super) fn random_key(prefix: &str, bytes: usize) -> Vec<u8> {
    let random = std::iter::repeat_with(|| fastrand::u8(..)).take(bytes);
    prefix.bytes().chain(random).collect()
}
