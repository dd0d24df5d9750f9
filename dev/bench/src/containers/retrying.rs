//! Clients that retry refused requests for a bounded time, and count the refusals.
//!
//! They do not reconnect, because a load decides which streams share a connection.

use std::cell::{Cell, OnceCell};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Error, Result};
use metastore_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, CompactionRequest, CompactionResponse, RangeRequest,
    RangeResponse,
};
use prost::Message;
use testkit::PATIENCE;
use tokio::time::{sleep, timeout};

use crate::client::{Connection, Rejection, method};

/// The pause before a retry doubles between these bounds.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// A compaction may remove ten million versions, on a busy machine.
const COMPACTION_TIME_MAX: Duration = Duration::from_secs(600);

const RESOURCE_EXHAUSTED: i32 = 8;
const UNAVAILABLE: i32 = 14;

/// The members of a cell, as all its clients see them.
pub(super) struct Target {
    pub(super) addresses: Vec<SocketAddr>,
    /// How long a refused request is retried.
    pub(super) patience: Duration,
    /// New connections send this token.
    pub(super) token: OnceCell<String>,
    refusals: Cell<u64>,
    first_error: OnceCell<String>,
}

#[derive(Clone)]
pub(super) struct Client<'a> {
    pub(super) target: &'a Target,
    pub(super) connection: Connection,
}

impl Target {
    pub(super) fn new(addresses: Vec<SocketAddr>, patience: Duration) -> Target {
        Target {
            addresses,
            patience,
            token: OnceCell::new(),
            refusals: Cell::new(0),
            first_error: OnceCell::new(),
        }
    }

    /// Opens a connection. Consecutive indexes lead to the members in turn.
    pub(super) async fn connect(&self, index: usize) -> Result<Client<'_>> {
        let mut connection = Connection::open(self.addresses[index % self.addresses.len()]).await?;
        if let Some(token) = self.token.get() {
            connection = connection.with_token(token)?;
        }
        Ok(Client { target: self, connection })
    }

    pub(super) async fn retry<T>(&self, attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
        self.retry_within(PATIENCE, attempt).await
    }

    /// Retries one of several requests that compete for the same memory, and counts it in `served`.
    ///
    /// The last one waits for all others, for longer on a slow machine. So it gives up only after a
    /// whole patience in which none was served.
    pub(super) async fn retry_among_others<T>(
        &self,
        served: &Cell<usize>,
        mut attempt: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        let is_refusal = |error: &Error| error.is::<Rejection>() && is_transient(error);

        loop {
            let served_before = served.get();
            match self.retry(&mut attempt).await {
                Err(error) if is_refusal(&error) && served.get() > served_before => {}
                result => return result.inspect(|_| served.set(served.get() + 1)),
            }
        }
    }

    /// Each attempt may take `time_max`.
    async fn retry_within<T>(
        &self,
        time_max: Duration,
        mut attempt: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        let mut first_refusal = None;
        let mut backoff = BACKOFF_MIN;
        loop {
            let error = match timeout(time_max, attempt()).await.context("wait for a response")? {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };

            self.record(&error);
            let waited = first_refusal.get_or_insert_with(Instant::now).elapsed();
            if !is_transient(&error) || waited > self.patience {
                return Err(error);
            }
            sleep(backoff).await;
            backoff = BACKOFF_MAX.min(backoff * 2);
        }
    }

    /// Counts a failed attempt as a refusal.
    pub(super) fn record(&self, error: &Error) {
        self.refusals.set(self.refusals.get() + 1);
        self.first_error.get_or_init(|| format!("{error:#}"));
    }

    pub(super) fn refusals(&self) -> u64 {
        self.refusals.get()
    }

    pub(super) fn first_error(&self) -> Option<String> {
        self.first_error.get().cloned()
    }
}

impl Client<'_> {
    pub(super) async fn call<R: Message + Default>(
        &self,
        method: &'static str,
        request: &impl Message,
    ) -> Result<R> {
        self.target.retry(async || self.connection.call(method, request).await).await
    }

    pub(super) async fn revision(&self) -> Result<i64> {
        let request = RangeRequest { key: "absent".into(), ..Default::default() };
        let response: RangeResponse = self.call(method::RANGE, &request).await?;
        Ok(response.header.context("a response has no header")?.revision)
    }

    pub(super) async fn compact(&self, revision: i64) -> Result<()> {
        let request = CompactionRequest { revision, physical: true };
        let call =
            async || self.connection.call::<CompactionResponse>(method::COMPACT, &request).await;

        match self.target.retry_within(COMPACTION_TIME_MAX, call).await {
            // An attempt that timed out has taken effect.
            Err(error) if error.to_string().contains("has been compacted") => Ok(()),
            result => result.map(drop).context("compact"),
        }
    }

    pub(super) async fn alarms(&self) -> Result<Vec<AlarmMember>> {
        let response: AlarmResponse = self.call(method::ALARM, &AlarmRequest::default()).await?;
        Ok(response.alarms)
    }
}

pub(super) fn is_no_space(error: &Error) -> bool {
    error.root_cause().to_string().contains("database space exceeded")
}

/// A broken stream has no code. Client libraries report it as `Unavailable`.
pub(super) fn is_transient(error: &Error) -> bool {
    let may_pass = |rejection: &Rejection| {
        matches!(rejection.code, RESOURCE_EXHAUSTED | UNAVAILABLE)
            || rejection.to_string().contains("too many requests")
    };
    !is_no_space(error) && error.downcast_ref().is_none_or(may_pass)
}

#[cfg(test)]
mod tests {
    use super::*;

    const REFUSAL: &str = "etcdserver: too many requests";

    /// The member rejects a request ten times, and serves another at the first `others` of them.
    /// Returns how many are served in the end, unless the request has given up.
    async fn served_after(text: &str, others: usize) -> Option<usize> {
        let target = Target::new(Vec::new(), Duration::ZERO);
        let served = Cell::new(0);
        let mut attempts = 0;

        let attempt = async || {
            attempts += 1;
            served.set(attempts.min(others));

            let rejection = Rejection { code: 2, text: text.to_owned() };
            if attempts > 10 { Ok(()) } else { Err(rejection.into()) }
        };
        target.retry_among_others(&served, attempt).await.ok().map(|()| served.get())
    }

    #[tokio::test]
    async fn a_request_waits_only_while_others_are_served() {
        assert_eq!(served_after(REFUSAL, 10).await, Some(11));
        assert_eq!(served_after(REFUSAL, 3).await, None);
        assert_eq!(served_after(REFUSAL, 0).await, None);
    }

    #[tokio::test]
    async fn another_error_ends_the_wait() {
        assert_eq!(served_after("etcdserver: corrupt cluster", 10).await, None);
    }
}
