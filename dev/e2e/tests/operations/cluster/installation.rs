//! What clients and operators see of a member that receives and installs a snapshot.

use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use testkit::PATIENCE;
use testkit::network::Fault;
use tokio::time::timeout;
use tonic::{Code, Request};

use crate::cluster::catch_up::{damage_snapshot, write_much};
use crate::cluster::members::{Cluster, Settings};
use crate::cluster::repair_reports::browse;

#[test]
fn a_member_without_data_rejects_reads_and_keeps_its_users_and_watchers() {
    let mut settings = Settings { has_network: true, ..Settings::with_stable_leader() };
    settings.flags.extend([
        "--follower-log-bytes=0",
        "--snapshot-bytes-per-second=3000000",
        "--bcrypt-cost=4",
    ]);
    let mut cluster = Cluster::start(settings);
    cluster.move_leader(1);
    cluster.eventually(3, "keyspace create shop", "created");
    for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
        cluster.ok(3, &format!("--keyspace=shop {line}"));
    }
    cluster.ok(3, "put key old");
    cluster.cut(Fault::Reset, &[3], &[1, 2]);
    cluster.ok(1, "put key new");
    write_much(&cluster);
    // The first snapshot is damaged, and the second one cannot arrive.
    cluster.network().heal();
    damage_snapshot(&cluster.member(3).data_dir(), ".part");
    cluster.member(3).wait_for_line("asking the leader for another snapshot");
    cluster.cut(Fault::Reset, &[3], &[1, 2]);

    let error_in = |keyspace: &str| {
        until("a response", async || {
            let get =
                pb::RangeRequest { key: "key".into(), serializable: true, ..Default::default() };
            let mut get = Request::new(get);
            get.metadata_mut().insert("x-metastore-keyspace", keyspace.parse().expect("ASCII"));
            Some(KvClient::new(cluster.channel(3)).range(get).await.expect_err("it has no data"))
        })
    };
    let error = error_in("default");
    assert_eq!(
        (error.code(), error.message()),
        (Code::Unavailable, "etcdserver: the member is installing a snapshot")
    );
    assert_eq!(error_in("shop").message(), "etcdserver: user name is empty");
    let probes = ["/livez", "/health?serializable=true", "/readyz/serializable_read"];
    assert_eq!(
        probes.map(|path| browse(cluster.client_address(3).port(), path).0),
        [200, 200, 503]
    );

    let mut watch = until("a watch", async || {
        let create =
            pb::WatchCreateRequest { key: "key".into(), start_revision: 1, ..Default::default() };
        let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let opened = WatchClient::new(cluster.channel(3)).watch(tokio_stream::iter([create])).await;
        Some(opened.expect("it is accepted").into_inner())
    });
    cluster.network().heal();
    let mut values = Vec::new();
    until("both events", async || {
        let response = timeout(PATIENCE, watch.message()).await.expect("a response");
        let events = response.expect("no error").expect("no end").events;
        values.extend(events.into_iter().filter_map(|event| Some(event.kv?.value)));
        (values.len() >= 2).then_some(())
    });
    assert_eq!(values, ["old", "new"]);
    cluster.member(3).wait_for_line("caught up with the leader");
}

#[test]
fn the_progress_of_a_new_member_is_shown_for_a_stream_and_for_files() {
    for engine in ["memory"].into_iter().chain(cfg!(feature = "rocksdb").then_some("rocksdb")) {
        let mut settings = Settings { engine: Some(engine.to_owned()), ..Settings::quick() };
        // The transfer outlasts the test.
        settings.flags.extend(["--follower-log-bytes=0", "--snapshot-bytes-per-second=20000"]);
        settings
            .flags
            .extend((engine == "rocksdb").then_some("--rocksdb-write-buffer-bytes=1048576"));
        let mut cluster = Cluster::start_small(settings, &[1]);
        write_much(&cluster);
        cluster.announce(2, true);
        cluster.spawn(2);
        cluster.eventually(1, "region status", " MB), and is ");
        let status = cluster.json(1, "region status");
        let mut members = status["members"].as_array().expect("a list").iter();
        let catch_up = &members.find(|it| it["role"] == "learner").expect("it is listed")["progress"]
            ["catch_up"];
        let [done, total, behind] = ["done_bytes", "total_bytes", "entries_behind"]
            .map(|name| catch_up[name].as_u64().unwrap_or(0));
        assert_eq!(catch_up["phase"], "receiving");
        assert!(0 < done && done < total && total > 12 << 20 && behind >= 100, "{catch_up}");
        let console = browse(cluster.client_address(1).port(), "/ui").1;
        assert!(console.contains("receives a snapshot"), "{console}");
        let line = cluster.member(2).wait_for_line("total_bytes");
        assert!(line.contains("catching up") && line.contains(&total.to_string()), "{line}");
        let sends_files = cluster.member(1).log().contains("sending the files of the engine");
        assert_eq!(sends_files, engine == "rocksdb");
    }
}
