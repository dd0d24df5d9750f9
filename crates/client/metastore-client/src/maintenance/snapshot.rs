//! Snapshots: all data of a member in a file.

use bytes::Bytes;
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tonic::Streaming;

use super::Maintenance;
use crate::connection::{Rpc, send};
use crate::error::Error;

/// The last part of a snapshot is the checksum of the others.
const CHECKSUM_BYTES: usize = 32;

/// A snapshot that is being received. See [`Maintenance::snapshot`].
///
/// ```
/// # testkit::example!(run, client => {
/// let snapshot = client.maintenance().snapshot().await?;
/// let mut file = Vec::new();
/// snapshot.write_to(&mut file, |_| ()).await?;
/// println!("the backup has {} bytes", file.len());
/// # });
/// ```
#[derive(Debug)]
pub struct Snapshot {
    parts: Streaming<pb::SnapshotResponse>,
    received_bytes: u64,
    remaining_bytes: u64,
    has_checksum: bool,
}

/// How much of a snapshot has been written.
///
/// ```
/// # testkit::example!(run, client => {
/// let report = |progress: metastore_client::SnapshotProgress| {
///     println!("{} of {} bytes", progress.written_bytes, progress.total_bytes);
/// };
/// let mut file = Vec::new();
/// client.maintenance().snapshot().await?.write_to(&mut file, report).await?;
/// # });
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotProgress {
    /// The written bytes.
    pub written_bytes: u64,
    /// The size of the whole snapshot.
    pub total_bytes: u64,
}

impl Maintenance {
    /// Requests all data of a member. The member continues to serve.
    ///
    /// ```no_run
    /// # async fn example(client: metastore_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut file = tokio::fs::File::create("backup.db").await?;
    /// let snapshot = client.maintenance().snapshot().await?;
    /// let show = |progress: metastore_client::SnapshotProgress| {
    ///     println!("{} of {} bytes", progress.written_bytes, progress.total_bytes);
    /// };
    /// snapshot.write_to(&mut file, show).await?;
    /// file.sync_all().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If no member answered, or without the permission.
    pub async fn snapshot(&self) -> Result<Snapshot, Error> {
        let request = pb::SnapshotRequest {};
        let rpc = Rpc::of(Method::Snapshot);
        let parts = self.0.call(rpc, request, send!(MaintenanceClient.snapshot)).await?;
        Ok(Snapshot { parts, received_bytes: 0, remaining_bytes: 0, has_checksum: false })
    }
}

impl Snapshot {
    /// The next part; `None` after the last one.
    ///
    /// ```
    /// # async fn example(
    /// #     client: metastore_client::Client,
    /// #     upload: tokio::sync::mpsc::Sender<bytes::Bytes>,
    /// # ) -> Result<(), metastore_client::Error> {
    /// let mut snapshot = client.maintenance().snapshot().await?;
    /// while let Some(part) = snapshot.next().await? {
    ///     if upload.send(part).await.is_err() {
    ///         println!("the upload has failed");
    ///         break;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// # testkit::examples::run(async |given| example(given.client().await, tokio::sync::mpsc::channel(1000).0).await);
    /// ```
    ///
    /// # Errors
    /// [`Error::Interrupted`] if the snapshot is incomplete.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        let part = self.parts.message().await;
        match part.map_err(|status| Error::Interrupted { source: status.into() })? {
            Some(part) => {
                self.has_checksum = self.remaining_bytes == 0
                    && part.remaining_bytes == 0
                    && self.received_bytes > 0
                    && part.blob.len() == CHECKSUM_BYTES;
                self.received_bytes += part.blob.len() as u64;
                self.remaining_bytes = part.remaining_bytes;
                Ok(Some(part.blob))
            }
            None if self.has_checksum => Ok(None),
            None => Err(Error::Interrupted { source: "the snapshot is incomplete".into() }),
        }
    }

    /// Writes the snapshot, and reports the progress after each part.
    ///
    /// ```no_run
    /// # async fn example(snapshot: metastore_client::Snapshot) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut file = tokio::fs::File::create("/backup/metastore.db").await?;
    /// let show = |progress: metastore_client::SnapshotProgress| {
    ///     println!("{} %", 100 * progress.written_bytes / progress.total_bytes);
    /// };
    /// snapshot.write_to(&mut file, show).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the snapshot is incomplete or cannot be written. What is written then must not be used.
    pub async fn write_to(
        mut self,
        writer: &mut (impl AsyncWrite + Unpin),
        mut report: impl FnMut(SnapshotProgress),
    ) -> Result<(), Error> {
        while let Some(part) = self.next().await? {
            writer.write_all(&part).await.map_err(Error::Write)?;
            let checksum_bytes = if self.has_checksum { 0 } else { CHECKSUM_BYTES as u64 };
            let total_bytes = self.received_bytes + self.remaining_bytes + checksum_bytes;
            report(SnapshotProgress { written_bytes: self.received_bytes, total_bytes });
        }
        writer.flush().await.map_err(Error::Write)
    }
}
