//! Rewrites a few keys without compaction, and then reads old revisions.

use anyhow::Result;

use super::{QUOTA_BYTES, Run, put_all};
use crate::containers::retrying::{Client, is_no_space};

const PREFIX: &str = "routes/";
const KEYS: usize = 256;
/// One in so many rounds is read again.
const VERIFIED_INTERVAL: usize = 24;
/// A store may be full with fewer bytes of values than its quota, because its overhead counts.
const FULL_BYTES_MIN: usize = QUOTA_BYTES / 4 * 3;

pub(super) async fn run(run: &Run<'_>, client: &Client<'_>) -> Result<()> {
    let mut rounds = Vec::new();
    let mut written_bytes = 0;
    while written_bytes < QUOTA_BYTES.min(3 * run.container_bytes) {
        let pairs = run.small_pairs(PREFIX, KEYS);
        match put_all(client, &pairs).await {
            Ok(()) => written_bytes += pairs.values().map(bytes::Bytes::len).sum::<usize>(),
            Err(error) if is_no_space(&error) && written_bytes >= FULL_BYTES_MIN => break,
            Err(error) => return Err(error.context(format!("after {} MiB", written_bytes >> 20))),
        }
        rounds.push((client.revision().await?, pairs));
    }

    for (revision, pairs) in rounds.iter().step_by(VERIFIED_INTERVAL).chain(rounds.last()) {
        run.verify_at(*revision, PREFIX, pairs).await?;
    }
    Ok(())
}
