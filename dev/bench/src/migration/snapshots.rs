//! What the snapshots of a server cost: time, memory, and the latency of puts.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use metastore_proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};

use crate::activity::Activity;
use crate::client::{Connection, Responses, method};
use crate::disturbed::{Trials, alone_us};
use crate::loaded::{Loaded, Pace};

/// The interval in which the memory of the server is read.
const MEMORY_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Snapshots {
    bytes: u64,
    /// From the request to the last byte, without other requests. The client writes no file: its disk would be measured.
    pub(super) took: Duration,
    /// The highest resident memory meanwhile, minus that before.
    pub(super) growth_mib: f64,
    /// Puts during one snapshot after the other.
    pub(super) trials: Trials,
}

impl Snapshots {
    /// Saves a snapshot in `file` as well, before the first put.
    pub(super) async fn measure(
        loaded: &Loaded,
        file: &Path,
        pace: Pace,
        rounds: u32,
    ) -> Result<Snapshots> {
        let mut snapshots = Snapshots::alone(loaded).await?;
        save(loaded, file).await.with_context(|| format!("save {}", file.display()))?;
        let mut before_us = alone_us(loaded, pace).await?;
        for _ in 0..rounds {
            let trials = &mut snapshots.trials;
            before_us =
                trials.take(loaded, pace, Activity::Snapshot, &loaded.data, before_us).await?;
        }
        Ok(snapshots)
    }

    #[expect(clippy::cast_precision_loss, reason = "for people")]
    async fn alone(loaded: &Loaded) -> Result<Snapshots> {
        let before = loaded.server.resident_bytes()?;
        let (mut bytes, mut highest) = (0, before);
        let begin = Instant::now();
        let mut download = Box::pin(async { request(loaded).await?.drain(&mut bytes).await });
        loop {
            let ended = tokio::time::timeout(MEMORY_INTERVAL, &mut download).await;
            highest = highest.max(loaded.server.resident_bytes()?);
            if let Ok(result) = ended {
                break result?;
            }
        }
        let took = begin.elapsed();
        drop(download);
        let growth_mib = (highest - before) as f64 / f64::from(1 << 20);
        Ok(Snapshots { bytes, took, growth_mib, trials: Trials::default() })
    }

    #[expect(clippy::cast_precision_loss, reason = "for people")]
    pub(super) fn megabytes(&self) -> f64 {
        self.bytes as f64 / 1e6
    }
}

async fn save(loaded: &Loaded, path: &Path) -> Result<()> {
    let mut file = File::create(path)?;
    let mut parts = request(loaded).await?;
    while let Some(part) = parts.message::<SnapshotResponse>().await? {
        file.write_all(&part.blob)?;
    }
    // Otherwise the kernel writes it during the next measurement.
    Ok(file.sync_all()?)
}

async fn request(loaded: &Loaded) -> Result<Responses> {
    let connection = Connection::open(loaded.server.address).await?;
    connection.begin(method::SNAPSHOT, &SnapshotRequest::default(), true).await
}
