//! Stops of the process: what delays them and what clients see.

use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::v3electionpb::CampaignRequest;
use metastore_proto::v3electionpb::election_client::ElectionClient;
use metastore_proto::v3lockpb::LockRequest;
use metastore_proto::v3lockpb::lock_client::LockClient;
use testkit::client::put;
use testkit::{Cluster, Member};
use tokio_stream::StreamExt;
use tonic::Code;

/// A shutdown waits so long for requests in flight: a member that waited for anything else would not end during the test.
const ENDLESS_REQUESTS: &str = "--request-timeout=1h";

fn signal(member: &Member, name: &str) {
    let pid = member.process().id();
    let kill = format!("kill -{name} {pid}");
    let asked = Command::new("bash").args(["-c", &kill]).status().expect("bash starts");
    assert!(asked.success(), "the member runs");
}

async fn streams_end_with_unavailable(name: &str) {
    let member = Member::start(&[ENDLESS_REQUESTS]);
    let mut watches = Vec::new();
    for number in 0..20 {
        let create = pb::WatchCreateRequest {
            key: format!("{number}").into(),
            ..pb::WatchCreateRequest::default()
        };
        let union = pb::watch_request::RequestUnion::CreateRequest(create);
        let request = pb::WatchRequest { request_union: Some(union) };
        // The client does not close its side of the stream.
        let requests = tokio_stream::once(request).chain(tokio_stream::pending());
        let mut client = WatchClient::new(member.channel().await);
        let mut stream = client.watch(requests).await.expect("a stream").into_inner();
        assert!(stream.message().await.expect("an answer").expect("an answer").created);
        watches.push(stream);
    }
    let mut lease = LeaseClient::new(member.channel().await);
    lease.lease_grant(pb::LeaseGrantRequest { ttl: 60, id: 5 }).await.expect("grant");
    let requests =
        tokio_stream::once(pb::LeaseKeepAliveRequest { id: 5 }).chain(tokio_stream::pending());
    let mut renewals = lease.lease_keep_alive(requests).await.expect("a stream").into_inner();
    assert_eq!(renewals.message().await.expect("an answer").expect("an answer").ttl, 60);

    signal(&member, name);
    for stream in &mut watches {
        let status = stream.message().await.expect_err("the stream ends");
        // Client libraries resume watches only after this code.
        assert_eq!(status.code(), Code::Unavailable, "{status:?}");
    }
    let status = renewals.message().await.expect_err("the stream ends");
    assert_eq!(status.code(), Code::Unavailable, "{status:?}");
    let member = member.ended().await;
    let refused = TcpStream::connect(("127.0.0.1", member.client_port));
    assert!(refused.is_err(), "the port is closed");
}

#[tokio::test]
async fn sigterm_ends_open_streams_with_unavailable() {
    streams_end_with_unavailable("TERM").await;
}

#[tokio::test]
async fn sigint_ends_open_streams_with_unavailable() {
    streams_end_with_unavailable("INT").await;
}

#[tokio::test]
async fn calls_that_wait_for_a_lock_end_at_once_and_leave_the_queue() {
    /// Requests in flight may then take 105 seconds.
    const LONG_TIMEOUT: &str = "--election-timeout=50000";
    async fn queued(member: &Member) -> i64 {
        let all =
            pb::RangeRequest { key: "l/".into(), range_end: "l0".into(), ..Default::default() };
        member.kv().await.range(all).await.expect("range").into_inner().count
    }
    let member = Member::start(&[LONG_TIMEOUT]);
    let mut leases = LeaseClient::new(member.channel().await);
    for id in 1..=3 {
        leases.lease_grant(pb::LeaseGrantRequest { ttl: 3600, id }).await.expect("grant");
    }
    let mut locks = LockClient::new(member.channel().await);
    let mut elections = ElectionClient::new(member.channel().await);
    locks.lock(LockRequest { name: "l".into(), lease: 1 }).await.expect("locked");
    let mut waiting = tokio::task::JoinSet::new();
    waiting.spawn(
        async move { locks.lock(LockRequest { name: "l".into(), lease: 2 }).await.map(drop) },
    );
    let campaign = CampaignRequest { name: "l".into(), lease: 3, value: "v".into() };
    waiting.spawn(async move { elections.campaign(campaign).await.map(drop) });
    let deadline = Instant::now() + testkit::PATIENCE;
    while queued(&member).await < 3 {
        assert!(Instant::now() < deadline, "the calls do not wait");
    }

    signal(&member, "TERM");
    let ended = tokio::time::timeout(Duration::from_secs(60), waiting.join_all()).await;
    for call in ended.expect("the calls end before the timeout of requests") {
        let status = call.expect_err("the first client holds the lock");
        assert_eq!(status.code(), Code::Unavailable, "{status:?}");
    }
    let mut member = member.ended().await;
    member.set_flags(&[]).serve();
    assert_eq!(queued(&member).await, 1);
}

