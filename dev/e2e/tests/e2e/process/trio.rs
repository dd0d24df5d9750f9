//! A cluster of three members, each of which can be stopped, damaged and started again.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use replication::wal::segment::HEADER_BYTES;
use replication::wal::{Segment, record};
use testkit::client::put;
use testkit::http1;
use testkit::{Member, PATIENCE, Setup};
use tonic::transport::Channel;

/// Short times, so that a test takes seconds.
pub(crate) const FLAGS: [&str; 4] = [
    "--heartbeat-interval=20",
    "--election-timeout=200",
    "--corrupt-check-time=300ms",
    "--log-segment-bytes=1048576",
];

/// The pause before a request is repeated.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Three members, and the flags of all their runs. Dropping it kills them and removes their folder.
pub(crate) struct Trio(Vec<Member>, Vec<&'static str>);

impl Trio {
    /// Starts the members and waits until all are ready.
    pub(crate) fn start() -> Trio {
        Trio::start_with(&[])
    }

    /// The same with further flags for all runs.
    pub(crate) fn start_with(flags: &[&'static str]) -> Trio {
        let flags = [&FLAGS, flags].concat();
        Trio(Setup::new().flags(&flags).start_cluster(3), flags)
    }

    /// A member whose next run has these flags in addition.
    pub(crate) fn with_flags(&mut self, at: usize, flags: &[&str]) -> &mut Member {
        self.0[at].set_flags(&[&self.1[..], flags].concat())
    }

    /// The flag with these members.
    pub(crate) fn initial_cluster(&self, members: &[usize]) -> String {
        let members: Vec<String> = members.iter().map(|at| self.0[*at].cluster_entry()).collect();
        format!("--initial-cluster={}", members.join(","))
    }

    /// Starts a member again, with these flags in addition, and waits until it is ready.
    pub(crate) fn serve(&mut self, at: usize, flags: &[&str]) {
        self.with_flags(at, flags).serve();
    }

    /// Starts a member that must end with an error if it may not repair itself, and returns its log.
    pub(crate) fn refused(&mut self, at: usize, flags: &[&str]) -> String {
        let member = self.with_flags(at, flags).add_flag("--auto-repair=false");
        member.spawn();
        assert_eq!(member.wait_for_end(), Some(1), "{}", member.log());
        member.log()
    }

    pub(crate) fn stop(&mut self, at: usize) {
        self.0[at].stop();
    }

    pub(crate) fn kill(&mut self, at: usize) {
        self.0[at].kill();
    }

    pub(crate) fn member(&mut self, at: usize) -> &mut Member {
        &mut self.0[at]
    }

    /// Stops a member from running while `work` looks at its files.
    pub(crate) fn paused(&mut self, at: usize, work: impl FnOnce()) {
        self.0[at].pause();
        work();
        self.0[at].resume();
    }

    /// Waits until a member has logged this since it was started.
    pub(crate) fn wait_for_line(&self, at: usize, text: &str) {
        self.0[at].wait_for_line(text);
    }

    pub(crate) fn data_dir(&self, at: usize) -> PathBuf {
        self.0[at].data_dir()
    }

    async fn channel(&self, at: usize) -> Channel {
        self.0[at].channel().await
    }

    /// Puts a key through this member.
    pub(crate) async fn put(&self, at: usize, key: &str, value: &str) {
        despite_elections(async || self.try_put(at, key, value).await).await;
    }

    pub(crate) async fn try_put(
        &self,
        at: usize,
        key: &str,
        value: &str,
    ) -> Result<(), tonic::Status> {
        let mut kv = KvClient::new(self.channel(at).await);
        kv.put(put(key, value)).await.map(drop)
    }

    /// Reads a key as all members hold it.
    pub(crate) async fn read(&self, at: usize, key: &str) {
        let mut kv = KvClient::new(self.channel(at).await);
        let get = pb::RangeRequest { key: key.to_owned().into(), ..pb::RangeRequest::default() };
        despite_elections(async || kv.range(get.clone()).await).await;
    }

    pub(crate) fn client_port(&self, at: usize) -> u16 {
        self.0[at].client_port
    }

    /// What this member itself holds under a key.
    pub(crate) async fn get(&self, at: usize, key: &str) -> Result<String, tonic::Status> {
        let mut kv = KvClient::new(self.channel(at).await);
        let key = key.to_owned().into();
        let get = pb::RangeRequest { key, serializable: true, ..pb::RangeRequest::default() };
        let found = kv.range(get).await?.into_inner().kvs;
        let kv = found.first().expect("the key is there");
        Ok(String::from_utf8_lossy(&kv.value).into_owned())
    }

    pub(crate) async fn members(&self, at: usize) -> Vec<pb::Member> {
        let mut cluster = ClusterClient::new(self.channel(at).await);
        let list = cluster.member_list(pb::MemberListRequest::default()).await;
        list.expect("the member serves").into_inner().members
    }

    /// `etcdctl member remove` and `member add`: `removed` gets a new identity at its old address.
    pub(crate) async fn replace_identity(&self, asked: usize, removed: usize) {
        let name = format!("m{removed}");
        let members = self.members(asked).await;
        let old = members.into_iter().find(|member| member.name == name).expect("it is a member");
        let mut cluster = ClusterClient::new(self.channel(asked).await);
        let remove = pb::MemberRemoveRequest { id: old.id };
        cluster.member_remove(remove).await.expect("it is removed");
        self.add_identity(asked, removed).await;
    }

    /// `etcdctl member add`. Members refuse it until they have been connected for some seconds.
    pub(crate) async fn add_identity(&self, asked: usize, added: usize) {
        let mut cluster = ClusterClient::new(self.channel(asked).await);
        let peer_ur_ls = vec![self.0[added].peer_url()];
        let add = pb::MemberAddRequest { peer_ur_ls, is_learner: false };
        let deadline = Instant::now() + PATIENCE;
        while let Err(status) = cluster.member_add(add.clone()).await {
            assert!(status.message().contains("unhealthy cluster"), "{status:?}");
            assert!(Instant::now() < deadline, "{status:?}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The last entry that a member has applied.
    pub(crate) async fn applied(&self, at: usize) -> u64 {
        self.status(at).await.raft_applied_index
    }

    /// Waits until `asked` knows that a member has applied this entry.
    pub(crate) async fn wait_for_progress(&self, asked: usize, at: usize, applied: u64) {
        let member = self.id(at).await;
        let known = || {
            let (_, members) = http1::get(self.0[asked].peer_port, "/members");
            let members: serde_json::Value = serde_json::from_str(&members).expect("JSON");
            let mut members = members.as_array().expect("a list").iter();
            let known = members.find(|known| known["id"] == member).expect("it is a member");
            known["appliedIndex"].as_u64().unwrap_or(0)
        };
        let deadline = Instant::now() + PATIENCE;
        while known() < applied {
            assert!(Instant::now() < deadline, "m{asked} knows {}, not {applied}", known());
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Clears the alarms, and returns the members that had caused them.
    pub(crate) async fn clear_alarms(&self, asked: usize) -> Vec<u64> {
        let mut maintenance = MaintenanceClient::new(self.channel(asked).await);
        let alarms = maintenance.alarm(pb::AlarmRequest::default()).await;
        let alarms = alarms.expect("the alarms").into_inner().alarms;
        for pb::AlarmMember { member_id, alarm } in &alarms {
            let action = AlarmAction::Deactivate.into();
            let clear = pb::AlarmRequest { action, member_id: *member_id, alarm: *alarm };
            maintenance.alarm(clear).await.expect("it is cleared");
        }
        alarms.into_iter().map(|alarm| alarm.member_id).collect()
    }

    /// Transfers the leadership to this member, if it does not have it.
    pub(crate) async fn lead(&self, at: usize) {
        let deadline = Instant::now() + PATIENCE;
        while !self.leads(at, at).await {
            assert!(Instant::now() < deadline, "no transfer of the leadership to m{at}");
            self.transfer(at).await;
        }
    }

    /// Asks all other members to transfer the leadership to this one. Only the leader can.
    async fn transfer(&self, to: usize) -> bool {
        let target_id = self.id(to).await;
        let mut is_done = false;
        for other in (0..3).filter(|other| *other != to && self.0[*other].is_serving()) {
            let mut other = MaintenanceClient::new(self.channel(other).await);
            is_done |= other.move_leader(pb::MoveLeaderRequest { target_id }).await.is_ok();
        }
        is_done
    }

    /// Transfers the leadership to this member, which may give it away at once.
    pub(crate) async fn lead_for_a_moment(&self, at: usize) {
        let deadline = Instant::now() + PATIENCE;
        while !self.transfer(at).await {
            assert!(Instant::now() < deadline, "no transfer of the leadership to m{at}");
        }
    }

    /// Waits until `asked` knows another leader than `former`.
    pub(crate) async fn wait_for_successor(&self, asked: usize, former: usize) {
        let deadline = Instant::now() + PATIENCE;
        while self.status(asked).await.leader == 0 || self.leads(former, asked).await {
            assert!(Instant::now() < deadline, "m{former} still leads");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether `asked` takes this member for the leader.
    async fn leads(&self, at: usize, asked: usize) -> bool {
        self.status(asked).await.leader == self.id(at).await
    }

    pub(crate) async fn id(&self, at: usize) -> u64 {
        self.status(at).await.header.expect("a header").member_id
    }

    async fn status(&self, at: usize) -> pb::StatusResponse {
        let mut maintenance = MaintenanceClient::new(self.channel(at).await);
        maintenance.status(pb::StatusRequest {}).await.expect("a status").into_inner()
    }
}

impl Drop for Trio {
    fn drop(&mut self) {
        for (at, member) in self.0.iter().enumerate().filter(|_| std::thread::panicking()) {
            eprintln!("the log of m{at}:\n{}", member.log());
        }
    }
}

/// Lets a stopped member apply something else than the others: replaces bytes in its log, and makes the checksums fit.
pub(crate) fn replace_in_log(data_dir: &Path, from: &[u8], to: &[u8]) {
    assert_eq!(from.len(), to.len());
    let mut replaced = 0;
    for file in std::fs::read_dir(data_dir.join(testkit::files::LOG)).expect("it has a log") {
        let path = file.expect("a file").path();
        if path.extension().is_none_or(|extension| extension != "wal") {
            continue;
        }
        let mut bytes = std::fs::read(&path).expect("it can be read");
        let seed = Segment::decode(&bytes).expect("a segment").seed();
        let mut offset = HEADER_BYTES;
        while let Some(frame) = record::decode(&bytes[offset..], seed) {
            let logged = &mut bytes[offset..offset + frame.bytes];
            if let Some(at) = logged.windows(from.len()).position(|window| window == from) {
                logged[at..at + to.len()].copy_from_slice(to);
                let crc = crc32c::crc32c_append(seed, &logged[..4]);
                let crc = crc32c::crc32c_append(crc, &logged[8..]);
                logged[4..8].copy_from_slice(&crc.to_le_bytes());
                replaced += 1;
            }
            offset += frame.bytes;
        }
        std::fs::write(&path, bytes).expect("it can be written");
    }
    assert!(replaced > 0, "the log does not contain it");
}

/// Repeats a call while the cluster is unavailable: with the short times in [`FLAGS`], a busy machine causes elections.
pub(crate) async fn despite_elections<T>(mut call: impl AsyncFnMut() -> Result<T, tonic::Status>) {
    let deadline = Instant::now() + PATIENCE;
    while let Err(status) = call().await {
        let is_unavailable = status.code() == tonic::Code::Unavailable;
        assert!(is_unavailable && Instant::now() < deadline, "{status:?}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
