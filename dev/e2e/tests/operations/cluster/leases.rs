//! Clients with leases. The key of a lease must be there until its time is over, and must go at the end.
//!
//! ```text
//! grant, put with the lease ── reads, keep-alives ──▶ revoked: the next read finds no key
//!                                                └──▶ not renewed: gone, but not before the promised time
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use e2e::until;
use futures_util::future::try_join_all;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use sim::checks::Violation;
use sim::checks::leases::{LeasePromises, Promise};
use state::LeaseId;
use testkit::PATIENCE;
use testkit::block_on;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_stream::StreamExt as _;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use crate::cluster::disks::build_sync_delay;
use crate::cluster::members::{Cluster, Endpoints, FOUNDERS, Settings, with_token};
use crate::cluster::membership::{enable_authentication, log_in};

const HOLDERS: u64 = 3;
/// The pause between two looks at a lease.
const PAUSE: Duration = Duration::from_millis(250);
/// A member that does not answer for so long is paused or cut off.
const ANSWER_MAX: Duration = Duration::from_secs(1);
const TTL_SECONDS: std::ops::Range<i64> = 1..4;
const RENEWALS_MAX: u8 = 4;

/// Running clients.
pub(crate) struct Leases {
    is_stopped: Arc<AtomicBool>,
    thread: JoinHandle<Result<u64, Violation>>,
}

impl Leases {
    pub(crate) fn start(endpoints: &Endpoints, seed: u64) -> Leases {
        let addresses = endpoints.lock().expect("nobody panics with it").clone();
        let is_stopped = Arc::new(AtomicBool::new(false));
        let of_thread = Arc::clone(&is_stopped);
        let run = move || -> Result<u64, Violation> {
            let holder = |number: u64| {
                let connect = |address| {
                    let endpoint = Endpoint::from_shared(format!("http://{address}"));
                    endpoint.expect("a valid URL").connect_timeout(ANSWER_MAX).connect_lazy()
                };
                let holder = Holder {
                    channels: addresses.iter().map(connect).collect(),
                    rng: fastrand::Rng::with_seed(seed ^ (number << 32)),
                    begun: Instant::now(),
                    name: format!("{seed}.{number}"),
                    next: 0,
                };
                holder.run(&of_thread)
            };
            // Connections need the runtime from their creation on.
            let ended = block_on(async { try_join_all((0..HOLDERS).map(holder)).await })?;
            Ok(ended.into_iter().sum())
        };
        Leases { is_stopped, thread: std::thread::spawn(run) }
    }

    /// Waits until the last leases have ended, and returns how many have. The faults must be over.
    ///
    /// # Errors
    /// A lease has ended too early or not at all.
    pub(crate) fn stop(self) -> Result<u64, Violation> {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.thread.join().expect("a holder does not panic")
    }
}

/// A client with one lease at a time.
struct Holder {
    channels: Vec<Channel>,
    rng: fastrand::Rng,
    begun: Instant,
    /// Part of its keys.
    name: String,
    /// Makes keys unique: a late write for an earlier lease must not change the key of this one.
    next: u64,
}

impl Holder {
    async fn run(mut self, is_stopped: &AtomicBool) -> Result<u64, Violation> {
        let mut ended = 0;
        let mut pause = interval(PAUSE);
        pause.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !is_stopped.load(Ordering::Relaxed) {
            pause.tick().await;
            let mut promises = LeasePromises::default();
            // Without an answer, the lease ends by itself.
            let Ok(lease) = self.grant(&mut promises).await else { continue };
            self.next += 1;
            if self.put(lease).await.is_ok() && self.watch_over(lease, promises).await? {
                ended += 1;
            }
        }
        Ok(ended)
    }

    /// Reads the key until it is gone. Returns false if a request without an answer may have revoked the lease.
    async fn watch_over(
        &mut self,
        lease: LeaseId,
        mut promises: LeasePromises,
    ) -> Result<bool, Violation> {
        let mut renewals = self.rng.u8(..RENEWALS_MAX);
        let is_revoked = self.rng.bool();
        let mut pause = interval(PAUSE);
        pause.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The time of a lease stands still during an outage.
        let deadline = Instant::now() + 3 * PATIENCE;
        while Instant::now() < deadline {
            pause.tick().await;
            if self.is_gone().await == Ok(true) {
                return promises.expired(lease, self.now_ms()).map(|()| true);
            }
            if renewals > 0 {
                renewals -= 1;
                self.renew(lease, &mut promises).await?;
            } else if is_revoked {
                if self.revoke(lease).await.is_err() {
                    return Ok(false);
                }
                return match self.is_gone().await {
                    Ok(false) => Err(format!("the key of {lease} is there after its revocation")),
                    gone => Ok(gone.is_ok()),
                };
            }
        }
        Err(format!("{lease} has not ended after {:?}", 3 * PATIENCE))
    }

