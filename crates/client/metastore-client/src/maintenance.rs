//! Status, alarms, snapshots and other work of operators.
//!
//! Some calls are about a single member. With several endpoints, any of them answers: to ask a certain member, connect a
//! client to it alone.

mod snapshot;

use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::downgrade_request::DowngradeAction;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;

pub use snapshot::{Snapshot, SnapshotProgress};

use crate::client::Client;
use crate::cluster::MemberId;
use crate::connection::{Rpc, send};
use crate::error::{Error, Reason};
use crate::kv;

/// The work of operators. See [`Client::maintenance`].
///
/// ```
/// # testkit::example!(run, client => {
/// let maintenance = client.maintenance();
/// for problem in maintenance.status().await?.errors {
///     println!("{problem}");
/// }
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct Maintenance(Client);

/// The state of a member.
///
/// ```
/// # testkit::example!(run, client => {
/// let status = client.maintenance().status().await?;
/// let is_leader = status.leader == Some(status.member);
/// println!("version {}, {} bytes, leads: {is_leader}", status.version, status.db_size_bytes);
/// # });
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The member that has answered.
    pub member: MemberId,
    /// The member that leads, as far as this one knows.
    pub leader: Option<MemberId>,
    /// Its version.
    pub version: String,
    /// Its newest revision.
    pub revision: i64,
    /// The size of its data with unused space.
    pub db_size_bytes: i64,
    /// The size of its data.
    pub db_size_in_use_bytes: i64,
    /// The term of the leader.
    pub raft_term: u64,
    /// The last entry of the log that is committed.
    pub raft_index: u64,
    /// The last entry of the log that is applied.
    pub raft_applied_index: u64,
    /// Whether it has no vote.
    pub is_learner: bool,
    /// Alarms, or a missing leader.
    pub errors: Vec<String>,
}

/// A problem that needs an operator.
///
/// ```
/// # testkit::example!(run, client => {
/// for alarm in client.maintenance().alarms().await? {
///     println!("{:?} on member {}", alarm.kind, alarm.member);
/// }
/// # });
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Alarm {
    /// The member that has the problem.
    pub member: MemberId,
    /// What it is.
    pub kind: AlarmKind,
}

/// The kinds of problems.
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::AlarmKind;
///
/// // After space was made: the members accept writes again.
/// let maintenance = client.maintenance();
/// for alarm in maintenance.alarms().await?.into_iter().filter(|alarm| alarm.kind == AlarmKind::NoSpace) {
///     maintenance.disarm(alarm).await?;
/// }
/// # });
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AlarmKind {
    /// The data has reached its maximum size. The cluster refuses writes.
    NoSpace,
    /// The data differs from that of other members.
    Corrupt,
}

/// A checksum of the keys and their history. Members have the same if both revisions are the same.
///
/// ```
/// # testkit::example!(run, client => {
/// // Members with the same data have the same checksum of the same revision.
/// let checksum = client.maintenance().hash_kv(0).await?;
/// println!("{:08x} at revision {}", checksum.hash, checksum.hash_revision);
/// # });
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HashKv {
    /// The checksum.
    pub hash: u32,
    /// The newest revision that it contains.
    pub hash_revision: i64,
    /// The last compaction that it contains.
    pub compact_revision: i64,
}

impl Client {
    /// Status, alarms, snapshots and other work of operators.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// let status = client.maintenance().status().await?;
    /// println!("version {}, revision {}", status.version, status.revision);
    /// # });
    /// ```
    #[must_use]
    pub fn maintenance(&self) -> Maintenance {
        Maintenance(self.clone())
    }
}

impl Maintenance {
    /// The state of a member.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// let status = client.maintenance().status().await?;
    /// let unused_bytes = status.db_size_bytes - status.db_size_in_use_bytes;
    /// println!("a defragmentation frees {unused_bytes} bytes");
    /// # });
    /// ```
    ///
    /// # Errors
    /// If no member answered.
    pub async fn status(&self) -> Result<Status, Error> {
        let request = pb::StatusRequest {};
        let rpc = Rpc::of(Method::Status);
        let answer = self.0.call(rpc, request, send!(MaintenanceClient.status)).await?;
        let header = answer.header.unwrap_or_default();
        Ok(Status {
            member: MemberId(header.member_id),
            leader: (answer.leader != 0).then_some(MemberId(answer.leader)),
            version: answer.version,
            revision: header.revision,
            db_size_bytes: answer.db_size,
            db_size_in_use_bytes: answer.db_size_in_use,
            raft_term: answer.raft_term,
            raft_index: answer.raft_index,
            raft_applied_index: answer.raft_applied_index,
            is_learner: answer.is_learner,
            errors: answer.errors,
        })
    }

    /// All alarms.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// let is_healthy = client.maintenance().alarms().await?.is_empty();
    /// # });
    /// ```
    ///
    /// # Errors
    /// If no member answered.
    pub async fn alarms(&self) -> Result<Vec<Alarm>, Error> {
        let alarms = self.alarm(Rpc::of(Method::Alarm), pb::AlarmRequest::default()).await?;
        Ok(alarms.into_iter().filter_map(Alarm::from_message).collect())
    }

