//! The phrases of etcd's log that container images, test harnesses and etcd's own tests wait for.

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use testkit::client::despite_elections;
use testkit::http1::send;
use testkit::{Member, Setup};

const QUICK: [&str; 3] = ["--heartbeat-interval=20", "--election-timeout=200", "--log-format=json"];

const CONNECTED: &str = "established TCP streaming connection with remote peer";

#[test]
fn the_life_of_a_member_has_the_phrases_of_etcd() {
    let mut member = Member::start(&[
        "--log-format=json",
        "--max-snapshots=3",
        "--snapshot-catchup-entries=1000",
        "--bootstrap-defrag-threshold-megabytes=100",
    ]);
    for (path, body) in [
        ("kv/put", r#"{"key":"YQ=="}"#),
        ("kv/put", r#"{"key":"YQ=="}"#),
        ("kv/compaction", r#"{"revision":3,"physical":true}"#),
        ("maintenance/defragment", "{}"),
    ] {
        assert_eq!(
            send(member.client_port, &format!("POST /v3/{path}"), "", body).0,
            200,
            "{path}"
        );
    }
    let compaction = member.wait_for_line("finished scheduled compaction");
    assert!(compaction.contains(r#""compact-revision":3,"#), "{compaction}");
    assert!(compaction.contains(r#""number-of-keys-compacted":1"#), "{compaction}");
    member.stop();
    for phrase in [
        "--max-snapshots is deprecated in 3.6",
        "starting an etcd server",
        r#""snapshot-catchup-entries":1000"#,
        "Skipping defragmentation",
        "now serving peer/client/metrics",
        "became leader at term",
        "elected leader",
        "set initial cluster version",
        "published local member to cluster",
        r#""status":"SERVING""#,
        "finished defragment",
        "received signal; shutting down",
        "closed etcd server",
    ] {
        assert!(member.log().contains(phrase), "{phrase} in\n{}", member.log());
    }
    assert!(!member.log().contains("--v2-deprecation"), "it was not given");
}

#[test]
fn the_log_names_the_ports_that_the_system_has_chosen() {
    let kinds = ["client", "client-http", "peer", "metrics"];
    let flags = kinds
        .iter()
        .zip(1..)
        .map(|(kind, host)| format!("--listen-{kind}-urls=http://127.0.0.{host}:0"));
    let mut members = Setup::new().flags(QUICK).build_cluster(1);
    let member = &mut members[0];
    for flag in flags {
        member.add_flag(flag);
    }
    member.spawn();
    let serving = member.wait_for_line("serving client traffic");
    let log = member.log();
    let chosen: Vec<&str> = log.lines().filter(|line| line.contains("has chosen a port")).collect();
    assert_eq!(chosen.len(), kinds.len(), "{log}");
    for line in chosen.into_iter().chain([serving.as_str()]) {
        let fields: serde_json::Value = serde_json::from_str(line).expect(line);
        let url = fields["address"].as_str().expect(line);
        std::net::TcpStream::connect(url.trim_start_matches("http://")).expect(line);
    }
}

/// The id of a member that runs.
async fn id(member: &Member) -> u64 {
    let list = ClusterClient::new(member.channel().await)
        .member_list(pb::MemberListRequest::default())
        .await;
    list.expect("it serves").into_inner().header.expect("a header").member_id
}

/// Scripts stop at the first of these phrases, so a member that must start anew never logs that it is connected.
#[tokio::test]
async fn a_restarted_member_says_whether_it_still_belongs_to_its_cluster() {
    let flags = [&QUICK[..], &["--strict-reconfig-check=false"]].concat();
    let mut members = Setup::new().flags(flags).start_cluster(3);
    let id = id(&members[2]).await;
    members[2].stop();
    members[2].serve();
    members[2].wait_for_line(CONNECTED);

    members[2].stop();
    let mut cluster = ClusterClient::new(members[0].channel().await);
    despite_elections(async || cluster.member_remove(pb::MemberRemoveRequest { id }).await).await;
    // A member that has not applied the removal would still connect.
    for member in &members[..2] {
        member.wait_for_line("removed member");
    }
    members[2].spawn();
    members[2].wait_for_line("the member has been permanently removed from the cluster");
    assert!(!members[2].log().contains(CONNECTED), "{}", members[2].log());
}

#[test]
fn members_of_different_clusters_say_so() {
    let mut members = Setup::new().flags(QUICK).start_cluster(2);
    members[1].kill();
    // The reason that follows must be logged although this one was.
    members[0].wait_for_line("no connection to another member");
    let mut stranger =
        Setup::new().flags(QUICK).ports(members[1].client_port, members[1].peer_port).start();
    members[0].wait_for_line(r#""error":"cluster ID mismatch""#);
    stranger.wait_for_line("request cluster ID mismatch");
    stranger.stop();
}
