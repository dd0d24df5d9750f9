//! Saves the snapshot of a member in a file.

use std::path::{Path, PathBuf};

use metastore_client::Rpc;
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tokio::io::AsyncWriteExt as _;

use crate::calls::send;
use crate::cluster::Cluster;
use crate::failure::{Exit, Failure, of_status};
use crate::output::{Progress, Unit};

/// The last part of a snapshot is the checksum of the others.
const CHECKSUM_BYTES: usize = 32;

/// Writes a snapshot, and returns the version in it. The file appears when it is complete and durable.
pub async fn save(cluster: &Cluster, file: &Path) -> Result<String, Failure> {
    let mut partial = file.as_os_str().to_owned();
    partial.push(".part");
    let partial = PathBuf::from(partial);
    let result = write(cluster, &partial).await;
    if result.is_err() {
        // The first error is the one to report.
        let _ = tokio::fs::remove_file(&partial).await;
    }
    let version = result?;
    let doing = format!("rename {} to {}", partial.display(), file.display());
    tokio::fs::rename(&partial, file).await.map_err(|error| Failure::io(&doing, &error))?;
    Ok(version)
}

async fn write(cluster: &Cluster, path: &Path) -> Result<String, Failure> {
    let failed = |doing: &str| {
        let doing = format!("{doing} {}", path.display());
        move |error: std::io::Error| Failure::io(&doing, &error)
    };
    let mut options = tokio::fs::OpenOptions::new();
    options.write(true).create(true).truncate(true);
    // It contains all secrets of the cluster.
    #[cfg(unix)]
    options.mode(0o600);
    let mut file = options.open(path).await.map_err(failed("create"))?;
    let (rpc, send) = (Rpc::of(Method::Snapshot), send!(MaintenanceClient.snapshot));
    let mut parts = cluster.open(rpc, pb::SnapshotRequest {}, send).await?;
    let (mut version, mut last_bytes, mut count) = (String::new(), 0, 0_u64);
    let interrupted = |status: tonic::Status| Failure::new(Exit::Interrupted, of_status(&status));
    let progress = Progress::new("save", Unit::Bytes, 0);
    while let Some(part) = parts.message().await.map_err(interrupted)? {
        file.write_all(&part.blob).await.map_err(failed("write"))?;
        if !part.version.is_empty() {
            version = part.version;
        }
        progress.add(part.blob.len() as u64);
        (last_bytes, count) = (part.blob.len(), count + 1);
    }
    if count < 2 || last_bytes != CHECKSUM_BYTES {
        let failure = Failure::new(Exit::Interrupted, "the snapshot is incomplete");
        return Err(failure.advise("Save it again."));
    }
    file.sync_all().await.map_err(failed("sync"))?;
    Ok(version)
}
