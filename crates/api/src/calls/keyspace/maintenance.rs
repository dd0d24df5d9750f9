//! Calls for operators, which are about a single member.

use config::SnapshotFormat;
use member::handle::LEADER_POLL;
use member::status::NodeStatus;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::{AlarmRequest, AlarmType, HashKvRequest, MoveLeaderRequest};
use node::messages::Query;
use prost::Message;
use state::catalog::Catalog;
use state::command::{Alarm, Operation};
use state::mvcc::hash::{HashKv, hash_all, hash_kv};
use state::outcome::{AlarmMember, Outcome};
use state::{ClusterId, MemberId, Revision};
use storage::single_keyspace::single_keyspace;
use telemetry::metrics::{Counted, METRICS};
use tokio::time::Instant;

use crate::access::permissions::{AnyUser, Maintenance};
use crate::{Api, Caller, EtcdError, Reply, Result, SnapshotReader, mismatched};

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

impl Api {
    /// The stacks of all threads of the member, as a text.
    ///
    /// # Errors
    /// The caller may not read them, or the member stops.
    pub async fn stacks(&self, caller: &Caller) -> Result<String> {
        let _ = self.authorize(caller, Maintenance::SHOW_STACKS).await?;
        let stacks = tokio::task::spawn_blocking(telemetry::stacks::text);
        stacks.await.map_err(|_| EtcdError::Stopped)
    }

    /// Lists, raises or clears alarms. Listing goes through the log too: it shows every alarm raised
    /// before it.
    pub async fn alarm(
        &self,
        caller: &Caller,
        request: AlarmRequest,
    ) -> Result<Reply<Vec<AlarmMember>>> {
        let request_bytes = request.encoded_len();
        let AlarmRequest { action, member_id: member, alarm } = request;
        let alarm = Operation::Alarm(Alarm { action, member, alarm, is_disk: false });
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
        errors.extend(self.store.alarms().into_iter().map(alarm_text));
        Ok(self.reply(MemberStatus { node, errors, is_learner: self.store.is_learner() }))
    }

    /// The quota that `Status` shows: that of the tenant if it has one, and otherwise that of the member.
    pub fn quota_status(&self) -> i64 {
        let own = self.setting(|it| i64::try_from(it.quota_bytes).unwrap_or(i64::MAX));
        own.filter(|bytes| *bytes != 0).unwrap_or_else(|| self.config().limits.quota_status())
    }

    /// Returns free space to the disk.
    ///
    /// Compacted data is removed continuously, so there is nothing to rewrite. The call waits for the removal that is under
    /// way, because operators check the size next. An engine with files then frees its space at once, while it serves
    /// requests. The call fails if the engine cannot write.
    pub async fn defragment(&self, caller: &Caller) -> Result<()> {
        let permission = self.authorize(caller, Maintenance::DEFRAGMENT).await?;
        let _duration = METRICS.maintenance.defragmentations.start_timer();
        let _running = Counted::new(&METRICS.maintenance.defragmentations_running);
        match self.store.query(self.authorize(caller, Query::AwaitSweep).await?).await {
            // A view may be open for longer than the request timeout. The data that it shows is removed later.
            Ok(_) | Err(EtcdError::Timeout) => {}
            Err(error) => return Err(error),
        }
        if self.tenancy.is_some() {
            // The files belong to all keyspaces.
            return Ok(());
        }
        self.store.free_space(&permission).await?;
        tracing::info!("finished defragment");
        Ok(())
    }

    /// Hashes everything this member holds.
    pub async fn hash(&self, caller: &Caller) -> Result<Reply<u32>> {
        let permission = self.authorize(caller, Maintenance::HASH).await?;
        let view = self.store.engine_view(&permission);
        let _duration = METRICS.maintenance.hashes.start_timer();
        let hash = self.scans.run(move |budget| hash_all(&*view, &budget)).await??;
        Ok(self.reply(hash))
    }

    /// Hashes the history up to a revision.
    pub async fn hash_kv(&self, caller: &Caller, request: HashKvRequest) -> Result<Reply<HashKv>> {
        let permission = self.authorize(caller, Maintenance::HASH).await?;
        let reader = self.store.reader(&permission).clone();
        let hash = move |budget| hash_kv(&reader.within(budget), request.revision);
        let _duration = METRICS.maintenance.history_hashes.start_timer();
        let hash = self.scans.run(hash).await??;
        Ok(Reply { header: self.header().at(Revision(hash.store_revision)), outcome: hash })
    }

    /// Begins to copy the keyspace of the request. One that names none copies the whole cluster.
    pub async fn snapshot(&self, caller: &Caller) -> Result<SnapshotReader> {
        let permission = self.authorize(caller, Maintenance::SNAPSHOT).await?;
        let view = self.store.engine_view(&permission);
        let (view, format) = match self.tenancy.is_some() || caller.keyspace.is_some() {
            true => (self.scans.run(|_| single_keyspace(view)).await??, SnapshotFormat::Etcd),
            // A file of etcd has no place for tenants.
            false if Catalog::read(&*view)?.tenants().next().is_some() => {
                (view, SnapshotFormat::MetaStore)
            }
            false => (view, self.config().snapshot_format),
        };
        let (threads, duty_cycle) = (self.scans.clone(), self.admission.busy.duty_cycle());
        SnapshotReader::open(view, ClusterId(self.header().cluster_id), format, threads, duty_cycle)
            .await
    }

    /// Transfers the leadership of this member, and waits until the other one leads. Only the client limits how long this
    /// takes.
    pub async fn move_leader(&self, caller: &Caller, request: MoveLeaderRequest) -> Result<()> {
        let permission = self.authorize(caller, Maintenance::MOVE_LEADER).await?;
        let target = MemberId(request.target_id);
        if !self.store.leads() {
            return Err(EtcdError::NotLeader);
        }
        if !self.store.is_voter(&permission, target.0) {
            return Err(EtcdError::BadLeaderTransferee);
        }
        let timing = self.config().raft;
        let begun = Instant::now();
        let mut next_attempt = begun;
        while self.store.status().leader != target.0 {
            if begun.elapsed() > timing.request_timeout() {
                return Err(EtcdError::TransferTimeout);
            }
            if Instant::now() >= next_attempt {
                // The first may be lost.
                next_attempt = Instant::now() + 2 * timing.election;
                self.store.transfer_leadership(&permission, target)?;
            }
            tokio::time::sleep(LEADER_POLL).await;
        }
        Ok(())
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
