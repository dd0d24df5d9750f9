//! Downgrades, which an operator announces before members of the minor version below replace those that run.
//!
//! ```text
//! Validate 3.6 ─▶ the cluster has 3.7, and no downgrade has begun ─▶ 3.7
//! Enable 3.6 ───▶ the same, then the log ─▶ `Status` of every member names the target
//! Cancel ───────▶ the log
//! ```
//!
//! The leader then lowers the version of the cluster ([`member::cluster::cluster_version`]), and snapshots are written for that version of etcd.

use member::status::MEMBER_VERSION;
use metastore_proto::etcdserverpb::DowngradeRequest;
use metastore_proto::etcdserverpb::downgrade_request::DowngradeAction;
use prost::Message;
use state::command::{Downgrade, Operation};

use crate::access::permissions::Maintenance;
use crate::{Caller, ClusterApi, EtcdError, KeyspaceApi, Reply, Result};

impl ClusterApi {
    /// Checks, begins or cancels a downgrade, and returns the version of the cluster without its patch number.
    pub async fn downgrade(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: DowngradeRequest,
    ) -> Result<Reply<String>> {
        let _ = keyspace.authorize(caller, Maintenance::DOWNGRADE).await?;
        let request_bytes = request.encoded_len();
        let action = DowngradeAction::try_from(request.action);
        let target_version = match action.map_err(|_| EtcdError::UnknownMethod)? {
            DowngradeAction::Validate => {
                self.downgrade_target(&request.version).await?;
                None
            }
            DowngradeAction::Enable => Some(self.downgrade_target(&request.version).await?),
            DowngradeAction::Cancel => {
                self.store.read_barrier().await?;
                // Without a downgrade there is nothing to do, and etcd reports success as well.
                self.store.status().downgrade_target.map(|_| String::new())
            }
        };
        if let Some(target_version) = target_version {
            let downgrade = Operation::Downgrade(Downgrade { target_version });
            keyspace.propose(caller, downgrade, request_bytes).await?;
        }
        let MinorVersion { major, minor } = self.version_of_cluster()?;
        Ok(self.default.reply(format!("{major}.{minor}")))
    }

    /// The version to which the cluster can be downgraded, if it is the one that `text` names.
    async fn downgrade_target(&self, text: &str) -> Result<String> {
        let target = MinorVersion::parse_target(text).ok_or(EtcdError::WrongDowngradeVersion)?;
        self.version_of_cluster()?;
        self.store.read_barrier().await?;
        let MinorVersion { major, minor } = self.version_of_cluster()?;
        if target != (MinorVersion { major, minor: minor - 1 }) {
            return Err(EtcdError::InvalidDowngradeTarget);
        }
        let status = self.store.status();
        // After a cancellation, the version takes some seconds to rise again.
        if status.downgrade_target.is_some() || status.storage_version() != MEMBER_VERSION {
            return Err(EtcdError::DowngradeInProgress);
        }
        Ok(format!("{}.{}.0", target.major, target.minor))
    }

    fn version_of_cluster(&self) -> Result<MinorVersion> {
        let version = self.default.cluster_version().ok_or(EtcdError::ClusterVersionUnavailable)?;
        MinorVersion::parse(&version).ok_or(EtcdError::ClusterVersionUnavailable)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct MinorVersion {
    major: i64,
    minor: i64,
}

impl MinorVersion {
    /// Reads `major.minor.patch-pre.release+build`, as etcd's library does.
    fn parse(text: &str) -> Option<MinorVersion> {
        let (text, build) = text.split_once('+').unwrap_or((text, ""));
        let (text, pre_release) = text.split_once('-').unwrap_or((text, ""));
        let is_label = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
        if ![build, pre_release].iter().all(|label| label.chars().all(is_label)) {
            return None;
        }
        let mut numbers = text.splitn(3, '.').map(str::parse::<i64>);
        let (major, minor) = (numbers.next()?.ok()?, numbers.next()?.ok()?);
        numbers.next()?.ok()?;
        Some(MinorVersion { major, minor })
    }

    /// The same; the patch number may be absent.
    fn parse_target(text: &str) -> Option<MinorVersion> {
        MinorVersion::parse(text).or_else(|| MinorVersion::parse(&format!("{text}.0")))
    }
}

#[test]
fn versions_are_read_as_by_etcd() {
    let version = |major, minor| Some(MinorVersion { major, minor });
    for (text, expected) in [
        ("3.6", version(3, 6)),
        ("3.6.99", version(3, 6)),
        ("3.6.0-rc.1+build", version(3, 6)),
        ("03.6.0", version(3, 6)),
        ("", None),
        ("3", None),
        ("3.6-rc", None),
        ("3.6.0-a_b", None),
        ("3.6.0.0", None),
        ("v3.6", None),
        ("3.99999999999999999999", None),
    ] {
        assert_eq!(MinorVersion::parse_target(text), expected, "{text}");
    }
}
