//! Runs the automatic compaction: gives time and revision to the [`Compactor`], and proposes the
//! compactions that it returns.
//!
//! They go through the log like those of clients.

use std::future::pending;
use std::time::{Duration, Instant};

use config::AutoCompaction;
use node::compactor::{Compactor, Policy};
use state::Revision;
use state::command::{Compact, Operation};
use state::outcome::Refusal;
use tokio::sync::watch;

use crate::handle::MemberHandle;

/// Compacts by the settings, which may change.
pub async fn run(mut settings: watch::Receiver<AutoCompaction>, handle: MemberHandle) {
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

/// Compacts whenever it is due.
async fn compact_by(policy: Option<Policy>, handle: &MemberHandle) {
    let Some(policy) = policy else { return pending().await };
    let begun = Instant::now();
    let now_ms = || u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
    let mut compactor = Compactor::new(policy, 0);
    compactor.begin(0, handle.reader().revision());
    let mode = match policy {
        Policy::Periodic { .. } => "periodic",
        Policy::Revisions { .. } => "revision",
    };
    loop {
        let wait_ms = compactor.next_tick_ms().saturating_sub(now_ms());
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        let leads = handle.leads();
        let Some(target) = compactor.tick(now_ms(), handle.reader().revision(), leads) else {
            continue;
        };
        let revision = target.0;
        tracing::info!(revision, "starting auto {mode} compaction");
        let started = Instant::now();
        match compact(handle, target).await {
            Ok(()) => {
                compactor.finished(target, now_ms());
                let took = format!("{:?}", started.elapsed());
                tracing::info!(revision, took, "completed auto {mode} compaction");
            }
            Err(error) => tracing::warn!(revision, error, "failed auto {mode} compaction"),
        }
    }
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
