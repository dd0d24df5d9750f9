//! Locks and elections.

use metastore_proto::v3electionpb::election_client::ElectionClient;
use metastore_proto::v3electionpb::{
    CampaignRequest, LeaderRequest, ProclaimRequest, ResignRequest,
};
use metastore_proto::v3lockpb::lock_client::LockClient;
use metastore_proto::v3lockpb::{LockRequest, UnlockRequest};

use super::*;

async fn lease(member: &TestServer) -> i64 {
    let grant = pb::LeaseGrantRequest { ttl: 60, id: 0 };
    let granted = LeaseClient::new(member.channel().await).lease_grant(grant).await;
    granted.expect("granted").into_inner().id
}

#[tokio::test]
async fn a_lock_goes_to_who_has_waited_longest_and_still_waits() {
    let member = TestServer::start().await;
    let mut locks = LockClient::new(member.channel().await);
    let lock = |lease| {
        let mut locks = locks.clone();
        tokio::spawn(async move { locks.lock(LockRequest { name: "l".into(), lease }).await })
    };
    let keys = async |count| {
        let mut kv = KvClient::new(member.channel().await);
        let all =
            pb::RangeRequest { key: "l/".into(), range_end: "l0".into(), ..Default::default() };
        while kv.range(all.clone()).await.expect("read").into_inner().count != count {
            tokio::task::yield_now().await;
        }
    };
    let leases = [lease(&member).await, lease(&member).await, lease(&member).await];
    let first = lock(leases[0]).await.expect("no panic").expect("free").into_inner();
    assert_eq!(first.key, format!("l/{:x}", leases[0]));
    let again = lock(leases[0]).await.expect("no panic").expect("it has it").into_inner();
    assert_eq!(again.key, first.key);

    let impatient = lock(leases[1]);
    keys(2).await;
    let patient = lock(leases[2]);
    keys(3).await;
    impatient.abort();
    // The key of a client that has gone is removed.
    keys(2).await;
    locks.unlock(UnlockRequest { key: first.key }).await.expect("released");
    let second = patient.await.expect("no panic").expect("it is next").into_inner();
    assert_eq!(second.key, format!("l/{:x}", leases[2]));
}

#[tokio::test]
async fn an_election_has_one_leader_and_observers_hear_of_each() {
    let member = TestServer::start().await;
    let mut elections = ElectionClient::new(member.channel().await);
    let name = || LeaderRequest { name: "e".into() };
    let nobody = elections.leader(name()).await;
    assert_eq!(refused(nobody), (Code::Unknown, "election: no leader".to_owned()));
    let mut observed = elections.observe(name()).await.expect("opened").into_inner();
    let mut next = async || {
        let message = observed.message().await.expect("no error").expect("not the end");
        message.kv.expect("a key").value
    };

    let campaign = |lease, value: &'static str| {
        let mut elections = elections.clone();
        let campaign = CampaignRequest { name: "e".into(), lease, value: value.into() };
        tokio::spawn(async move { elections.campaign(campaign).await })
    };
    let one = campaign(lease(&member).await, "one").await.expect("no panic").expect("it leads");
    let one = one.into_inner().leader;
    assert_eq!(next().await, "one");
    let two = campaign(lease(&member).await, "two");
    let proclaim = ProclaimRequest { leader: one.clone(), value: "uno".into() };
    elections.proclaim(proclaim.clone()).await.expect("it leads");
    assert_eq!(next().await, "uno");
    elections.resign(ResignRequest { leader: one }).await.expect("resigned");
    let two = two.await.expect("no panic").expect("it is next").into_inner();
    let created = two.leader.expect("a key").rev;
    assert_eq!(two.header.expect("a header").revision, created, "that of the candidacy");
    assert_eq!(next().await, "two");
    let late = elections.proclaim(proclaim).await;
    assert_eq!(refused(late), (Code::Unknown, "election: not leader".to_owned()));
}

#[tokio::test]
async fn a_lock_stays_with_its_holder_although_it_asks_again_and_gives_up() {
    let member = TestServer::start().await;
    let locks = LockClient::new(member.channel().await);
    let lease = lease(&member).await;
    let lock = || {
        let mut locks = locks.clone();
        tokio::spawn(async move { locks.lock(LockRequest { name: "l".into(), lease }).await })
    };
    let held = lock().await.expect("no panic").expect("free").into_inner();
    for _ in 0..50 {
        let again = lock();
        tokio::task::yield_now().await;
        again.abort();
    }
    let get = pb::RangeRequest { key: held.key, ..Default::default() };
    // An answer to a later write shows that the member has seen what the aborted requests have caused.
    let mut kv = KvClient::new(member.channel().await);
    kv.put(put("later", "1")).await.expect("put");
    assert_eq!(kv.range(get).await.expect("read").into_inner().count, 1);
}

#[tokio::test]
async fn a_candidate_whose_lease_has_ended_does_not_lead() {
    let member = TestServer::start().await;
    let elections = ElectionClient::new(member.channel().await);
    let campaign = |lease| {
        let mut elections = elections.clone();
        let campaign = CampaignRequest { name: "e".into(), lease, ..Default::default() };
        tokio::spawn(async move { elections.campaign(campaign).await })
    };
    let leader = campaign(lease(&member).await).await.expect("no panic").expect("it leads");
    let late = lease(&member).await;
    let waiting = campaign(late);
    let mut kv = KvClient::new(member.channel().await);
    let all = pb::RangeRequest { key: "e/".into(), range_end: "e0".into(), ..Default::default() };
    while kv.range(all.clone()).await.expect("read").into_inner().count != 2 {
        tokio::task::yield_now().await;
    }
    let revoke = pb::LeaseRevokeRequest { id: late };
    LeaseClient::new(member.channel().await).lease_revoke(revoke).await.expect("revoked");
    let resign = ResignRequest { leader: leader.into_inner().leader };
    elections.clone().resign(resign).await.expect("resigned");
    let refusal = refused(waiting.await.expect("no panic"));
    assert_eq!(refusal, (Code::Unknown, "mutex: session is expired".to_owned()));
}