    async fn grant(&mut self, promises: &mut LeasePromises) -> Result<LeaseId, NoAnswer> {
        let called_ms = self.now_ms();
        let grant = pb::LeaseGrantRequest { ttl: self.rng.i64(TTL_SECONDS), id: 0 };
        let answer = answer(LeaseClient::new(self.member()).lease_grant(grant)).await?;
        let lease = LeaseId(answer.id);
        promises.promised(lease, self.promise(called_ms, answer.ttl));
        Ok(lease)
    }

    /// Renews the lease if a member answers.
    async fn renew(
        &mut self,
        lease: LeaseId,
        promises: &mut LeasePromises,
    ) -> Result<(), Violation> {
        let called_ms = self.now_ms();
        let request = tokio_stream::once(pb::LeaseKeepAliveRequest { id: lease.0 });
        let mut client = LeaseClient::new(self.member());
        let renewal = async {
            let mut answers = client.lease_keep_alive(request).await?.into_inner();
            Ok::<_, Status>(tonic::Response::new(answers.message().await?))
        };
        match answer(renewal).await {
            Ok(Some(renewed)) if renewed.ttl > 0 => {
                promises.promised(lease, self.promise(called_ms, renewed.ttl));
                Ok(())
            }
            // The lease does not exist any more.
            Ok(Some(_)) => promises.expired(lease, self.now_ms()),
            Ok(None) | Err(NoAnswer) => Ok(()),
        }
    }

    fn promise(&self, called_ms: u64, ttl_seconds: i64) -> Promise {
        let ttl_ms = 1000 * ttl_seconds.unsigned_abs();
        Promise { called_ms, answered_ms: self.now_ms(), ttl_ms, drift_ms: 0 }
    }

    async fn revoke(&mut self, lease: LeaseId) -> Result<(), NoAnswer> {
        let revoke = pb::LeaseRevokeRequest { id: lease.0 };
        answer(LeaseClient::new(self.member()).lease_revoke(revoke)).await.map(drop)
    }

    async fn put(&mut self, lease: LeaseId) -> Result<(), NoAnswer> {
        let key = self.key();
        let put = pb::PutRequest { key, lease: lease.0, ..pb::PutRequest::default() };
        answer(KvClient::new(self.member()).put(put)).await.map(drop)
    }

    async fn is_gone(&mut self) -> Result<bool, NoAnswer> {
        let key = self.key();
        let range = pb::RangeRequest { key, ..pb::RangeRequest::default() };
        Ok(answer(KvClient::new(self.member()).range(range)).await?.kvs.is_empty())
    }

    fn key(&self) -> Bytes {
        format!("lease/{}.{}", self.name, self.next).into()
    }

    /// A connection to any member.
    fn member(&mut self) -> Channel {
        self.channels[self.rng.usize(..self.channels.len())].clone()
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_millis()).expect("few")
    }
}

/// An error, or nothing for too long.
#[derive(PartialEq)]
struct NoAnswer;

