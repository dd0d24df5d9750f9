//! Writes an object to the store, in parts if it is large.
//!
//! A bucket with Object Lock rejects an upload without a checksum, and some other stores reject
//! one that has it. So the first rejection turns checksums on.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Result;
use bytes::Bytes;
use http::StatusCode;
use object_store::path::Path as ObjectPath;
use object_store::{ObjectStore, ObjectStoreExt as _, PutPayload, WriteMultipart};
use storage::archive::BackupContent;

/// Bytes that are sent to S3 together: the least that it accepts. A smaller backup is one request.
const BACKUP_PART_BYTES: u64 = 5 << 20;

/// Parts of a backup in S3, which accepts 10,000. A larger backup has larger parts.
const BACKUP_PARTS_MAX: u64 = 9000;

/// Parts that are sent at the same time. Each is in memory.
const BACKUP_PARTS_IN_FLIGHT: usize = 2;

#[derive(Debug)]
pub(super) struct Uploader {
    plain: Arc<dyn ObjectStore>,
    with_checksums: Arc<dyn ObjectStore>,
    needs_checksums: AtomicBool,
}

impl Uploader {
    pub(super) fn new(
        plain: Arc<dyn ObjectStore>,
        with_checksums: Arc<dyn ObjectStore>,
    ) -> Uploader {
        Uploader { plain, with_checksums, needs_checksums: false.into() }
    }

    pub(super) async fn upload(&self, path: &ObjectPath, mut content: BackupContent) -> Result<()> {
        let part_bytes = (content.total_bytes() / BACKUP_PARTS_MAX).max(BACKUP_PART_BYTES);
        let part_bytes = usize::try_from(part_bytes).unwrap_or(usize::MAX);

        let mut first = Vec::new();
        let mut remaining = part_bytes;
        while let Some(mut chunk) = content.next_chunk()? {
            if chunk.len() > remaining {
                first.push(chunk.split_to(remaining));
                let upload = self.begin_parts(path, PutPayload::from_iter(first)).await?;
                return self.finish_parts(path, upload, chunk, content).await;
            }
            remaining -= chunk.len();
            first.push(chunk);
        }

        self.put(path, PutPayload::from_iter(first)).await
    }

    /// Writes an object with one request.
    pub(super) async fn put(&self, path: &ObjectPath, content: PutPayload) -> Result<()> {
        self.as_accepted(async |store| store.put(path, content.clone()).await.map(drop)).await
    }

    /// All other parts get the size of the `first`, which some stores require.
    async fn begin_parts(&self, path: &ObjectPath, first: PutPayload) -> Result<WriteMultipart> {
        self.as_accepted(async |store| {
            let mut upload = store.put_multipart(path).await?;
            if let Err(error) = upload.put_part(first.clone()).await {
                drop(upload.abort().await);
                return Err(error);
            }

            Ok(WriteMultipart::new_with_chunk_size(upload, first.content_length()))
        })
        .await
    }

    async fn finish_parts(
        &self,
        path: &ObjectPath,
        mut upload: WriteMultipart,
        next: Bytes,
        mut rest: BackupContent,
    ) -> Result<()> {
        upload.put(next);
        let mut send = async || -> Result<()> {
            while let Some(chunk) = rest.next_chunk()? {
                upload.wait_for_capacity(BACKUP_PARTS_IN_FLIGHT).await?;
                upload.put(chunk);
            }
            Ok(())
        };
        if let Err(error) = send().await {
            // The first error says more than one about the parts that remain.
            drop(upload.abort().await);
            return Err(error);
        }

        match upload.finish().await {
            // The response to the last request was lost, and its repetition has found no upload.
            Err(object_store::Error::NotFound { .. }) if self.plain.head(path).await.is_ok() => {
                Ok(())
            }
            finished => Ok(finished.map(drop)?),
        }
    }

    /// Sends the first bytes of an object, with checksums if the store wants them.
    async fn as_accepted<T>(
        &self,
        send: impl AsyncFn(&dyn ObjectStore) -> object_store::Result<T>,
    ) -> Result<T> {
        if !self.needs_checksums.load(Ordering::Relaxed) {
            match send(&*self.plain).await {
                // The library has the status only in its text.
                Err(error) if error.to_string().contains(&StatusCode::BAD_REQUEST.to_string()) => {}
                sent => return Ok(sent?),
            }
        }

        let sent = send(&*self.with_checksums).await;
        self.needs_checksums.store(sent.is_ok(), Ordering::Relaxed);
        Ok(sent?)
    }
}
