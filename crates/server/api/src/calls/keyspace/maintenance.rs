//! Calls for the operators of a keyspace: status, alarms, hashes and snapshots.

use config::SnapshotFormat;
use futures_util::future::BoxFuture;
use member::status::NodeStatus;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{AlarmRequest, AlarmType, HashKvRequest};
use prost::Message;
use state::command::{Alarm, Operation};
use state::mvcc::hash::{HashKv, hash_all, hash_kv};
use state::outcome::{AlarmMember, Outcome};
use state::{ClusterId, Revision};
use storage::etcd::with_cluster_version;
use storage::single_keyspace::single_keyspace;
use telemetry::metrics::METRICS;
use telemetry::recent_slow::{self, RecentCall};

use super::snapshot::format_of_cluster;
use crate::access::permissions::{AnyUser, Maintenance};
use crate::{Caller, EtcdError, KeyspaceApi, Reply, Result, SnapshotReader, mismatched};

/// What `Status` tells.
#[derive(Clone, Debug)]
pub struct MemberStatus {
    /// The status of the member in its cluster, and the size of its data.
    pub node: NodeStatus,
    /// What is wrong, in etcd's words: no leader, alarms.
    pub errors: Vec<String>,
    /// The member has no vote.
    pub is_learner: bool,
}

impl KeyspaceApi {
    /// Lists, raises or clears alarms. Listing goes through the log too: it shows every alarm raised
    /// before it.
    pub async fn alarm(
        &self,
        caller: &Caller,
        request: AlarmRequest,
    ) -> Result<Reply<Vec<AlarmMember>>> {
        // Health checks list the alarms, and a closed keyspace serves those to everybody.
        if request.action == AlarmAction::Get as i32
            && self.is_closed()
            && self.identify_now(caller).is_err()
        {
            self.check_route(caller)?;
            self.check_rate(&state::command::Principal::Client(None))?;
            self.store.read_barrier().await?;

            let mut alarms = self.store.alarms();
            alarms.retain(|active| [0, active.alarm.number()].contains(&request.alarm));
            return Ok(self.reply(alarms));
        }

        let request_bytes = request.encoded_len();
        let AlarmRequest { action, member_id: member, alarm } = request;
        let alarm = Operation::Alarm(Alarm { action, member, alarm, is_member_full: false });
        let Reply { header, outcome } = self.propose(caller, alarm, request_bytes).await?;
        let Outcome::Alarm(mut outcome) = outcome else { mismatched(&outcome) };
        if self.tenancy.is_some() && action == AlarmAction::Get as i32 {
            // Those of the cluster refuse its writes as well.
            outcome = self.store.alarms();
            outcome.retain(|active| [0, active.alarm.number()].contains(&request.alarm));
        }
        Ok(Reply { header, outcome })
    }

    /// Like etcd, a tenant without users reports the quota before it validates the request.
    pub(crate) async fn reject_invalid_over_quota(&self, caller: &Caller) -> Result<()> {
        if self.is_auth_enabled() {
            return Ok(());
        }
        let (action, alarm) = (AlarmAction::Activate.into(), AlarmType::Nospace.into());
        let member_id = self.store.member_id().0;
        self.alarm(caller, AlarmRequest { action, member_id, alarm }).await?;
        Err(EtcdError::NoSpace)
    }

    /// Returns the status of the member.
    pub async fn status(&self, caller: &Caller) -> Result<Reply<MemberStatus>> {
        let _ = self.authorize(caller, AnyUser("Status")).await?;
        let node = self.store.status();
        let mut errors = Vec::new();
        if node.leader == 0 {
            errors.push(EtcdError::NoLeader.text().to_owned());
        }
        errors.extend(self.active_alarms().into_iter().map(alarm_text));
        Ok(self.reply(MemberStatus { node, errors, is_learner: self.store.is_learner() }))
    }

