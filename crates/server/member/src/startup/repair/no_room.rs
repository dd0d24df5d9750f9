//! Deletes the saved state when the consensus has decided that it must make room for a snapshot, unless that would not fit anyway.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::future::BoxFuture;
use replication::disk_space::Exchange;
use replication::messages::ConsensusInput;
use replication::snapshots::SnapshotSource;
use state::MemberId;
use storage::data_dir::DataDir;

use super::may_repair;
use crate::handle::MemberHandle;
use crate::requests::messages::CoreInput;

/// The pause after the decision could not be recorded.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// The pause after the data of the leader was too large. An operator who has deleted keys waits for the result.
const ROOM_PAUSE: Duration = Duration::from_secs(2);
/// The bytes of its own data from which a member learns how well the data compresses.
const SAMPLE_BYTES: usize = 4 << 20;

/// Returns when the decision is recorded. The process must then start again without a shutdown, which would wait for the disk.
pub fn until_decided<'a>(handle: &'a MemberHandle, data_dir: &'a DataDir) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let mut status = handle.own_repair();
        while status.wait_for(|it| it.gives_up_state).await.is_ok() {
            let pause = match record(handle, data_dir).await {
                Ok(true) => return,
                Ok(false) => ROOM_PAUSE,
                Err(error) => {
                    tracing::warn!("failed to give up the old data: {error:#}");
                    RETRY_PAUSE
                }
            };
            tokio::time::sleep(pause).await;
        }
        std::future::pending().await
    })
}

/// Returns `false` if nothing would be gained.
async fn record(handle: &MemberHandle, data_dir: &DataDir) -> Result<bool> {
    ensure!(
        may_repair(&handle.config(), data_dir) && data_dir.known_peers().term.is_some(),
        "this member could not start without it: free some disk space, or restart the member"
    );
    let fits = measure(handle, data_dir).await?.may_fit();
    handle.send(CoreInput::Consensus([ConsensusInput::RoomWithoutState(fits)].into()))?;
    let is_decided = fits && handle.own_repair().borrow().gives_up_state;
    if is_decided {
        data_dir.marks().set_giving_up_state(true)?;
    }
    Ok(is_decided)
}

async fn measure(handle: &MemberHandle, data_dir: &DataDir) -> Result<Exchange> {
    let leader = handle.peers.data_size_of(MemberId(handle.status().leader)).await;
    let leader_bytes = leader.context("the leader does not respond")?.bytes;
    let mut source =
        SnapshotSource::new(handle.reader().engine_view(), data_dir.stamp().cluster, 0)?;
    let mut sample = Vec::new();
    // A damaged state may give no sample. Then nothing shows that the leader's would not fit.
    while sample.len() < SAMPLE_BYTES
        && handle.inspect(|it| it.applied.0 > 0)
        && let Ok(Some(part)) = source.next_part()
    {
        sample.extend_from_slice(&part);
    }
    let (sample_bytes, compressed_sample_bytes) =
        (sample.len() as u64, lz4_flex::block::compress(&sample).len() as u64);
    Ok(Exchange {
        leader_bytes,
        sample_bytes,
        compressed_sample_bytes,
        room_bytes: data_dir.room_without_files(),
    })
}
