//! Decides the version of the cluster as etcd's leader does: the lowest version of the members, or the target of a downgrade.
//!
//! All releases of MetaStore speak etcd 3.7. So a downgrade lasts until it is cancelled.

use state::command::{ClusterVersion, Operation};
use tokio_util::sync::CancellationToken;

use crate::member::handle::MemberHandle;
use crate::member::status::MEMBER_VERSION;

/// The command that corrects the version of the cluster, if it needs one.
pub fn correction(handle: &MemberHandle) -> Option<Operation> {
    let status = handle.status();
    let version = status.downgrade_target.unwrap_or_else(|| MEMBER_VERSION.to_owned());
    let differs = status.cluster_version.as_ref() != Some(&version);
    differs.then_some(Operation::ClusterVersion(ClusterVersion { version }))
}

/// Corrects the version at the interval of `--downgrade-check-time` while this member leads.
pub async fn run(handle: MemberHandle, draining: CancellationToken) {
    let interval = handle.config().downgrade_check;
    while draining.run_until_cancelled(tokio::time::sleep(interval)).await.is_some() {
        if let Some(correction) = correction(&handle).filter(|_| handle.leads()) {
            // After a failure, the next check proposes it again.
            let _ = handle.propose(correction).await;
        }
    }
}

#[tokio::test]
async fn the_version_follows_a_downgrade_and_its_cancellation() {
    use std::time::Duration;

    use state::command::Downgrade;

    let member = crate::test_member::TestMember::with(|config| {
        config.downgrade_check = Duration::from_millis(1);
    })
    .await;
    tokio::spawn(run(member.handle.clone(), member.shutdown.draining.clone()));
    for (target, expected) in [("3.6.0", "3.6.0"), ("", "3.7.0")] {
        member.propose(Operation::Downgrade(Downgrade { target_version: target.to_owned() })).await;
        let changed = async {
            while member.handle.status().storage_version() != expected {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(child::PATIENCE, changed).await.expect(expected);
    }
}