    /// The quota that `Status` shows: that of the tenant if it has one, and otherwise that of the member.
    pub fn quota_status(&self) -> i64 {
        let own = self.setting(|it| i64::try_from(it.quota_bytes).unwrap_or(i64::MAX));
        own.filter(|bytes| *bytes != 0).unwrap_or_else(|| self.config().limits.quota_status())
    }

    /// The last slow calls in the keyspace of the caller, if it may read all keys.
    pub fn slow_calls(&self, caller: &Caller) -> Vec<RecentCall> {
        match self.may_read_all(caller) {
            true => recent_slow::of(caller.notes.tenant()),
            false => Vec::new(),
        }
    }

    /// The version of etcd for which snapshots are written.
    pub fn storage_version(&self) -> String {
        self.store.status().storage_version().to_owned()
    }

    /// Hashes everything this member holds.
    pub async fn hash(&self, caller: &Caller) -> Result<Reply<u32>> {
        let permission = self.authorize(caller, Maintenance::HASH).await?;
        let view = self.store.engine_view(&permission);
        let _duration = METRICS.maintenance.hashes.start_timer();
        let hash = self.shared.scans.run_boxed(move |budget| hash_all(&*view, &budget)).await??;
        Ok(self.reply(hash))
    }

    /// Hashes the history up to a revision.
    pub async fn hash_kv(&self, caller: &Caller, request: HashKvRequest) -> Result<Reply<HashKv>> {
        let permission = self.authorize(caller, Maintenance::HASH).await?;
        let reader = self.store.reader(&permission).clone();
        let hash = move |budget| hash_kv(&reader.within(budget), request.revision);
        let _duration = METRICS.maintenance.history_hashes.start_timer();
        let hash = self.shared.scans.run_boxed(hash).await??;
        Ok(Reply { header: self.header().at(Revision(hash.store_revision)), outcome: hash })
    }

    /// Begins to copy the keyspace of the request. One that names none copies the whole cluster.
    pub fn snapshot<'a>(&'a self, caller: &'a Caller) -> BoxFuture<'a, Result<SnapshotReader>> {
        Box::pin(async move {
            let permission = self.authorize(caller, Maintenance::SNAPSHOT).await?;
            let view = self.store.engine_view(&permission);
            let (view, format) = match self.tenancy.is_some() || caller.keyspace.is_some() {
                true => {
                    let version = self.storage_version();
                    let single = move |_| {
                        with_cluster_version(single_keyspace(view)?, Some(version.as_bytes()))
                    };
                    (self.shared.scans.run_boxed(single).await??, SnapshotFormat::Etcd)
                }
                false => {
                    let chosen = self.config().snapshot_format;
                    let choose =
                        move |_| format_of_cluster(&*view, chosen).map(|format| (view, format));
                    self.shared.scans.run_boxed(choose).await??
                }
            };
            let (threads, busy) = (self.shared.scans.clone(), &self.shared.admission.busy);
            let cluster = ClusterId(self.header().cluster_id);
            SnapshotReader::open(view, cluster, self.tenancy.is_some(), format, threads, busy).await
        })
    }
}

/// An alarm as the text form of its message.
fn alarm_text(alarm: AlarmMember) -> String {
    let name = alarm.alarm;
    // As everywhere in that form, a zero is left out.
    match alarm.member.0 {
        0 => format!("alarm:{name}"),
        member => format!("memberID:{member} alarm:{name}"),
    }
}

#[test]
fn an_alarm_reads_as_the_text_form_of_its_message() {
    let text = |member, alarm| {
        let alarm = state::outcome::AlarmType::from_number(alarm).expect("not 0");
        alarm_text(AlarmMember { member: state::MemberId(member), alarm })
    };
    assert_eq!(text(5, 1), "memberID:5 alarm:NOSPACE");
    assert_eq!(text(0, 2), "alarm:CORRUPT");
    assert_eq!(text(1, -7), "memberID:1 alarm:-7");
}