async fn answer<T>(
    request: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, NoAnswer> {
    let answer = timeout(ANSWER_MAX, request).await;
    answer.ok().and_then(Result::ok).map(tonic::Response::into_inner).ok_or(NoAnswer)
}

#[test]
fn the_remaining_time_of_a_lease_survives_many_leaders() {
    const TTL_S: u64 = 600;
    let mut cluster = Cluster::start(Settings::with_stable_leader());
    let (begun, id) = until("a lease", async || {
        let (begun, grant) =
            (Instant::now(), pb::LeaseGrantRequest { ttl: TTL_S.cast_signed(), id: 0 });
        Some((
            begun,
            answer(LeaseClient::new(cluster.channel(1)).lease_grant(grant)).await.ok()?.id,
        ))
    });
    // How much of an election counts depends on its length, and on stalls of the machine. So the test counts leaders, not seconds.
    for _ in 0..20 {
        // The member that was paused has not counted its pause. It learns the time from the next batch.
        for number in FOUNDERS {
            until("a write", async || {
                let put = pb::PutRequest { key: "a".into(), ..pb::PutRequest::default() };
                answer(KvClient::new(cluster.channel(number)).put(put)).await.ok()
            });
        }
        let leader = cluster.wait_for_leader();
        cluster.member(leader).pause();
        cluster.wait_for_leader_other_than(leader);
        cluster.member(leader).resume();
        let remaining_s = until("the remaining time", async || {
            let request = pb::LeaseTimeToLiveRequest { id, keys: false };
            let mut client = LeaseClient::new(cluster.channel(1));
            Some(answer(client.lease_time_to_live(request)).await.ok()?.ttl.unsigned_abs())
        });
        let lifetime_s = begun.elapsed().as_secs() + remaining_s;
        assert!(lifetime_s >= TTL_S - 1, "it ends early, after {lifetime_s} s");
        if remaining_s <= TTL_S - 7 {
            return;
        }
    }
    panic!("each new leader leaves nearly all of the TTL, as if it began again");
}

#[test]
fn the_keep_alives_of_one_stream_share_entries_of_the_log() {
    const LEASES: i64 = 200;
    let cluster = Cluster::start(Settings { election_ms: 3000, ..Settings::quick() });
    let leader = cluster.wait_for_leader();
    block_on(async {
        let mut leases = LeaseClient::new(cluster.channel(leader));
        for id in 1..=LEASES {
            leases.lease_grant(pb::LeaseGrantRequest { ttl: 600 + id, id }).await.expect("a lease");
        }
        let mut maintenance = MaintenanceClient::new(cluster.channel(leader));
        let mut index = async || {
            maintenance.status(pb::StatusRequest {}).await.expect("a status").get_ref().raft_index
        };
        let before = index().await;
        let requests = tokio_stream::iter(1..=LEASES).map(|id| pb::LeaseKeepAliveRequest { id });
        let answers = leases.lease_keep_alive(requests).await.expect("a stream").into_inner();
        let ttls: Vec<i64> = answers.map(|answer| answer.expect("renewed").ttl).collect().await;
        assert_eq!(ttls, Vec::from_iter(601..=600 + LEASES));
        let entries = index().await - before;
        assert!(entries < LEASES.unsigned_abs() / 4, "{entries} entries");
    });
}

#[test]
fn a_member_that_lags_accepts_a_renewal_that_was_just_permitted() {
    let folder = tempfile::tempdir().expect("make a temporary folder");
    let library = folder.path().join("sync_delay.so");
    build_sync_delay(&library);
    let settings = Settings { preload: Some(library), election_ms: 1000, ..Settings::with_syncs() };
    let cluster = Cluster::start(settings);
    let leader = cluster.wait_for_leader();
    let follower = leader % 3 + 1;
    let id = until("a lease with a key", async || {
        let grant = pb::LeaseGrantRequest { ttl: 600, id: 0 };
        let lease = LeaseClient::new(cluster.channel(leader)).lease_grant(grant).await.ok()?;
        let put = pb::PutRequest { lease: lease.get_ref().id, ..testkit::client::put("lock", "") };
        KvClient::new(cluster.channel(leader)).put(put).await.ok().map(|_| lease.get_ref().id)
    });
    enable_authentication(&cluster, leader);
    let (root, ada) = (log_in(&cluster, leader, "root"), log_in(&cluster, follower, "ada"));
    let renew = |token| {
        until("a renewal or a refusal", async || {
            let request = with_token(tokio_stream::once(pb::LeaseKeepAliveRequest { id }), token);
            let mut leases = LeaseClient::new(cluster.channel(follower));
            let renewed =
                async { leases.lease_keep_alive(request).await?.get_mut().message().await };
            match renewed.await {
                Ok(renewed) => Some(Ok(renewed?.ttl)),
                Err(status) => Some(Err(status.code())).filter(|it| *it != Err(Code::Unavailable)),
            }
        })
    };
    assert_eq!(renew(Some(&ada)), Err(Code::PermissionDenied));

    cluster.delay_syncs(follower, 1000);
    let auth = || AuthClient::new(cluster.channel(leader));
    let grant = pb::AuthUserGrantRoleRequest { user: "ada".into(), role: "root".into() };
    until("a role", async || {
        auth().user_grant_role(with_token(grant.clone(), Some(&root))).await.ok()
    });
    assert_eq!(renew(Some(&ada)), Ok(600));
    let disable = || with_token(pb::AuthDisableRequest {}, Some(&root));
    until("the end of authentication", async || auth().auth_disable(disable()).await.ok());
    assert_eq!(renew(None), Ok(600));
}
