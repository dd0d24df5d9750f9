//! A member meets one of a release before 0.4.0. The test sends the handshake of that release.

use std::net::TcpListener;

use metastore_proto::etcdserverpb::MemberAddRequest;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::metastore::v1::RecoverRequest;
use metastore_proto::metastore::v1::regions_client::RegionsClient;
use testkit::Member;
use testkit::client::put;
use testkit::http1::send;

const STREAM: &str = "POST /metastore/peer/v1/stream/control";
const ADVICE: &str = "install 0.4.0 on all members first";

#[tokio::test]
async fn an_older_peer_is_rejected_with_the_release_to_install_first() {
    let member = Member::start(&[]);
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", silent.local_addr().expect("it is bound"));
    let add = MemberAddRequest { peer_ur_ls: vec![url], is_learner: true };
    let mut cluster = ClusterClient::new(member.channel().await);
    let added = cluster.member_add(add).await.expect("added").into_inner();

    let header = added.header.expect("a header");
    let older = format!(
        "x-etcd-cluster-id: {:x}\r\nx-metastore-to: {:x}\r\nx-metastore-from: {:x}\r\n\
         x-metastore-highest-level: 5\r\n",
        header.cluster_id,
        header.member_id,
        added.member.expect("a member").id,
    );
    let mut regions = RegionsClient::new(member.channel().await);
    for _ in 0..3 {
        let (status, body) = send(member.peer_port, STREAM, &older, "");
        assert_eq!(status, 426, "{body}");
        assert!(body.contains(ADVICE), "{body}");
    }

    // The older member may have a quorum with others.
    let rejected = regions.recover(RecoverRequest::default()).await.expect_err("no recovery");
    assert!(rejected.message().contains(ADVICE), "{rejected}");

    // With the header it gets to the next check, and fails there: it names no run to call back.
    let upgraded = format!("{older}x-metastore-packed-history: 1\r\n");
    let (status, body) = send(member.peer_port, STREAM, &upgraded, "");
    assert_eq!(status, 421, "{body}");

    member.wait_for_line(ADVICE);
    member.kv().await.put(put("key", "value")).await.expect("it still serves");
    let member = member.stopped().await;
    assert_eq!(member.log().matches(ADVICE).count(), 1, "{}", member.log());
}
