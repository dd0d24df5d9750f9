//! Reads an object of the store, and resumes where its connection has broken.

use std::io::Read as _;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::path::Path as ObjectPath;
use object_store::{
    GetOptions, GetResult, GetResultPayload, ObjectMeta, ObjectStore, ObjectStoreExt as _,
};

use super::retry::Backoff;

/// Bytes that are read from a file at a time. Each read changes threads, which is slow on a busy
/// machine.
const BACKUP_BLOCK_BYTES: usize = 1 << 20;

pub(super) struct Download<'a> {
    store: &'a dyn ObjectStore,
    /// For how long it resumes without getting a byte.
    retry_max: Duration,
    object: ObjectMeta,
    blocks: BoxStream<'static, Result<Bytes>>,
    pub(super) received: Received,
}

/// Tells whether two downloads have brought the same bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Received {
    pub(super) bytes: u64,
    checksum: u32,
}

impl<'a> Download<'a> {
    pub(super) async fn begin(
        store: &'a dyn ObjectStore,
        path: &ObjectPath,
        retry_max: Duration,
    ) -> Result<Download<'a>> {
        let stored = store.get(path).await?;
        let object = stored.meta.clone();

        Ok(Download {
            store,
            retry_max,
            object,
            blocks: blocks(stored),
            received: Received::default(),
        })
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.object.size
    }

    /// The next bytes. `None` only after all have arrived.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>> {
        let mut backoff = None;
        loop {
            let error = match self.blocks.next().await {
                Some(Ok(block)) => {
                    self.received.bytes += block.len() as u64;
                    self.received.checksum = crc32c::crc32c_append(self.received.checksum, &block);
                    return Ok(Some(block));
                }
                _ if self.received.bytes == self.object.size => return Ok(None),
                Some(Err(error)) => error,
                None => anyhow!("the download has ended after {} bytes", self.received.bytes),
            };

            if !backoff.get_or_insert_with(|| Backoff::begin(self.retry_max)).wait().await {
                return Err(error);
            }
            self.resume().await?;
        }
    }

    async fn resume(&mut self) -> Result<()> {
        let rest = GetOptions::new().with_range(Some(self.received.bytes..self.object.size));
        let stored = self.store.get_opts(&self.object.location, rest).await?;

        let is_same =
            stored.meta.size == self.object.size && stored.meta.e_tag == self.object.e_tag;
        ensure!(is_same, "the object was replaced during its download");

        self.blocks = blocks(stored);
        Ok(())
    }
}

/// The content of a response. The stream of the library reads a file in blocks of only 8 KiB.
fn blocks(stored: GetResult) -> BoxStream<'static, Result<Bytes>> {
    let GetResultPayload::File(file, _) = stored.payload else {
        return stored.into_stream().err_into().boxed();
    };
    let read = |file: std::fs::File| {
        let mut block = Vec::with_capacity(BACKUP_BLOCK_BYTES);
        (&file).take(BACKUP_BLOCK_BYTES as u64).read_to_end(&mut block)?;
        anyhow::Ok((!block.is_empty()).then(|| (Bytes::from(block), file)))
    };
    let next = move |file| async move { tokio::task::spawn_blocking(move || read(file)).await? };
    stream::try_unfold(file, next).boxed()
}

#[tokio::test]
async fn a_file_is_read_in_large_blocks() {
    let folder = tempfile::tempdir().expect("make a directory");
    let content = b"12345".repeat(BACKUP_BLOCK_BYTES / 2);
    std::fs::write(folder.path().join("backup"), &content).expect("write a file");
    let store =
        object_store::local::LocalFileSystem::new_with_prefix(folder.path()).expect("it exists");

    let stored = store.get(&"backup".into()).await.expect("it exists");
    let read: Vec<Bytes> = blocks(stored).try_collect().await.expect("it is readable");
    assert_eq!(read.len(), 3);
    assert!(read.concat() == content);
}
