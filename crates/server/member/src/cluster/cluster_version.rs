//! Decides the version of the cluster as etcd's leader does: it only rises, except for a downgrade.
//!
//! All format levels speak etcd 3.7, so a downgrade lasts until it is cancelled. A release that speaks a later version ties it to a
//! new level. So the version does not depend on which member starts last, or leads.

use state::command::{ClusterVersion, Operation};

use crate::handle::MemberHandle;
use crate::status::MEMBER_VERSION;

/// The command that corrects the version of the cluster, if it needs one.
pub fn correction(handle: &MemberHandle) -> Option<Operation> {
    let status = handle.status();
    let version = wanted(status.cluster_version.as_deref(), status.downgrade_target.as_deref())?;
    Some(Operation::ClusterVersion(ClusterVersion { version: version.to_owned() }))
}

/// The version that the cluster should have instead of the present one.
fn wanted<'a>(present: Option<&str>, downgrade_target: Option<&'a str>) -> Option<&'a str> {
    let numbers = |version: &str| -> Vec<u64> {
        version.split('.').map(|number| number.parse().unwrap_or(0)).collect()
    };
    match downgrade_target {
        Some(target) => (present != Some(target)).then_some(target),
        None => (present.map(numbers) < Some(numbers(MEMBER_VERSION))).then_some(MEMBER_VERSION),
    }
}

/// Corrects the version at the interval of `--downgrade-check-time` while this member leads.
pub async fn run(handle: MemberHandle) {
    let interval = handle.config().downgrade_check;
    loop {
        tokio::time::sleep(interval).await;
        if let Some(correction) = correction(&handle).filter(|_| handle.leads()) {
            // After a failure, the next check proposes it again.
            let _ = handle.propose(correction).await;
        }
    }
}

#[test]
fn a_later_version_is_not_overwritten() {
    assert_eq!(wanted(None, None), Some("3.7.0"));
    assert_eq!(wanted(Some("3.6.0"), None), Some("3.7.0"));
    for later in ["3.7.0", "3.8.0", "3.10.0"] {
        assert_eq!(wanted(Some(later), None), None, "{later}");
    }
}

#[tokio::test]
async fn the_version_follows_a_downgrade_and_its_cancellation() {
    use std::time::Duration;

    use state::command::Downgrade;

    let member = crate::testing::TestMember::with(|config| {
        config.downgrade_check = Duration::from_millis(1);
    })
    .await;
    tokio::spawn(run(member.handle.clone()));
    for (target, expected) in [("3.6.0", "3.6.0"), ("", "3.7.0")] {
        member.propose(Operation::Downgrade(Downgrade { target_version: target.to_owned() })).await;
        let changed = async {
            while member.handle.status().storage_version() != expected {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(testkit::PATIENCE, changed).await.expect(expected);
    }
}
