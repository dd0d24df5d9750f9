//! Runs the automatic compaction: gives time and revision to the [`Compactor`], and proposes the
//! compactions that it returns.
//!
//! They go through the log like those of clients.

use std::collections::BTreeMap;
use std::future::pending;
use std::time::{Duration, Instant};

use config::AutoCompaction;
use futures_util::future::{BoxFuture, join_all};
use state::command::{Compact, Operation};
use state::compactor::{Compactor, Policy};
use state::outcome::Refusal;
use state::{KeyspaceId, Revision};
use tokio::sync::watch;

use crate::handle::MemberHandle;

/// Compacts by the settings, which may change.
pub fn run(
    mut settings: watch::Receiver<AutoCompaction>,
    handle: MemberHandle,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            let policy = policy(&settings.borrow_and_update());
            let changed = tokio::select! {
                changed = settings.changed() => changed,
                () = compact_by(policy, &handle) => Ok(()),
            };
            // Who could change them has ended, so the member stops.
            if changed.is_err() {
                return;
            }
        }
    })
}

/// The policy of the configuration.
fn policy(setting: &AutoCompaction) -> Option<Policy> {
    match *setting {
        AutoCompaction::Off => None,
        AutoCompaction::Periodic(period) => {
            let period_ms = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
            Some(Policy::Periodic { period_ms: period_ms.max(1) })
        }
        AutoCompaction::Revision(keep) => Some(Policy::Revisions { keep }),
    }
}

/// Compacts each keyspace whenever it is due. All have the ticks of `default`.
async fn compact_by(policy: Option<Policy>, handle: &MemberHandle) {
    let Some(policy) = policy else { return pending().await };
    let begun = Instant::now();
    let now_ms = || u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
    let new = |handle: &MemberHandle| {
        let mut compactor = Compactor::new(policy, now_ms());
        compactor.begin(now_ms(), handle.reader().revision());
        compactor
    };
    let mut compactors: BTreeMap<KeyspaceId, Compactor> =
        handle.keyspaces().iter().map(|it| (it.keyspace(), new(it))).collect();
    loop {
        let wait_ms = compactors[&KeyspaceId::DEFAULT].next_tick_ms().saturating_sub(now_ms());
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        let ticks = handle.keyspaces().into_iter().map(|keyspace| {
            let mut compactor =
                compactors.remove(&keyspace.keyspace()).unwrap_or_else(|| new(&keyspace));
            async move {
                let target =
                    compactor.tick(now_ms(), keyspace.reader().revision(), keyspace.leads());
                if let Some(target) = target
                    && compact_and_log(&keyspace, policy, target).await
                {
                    compactor.finished(target, now_ms());
                }
                (keyspace.keyspace(), compactor)
            }
        });
        compactors = join_all(ticks).await.into_iter().collect();
    }
}

/// Returns whether it has succeeded.
async fn compact_and_log(handle: &MemberHandle, policy: Policy, target: Revision) -> bool {
    let mode = match policy {
        Policy::Periodic { .. } => "periodic",
        Policy::Revisions { .. } => "revision",
    };
    let (revision, started) = (target.0, Instant::now());
    let definition = handle.inspect(|published| published.definition.clone());
    let keyspace = definition.as_ref().map(|definition| definition.name.as_str());
    tracing::info!(revision, keyspace, "starting auto {mode} compaction");
    let compacted = compact(handle, target).await;
    let took = format!("{:?}", started.elapsed());
    match &compacted {
        Ok(()) => tracing::info!(revision, keyspace, took, "completed auto {mode} compaction"),
        Err(error) => tracing::warn!(revision, keyspace, error, "failed auto {mode} compaction"),
    }
    compacted.is_ok()
}

async fn compact(handle: &MemberHandle, target: Revision) -> Result<(), String> {
    let operation = Operation::Compact(Compact { revision: target.0 });
    let answer = handle.propose(operation).await.map_err(|unserved| unserved.to_string())?;
    match answer.result {
        // A client has compacted further.
        Ok(_) | Err(Refusal::Compacted) => Ok(()),
        Err(refusal) => Err(refusal.to_string()),
    }
}
