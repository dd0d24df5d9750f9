//! The requests that tests send to the members of a cluster.

use std::time::Instant;

use metastore_client::{Client, Config};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;

use super::Cluster;
use crate::client::{RETRY_INTERVAL, despite_elections, put};
use crate::{PATIENCE, eventually, http1};

impl Cluster {
    /// For all members.
    pub fn config(&self) -> Config {
        Config::new(self.iter().map(|member| member.client.to_string())).request_timeout(PATIENCE)
    }

    pub async fn client(&self) -> Client {
        Client::connect(self.config()).await.expect("the members are ready")
    }

    /// Kills a single member, and starts it again. A read then finds that the connection is broken, and is repeated; a write
    /// would be interrupted.
    pub async fn restart(&mut self, client: &Client) {
        self[0].kill();
        self[0].serve();
        client.maintenance().status().await.expect("the member is ready again");
    }

    /// Puts a key through this member.
    pub async fn put(&self, at: usize, key: &str, value: &str) {
        despite_elections(async || self.try_put(at, key, value).await).await;
    }

    /// Repeats a put after any error.
    pub async fn put_eventually(&self, at: usize, key: &str, value: &str) {
        eventually("a put succeeds", async || self.try_put(at, key, value).await.is_ok()).await;
    }

    pub async fn try_put(&self, at: usize, key: &str, value: &str) -> Result<(), tonic::Status> {
        let mut kv = self[at].kv().await;
        kv.put(put(key, value)).await.map(drop)
    }

    /// Reads a key as all members hold it.
    pub async fn read(&self, at: usize, key: &str) {
        let mut kv = self[at].kv().await;
        let get = pb::RangeRequest { key: key.to_owned().into(), ..pb::RangeRequest::default() };
        despite_elections(async || kv.range(get.clone()).await).await;
    }

    /// What this member itself holds under a key.
    pub async fn local_value(&self, at: usize, key: &str) -> Result<String, tonic::Status> {
        let mut kv = self[at].kv().await;
        let key = key.to_owned().into();
        let get = pb::RangeRequest { key, serializable: true, ..pb::RangeRequest::default() };
        let found = kv.range(get).await?.into_inner().kvs;
        let kv = found.first().expect("the key is there");
        Ok(String::from_utf8_lossy(&kv.value).into_owned())
    }

    pub async fn members(&self, at: usize) -> Vec<pb::Member> {
        let mut cluster = ClusterClient::new(self[at].channel().await);
        let list = cluster.member_list(pb::MemberListRequest::default()).await;
        list.expect("the member serves").into_inner().members
    }

    /// `etcdctl member remove` and `member add`: `removed` gets a new identity at its old address.
    pub async fn replace_identity(&self, asked: usize, removed: usize) {
        let name = format!("m{removed}");
        let members = self.members(asked).await;
        let old = members.into_iter().find(|member| member.name == name).expect("it is a member");
        let mut cluster = ClusterClient::new(self[asked].channel().await);
        let remove = pb::MemberRemoveRequest { id: old.id };
        cluster.member_remove(remove).await.expect("it is removed");
        self.add_identity(asked, removed).await;
    }

    /// `etcdctl member add`. Members refuse it until they have been connected for some seconds.
    pub async fn add_identity(&self, asked: usize, added: usize) {
        let mut cluster = ClusterClient::new(self[asked].channel().await);
        let peer_ur_ls = vec![self[added].peer_url()];
        let add = pb::MemberAddRequest { peer_ur_ls, is_learner: false };
        let deadline = Instant::now() + PATIENCE;
        while let Err(status) = cluster.member_add(add.clone()).await {
            assert!(status.message().contains("unhealthy cluster"), "{status:?}");
            assert!(Instant::now() < deadline, "{status:?}");
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// The last entry that a member has applied.
    pub async fn applied(&self, at: usize) -> u64 {
        self.status(at).await.raft_applied_index
    }

    /// Waits until `asked` knows that a member has applied this entry.
    pub async fn wait_for_progress(&self, asked: usize, at: usize, applied: u64) {
        let member = self.id(at).await;
        let known = || {
            let (_, members) = http1::get(self[asked].peer_port, "/members");
            let members: serde_json::Value = serde_json::from_str(&members).expect("JSON");
            let mut members = members.as_array().expect("a list").iter();
            let known = members.find(|known| known["id"] == member).expect("it is a member");
            known["appliedIndex"].as_u64().unwrap_or(0)
        };
        let deadline = Instant::now() + PATIENCE;
        while known() < applied {
            assert!(Instant::now() < deadline, "m{asked} knows {}, not {applied}", known());
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Clears the alarms, and returns the members that had caused them.
    pub async fn clear_alarms(&self, asked: usize) -> Vec<u64> {
        let mut maintenance = self[asked].maintenance().await;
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
    pub async fn lead(&self, at: usize) {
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
        for other in self.running().filter(|other| *other != to) {
            let mut other = self[other].maintenance().await;
            is_done |= other.move_leader(pb::MoveLeaderRequest { target_id }).await.is_ok();
        }
        is_done
    }

    /// Transfers the leadership to this member, which may give it away at once.
    pub async fn lead_for_a_moment(&self, at: usize) {
        let deadline = Instant::now() + PATIENCE;
        while !self.transfer(at).await {
            assert!(Instant::now() < deadline, "no transfer of the leadership to m{at}");
        }
    }

    /// Waits until `asked` knows another leader than `former`.
    pub async fn wait_for_successor(&self, asked: usize, former: usize) {
        let deadline = Instant::now() + PATIENCE;
        while self.status(asked).await.leader == 0 || self.leads(former, asked).await {
            assert!(Instant::now() < deadline, "m{former} still leads");
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Whether `asked` takes this member for the leader.
    async fn leads(&self, at: usize, asked: usize) -> bool {
        self.status(asked).await.leader == self.id(at).await
    }

    pub async fn id(&self, at: usize) -> u64 {
        self.status(at).await.header.expect("a header").member_id
    }

    pub async fn status(&self, at: usize) -> pb::StatusResponse {
        let mut maintenance = self[at].maintenance().await;
        let status = tokio::time::timeout(PATIENCE, maintenance.status(pb::StatusRequest {})).await;
        status.expect("a response").expect("a status").into_inner()
    }
}
