//! A server with data.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tempfile::TempDir;

use crate::activity::{Activity, Done};
use crate::latency::Samples;
use crate::load::{Data, Paced, in_order, put_all, puts_due};
use crate::process::{Program, Server};

/// The limit of waiting for the end of background writes.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
/// A server without a write for this time has finished its background work.
const IDLE: Duration = Duration::from_secs(2);

/// The rate and the duration of puts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// Puts per second.
    pub(crate) rate: u64,
    pub(crate) lasting: Duration,
}

impl Pace {
    /// The number of puts.
    pub(crate) fn puts(self) -> u64 {
        puts_due(self.rate, self.lasting)
    }
}

pub(crate) struct Loaded {
    // The first field: the folder is removed after the server has ended.
    pub(crate) server: Server,
    pub(crate) data: Data,
    program: Program,
    folder: TempDir,
}

impl Loaded {
    /// Starts the program in this folder and writes all keys.
    pub(crate) async fn start(program: &Program, folder: TempDir, data: Data) -> Result<Loaded> {
        let loaded = Loaded::empty(program, folder, data)?;
        loaded.put(loaded.data.keys, in_order).await?;
        loaded.wait_idle(IDLE_TIMEOUT).await?;
        Ok(loaded)
    }

    /// Starts it without the keys.
    pub(crate) fn empty(program: &Program, folder: TempDir, data: Data) -> Result<Loaded> {
        let server = Server::start(program, &data_dir(&folder))?;
        Ok(Loaded { server, data, program: program.clone(), folder })
    }

    /// Restarts the server with its data.
    pub(crate) fn restarted(self) -> Result<Loaded> {
        let Loaded { server, data, program, folder } = self;
        server.stop()?;
        let server = Server::start(&program, &data_dir(&folder))?;
        Ok(Loaded { server, data, program, folder })
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Writes the first `turns` keys as fast as possible.
    pub(crate) async fn put(&self, turns: u64, key_of: fn(&Data, u64) -> u64) -> Result<()> {
        put_all(self.server.address, &self.data, turns, key_of).await.context("load the keys")
    }

    /// Waits until the server writes nothing more, up to this timeout.
    pub(crate) async fn wait_idle(&self, timeout: Duration) -> Result<()> {
        let end = Instant::now() + timeout;
        let mut written = self.server.written_bytes()?;
        while Instant::now() < end {
            tokio::time::sleep(IDLE).await;
            let now = self.server.written_bytes()?;
            if now == written {
                break;
            }
            written = now;
        }
        Ok(())
    }

    pub(crate) fn paced(&self, pace: Pace) -> Paced<'_> {
        Paced {
            address: self.server.address,
            data: &self.data,
            rate: pace.rate,
            lasting: pace.lasting,
            epoch: Instant::now(),
        }
    }

    /// Runs puts at a fixed rate during an activity with these keys.
    pub(crate) async fn puts_beside(
        &self,
        pace: Pace,
        what: Activity,
        keys: &Data,
    ) -> Result<(Samples, Done)> {
        let beside = what.start(self.server.address, keys, pace.lasting);
        let latencies = self.paced(pace).run().await?;
        let done = beside.join().map_err(|_| anyhow::anyhow!("{} panicked", what.name()))?;
        Ok((latencies, done.with_context(|| what.name())?))
    }
}

/// Where the server of this folder has its data.
pub(crate) fn data_dir(folder: &TempDir) -> std::path::PathBuf {
    folder.path().join("data")
}
