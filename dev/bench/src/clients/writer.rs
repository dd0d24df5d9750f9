//! Puts at a fixed rate in the background. No put waits for an earlier one.

use std::time::Duration;

use anyhow::{Result, ensure};
use metastore_proto::etcdserverpb::{PutRequest, PutResponse};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::interval;

use crate::client::{Connection, method};

/// Dropping it ends the puts.
pub(super) struct Writer(JoinHandle<()>);

/// What the writer does when a put fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnError {
    Stop,
    Continue,
}

impl Writer {
    /// Uses the connections in turn. `put` gets the index of a put.
    pub(super) fn start(
        connections: Vec<Connection>,
        rate: u32,
        on_error: OnError,
        put: impl Fn(usize) -> PutRequest + Send + 'static,
    ) -> Writer {
        Writer(tokio::spawn(async move {
            let (mut due, mut puts) = (interval(Duration::from_secs(1) / rate), JoinSet::new());
            for (index, connection) in connections.into_iter().cycle().enumerate() {
                due.tick().await;
                let put = put(index);
                puts.spawn(async move { connection.call::<PutResponse>(method::PUT, &put).await });
                while let Some(ended) = puts.try_join_next() {
                    if !matches!(ended, Ok(Ok(_))) && on_error == OnError::Stop {
                        return;
                    }
                }
            }
        }))
    }

    /// # Errors
    /// It has stopped by itself.
    pub(super) fn stop(self) -> Result<()> {
        ensure!(!self.0.is_finished(), "a put in the background has failed");
        Ok(())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.0.abort();
    }
}