    /// Ends an alarm, after its cause is gone.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// let maintenance = client.maintenance();
    /// for alarm in maintenance.alarms().await? {
    ///     maintenance.disarm(alarm).await?;
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If no member answered, or without the permission.
    pub async fn disarm(&self, alarm: Alarm) -> Result<(), Error> {
        let kind = match alarm.kind {
            AlarmKind::NoSpace => pb::AlarmType::Nospace,
            AlarmKind::Corrupt => pb::AlarmType::Corrupt,
        };
        let (action, member_id) = (AlarmAction::Deactivate.into(), alarm.member.0);
        let request = pb::AlarmRequest { action, member_id, alarm: kind.into() };
        // A second attempt could clear an alarm that was raised again.
        self.alarm(Rpc::once(Method::Alarm.name()), request).await.map(drop)
    }

    async fn alarm(
        &self,
        rpc: Rpc,
        request: pb::AlarmRequest,
    ) -> Result<Vec<pb::AlarmMember>, Error> {
        let answer = self.0.call(rpc, request, send!(MaintenanceClient.alarm)).await?;
        Ok(answer.alarms)
    }

    /// Returns unused space of a member to its file system.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), metastore_client::Error> {
    /// use metastore_client::Client;
    ///
    /// // One member after the other.
    /// for member in ["10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"] {
    ///     Client::connect(member).await?.maintenance().defragment().await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If no member answered, or without the permission.
    pub async fn defragment(&self) -> Result<(), Error> {
        let request = pb::DefragmentRequest {};
        let rpc = Rpc::once(Method::Defragment.name());
        self.0.call(rpc, request, send!(MaintenanceClient.defragment)).await.map(drop)
    }

    /// A checksum of the data of a member up to a revision; 0 means the newest one.
    ///
    /// ```
    /// # testkit::example!(run, first = client, second = client => {
    /// let expected = first.maintenance().hash_kv(0).await?;
    /// let actual = second.maintenance().hash_kv(expected.hash_revision).await?;
    /// println!("both members have the same data: {}", actual == expected);
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Reason::Compacted`] or [`Reason::FutureRevision`] if the member does not have this revision.
    pub async fn hash_kv(&self, revision: i64) -> Result<HashKv, Error> {
        let request = pb::HashKvRequest { revision };
        let rpc = Rpc::of(Method::HashKV);
        let answer = self.0.call(rpc, request, send!(MaintenanceClient.hash_kv)).await?;
        let pb::HashKvResponse { header, hash, compact_revision, hash_revision } = answer;
        // Servers before 3.6 do not send it.
        let newest = if revision == 0 { kv::revision(header) } else { revision };
        let hash_revision = if hash_revision == 0 { newest } else { hash_revision };
        Ok(HashKv { hash, hash_revision, compact_revision })
    }

    /// Prepares a downgrade to the version before, for example `3.6`. Returns the version of the cluster.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::Downgrade;
    ///
    /// let version = client.maintenance().downgrade(Downgrade::Enable, "3.6").await?;
    /// println!("members of 3.6 can now replace those of {version}, one by one");
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Reason::InvalidDowngradeTargetVersion`] if it is not the version before.
    pub async fn downgrade(&self, action: Downgrade, version: &str) -> Result<String, Error> {
        let action = match action {
            Downgrade::Validate => DowngradeAction::Validate,
            Downgrade::Enable => DowngradeAction::Enable,
            Downgrade::Cancel => DowngradeAction::Cancel,
        };
        let request = pb::DowngradeRequest { action: action.into(), version: version.to_owned() };
        let rpc = Rpc::of(Method::Downgrade);
        Ok(self.0.call(rpc, request, send!(MaintenanceClient.downgrade)).await?.version)
    }

    /// Transfers the leadership to another member. Only the leader can do it, so that all endpoints are tried.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// let members = client.cluster().members().await?;
    /// if let Some(successor) = members.iter().find(|member| member.name == "db2") {
    ///     client.maintenance().move_leader(successor.id).await?;
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Reason::NotLeader`] if no endpoint leads, [`Reason::BadLeaderTransferee`] if the other one cannot.
    pub async fn move_leader(&self, to: MemberId) -> Result<(), Error> {
        let mut attempts_left = 2 * self.0.connection.endpoints().count();
        loop {
            let request = pb::MoveLeaderRequest { target_id: to.0 };
            attempts_left -= 1;
            let rpc = Rpc::of(Method::MoveLeader);
            match self.0.call(rpc, request, send!(MaintenanceClient.move_leader)).await {
                Err(Error::Refused { reason: Reason::NotLeader, .. }) if attempts_left > 0 => {}
                result => return result.map(drop),
            }
        }
    }
}

/// What happens with the version of the cluster.
///
/// ```
/// # testkit::example!(run, client => {
/// use metastore_client::Downgrade;
///
/// client.maintenance().downgrade(Downgrade::Validate, "3.6.0").await?;
/// # });
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Downgrade {
    /// Checks whether it is possible.
    Validate,
    /// Prepares the data for members of the older version.
    Enable,
    /// Ends the preparation.
    Cancel,
}

impl Alarm {
    /// `None` for a kind that this version does not know.
    fn from_message(alarm: pb::AlarmMember) -> Option<Alarm> {
        let kind = match alarm.alarm() {
            pb::AlarmType::Nospace => AlarmKind::NoSpace,
            pb::AlarmType::Corrupt => AlarmKind::Corrupt,
            pb::AlarmType::None => return None,
        };
        Some(Alarm { member: MemberId(alarm.member_id), kind })
    }
}