#[tokio::test]
async fn a_list_that_is_cut_by_a_stop_ends_with_unavailable() {
    let member = Member::start(&[]);
    let mut kv = member.kv().await;
    let value = "x".repeat(1 << 20);
    for number in 0..48 {
        kv.put(put(&format!("{number:02}"), &value)).await.expect("put");
    }
    let all = pb::RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        ..pb::RangeRequest::default()
    };
    let mut list = kv.range_stream(all).await.expect("a stream").into_inner();
    list.message().await.expect("a message").expect("not the end");
    signal(&member, "TERM");
    // The client reads so slowly that the list is not complete when the server stops waiting for it.
    let mut pause = tokio::time::interval(Duration::from_millis(250));
    let status = loop {
        pause.tick().await;
        match list.message().await {
            Ok(Some(_)) => {}
            Ok(None) => panic!("a list that was cut ends without an error"),
            Err(status) => break status,
        }
    };
    assert_eq!(status.code(), Code::Unavailable, "{status:?}");
    assert_eq!(status.message(), "etcdserver: server stopped");
    member.ended().await;
}

#[tokio::test]
async fn requests_in_flight_are_answered_and_acknowledged_writes_are_kept() {
    let member = Member::start(&[]);
    let mut writers = tokio::task::JoinSet::new();
    for writer in 0..8 {
        let mut kv = member.kv().await;
        writers.spawn(async move {
            let mut acknowledged = 0_u32;
            // More than can be written before the member stops.
            for round in 0..1_000_000 {
                match kv.put(put(&format!("{writer}/{round}"), "1")).await {
                    Ok(_) => acknowledged += 1,
                    Err(status) => return (writer, acknowledged, status),
                }
            }
            panic!("the member does not stop");
        });
    }
    // The writers are running.
    let mut kv = member.kv().await;
    loop {
        let first = pb::RangeRequest {
            key: "0/50".into(),
            range_end: "0/500".into(),
            count_only: true,
            ..pb::RangeRequest::default()
        };
        if kv.range(first).await.expect("range").into_inner().count > 0 {
            break;
        }
    }
    signal(&member, "TERM");
    let mut acknowledged = Vec::new();
    while let Some(ended) = writers.join_next().await {
        let (writer, count, status) = ended.expect("no writer panics");
        // Refused, cut off or not sent.
        assert!(
            matches!(
                status.code(),
                Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled
            ),
            "{status:?}"
        );
        acknowledged.push((writer, count));
    }
    let mut member = member.ended().await;
    member.set_flags(&[]).serve();
    let mut kv = member.kv().await;
    for (writer, count) in acknowledged {
        let keys = pb::RangeRequest {
            key: format!("{writer}/").into(),
            range_end: format!("{writer}0").into(),
            count_only: true,
            ..pb::RangeRequest::default()
        };
        let kept = kv.range(keys).await.expect("range").into_inner().count;
        // The last write may have been applied without its answer reaching the client.
        assert!(kept >= i64::from(count), "{writer}: {kept} of {count}");
    }
    member.stopped().await;
}

#[tokio::test]
async fn idle_connections_do_not_delay_the_stop() {
    let mut member = Member::start(&[ENDLESS_REQUESTS]);
    let silent: Vec<TcpStream> = (0..50)
        .map(|_| TcpStream::connect(("127.0.0.1", member.client_port)).expect("connect"))
        .collect();
    member.stop();
    drop(silent);
}

#[tokio::test]
async fn a_client_that_hangs_does_not_prevent_the_stop() {
    let mut member = Member::start(&[]);
    let mut kv = member.kv().await;
    kv.put(put("a", "1")).await.expect("put");
    // `stop` blocks the thread that runs the client's connection.
    member.stop();
    drop(kv);
}

#[tokio::test]
async fn a_leader_gives_the_leadership_away_before_it_stops() {
    let mut cluster = Cluster::with_short_times(&[]);
    cluster.lead(0).await;
    for follower in [1, 2] {
        cluster[follower].stop();
        // By itself it begins an election much later.
        cluster.serve(follower, &["--heartbeat-interval=10000", "--election-timeout=50000"]);
    }
    cluster.put(0, "key", "value").await;
    cluster[0].stop();
    let before_an_election = Duration::from_secs(40);
    let written = tokio::time::timeout(before_an_election, cluster.put(1, "key", "newer")).await;
    written.expect("a follower leads without an election timeout");
}

#[test]
fn a_second_signal_is_ignored() {
    let mut member = Member::start(&[]);
    signal(&member, "TERM");
    let pid = member.process().id();
    // The process may have ended already.
    let kill = format!("kill -TERM {pid} 2>/dev/null; kill -INT {pid} 2>/dev/null; true");
    Command::new("bash").args(["-c", &kill]).status().expect("bash starts");
    assert_eq!(member.wait_for_end(), Some(0));
}
