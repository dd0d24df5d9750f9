//! Members that bootstrap a cluster, join one, and lose their data. They connect with TLS.

use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::{MemberAddRequest, RangeRequest};
use testkit::Setup;
use testkit::authority::write_self_signed;
use testkit::client::put;

#[tokio::test]
async fn members_found_and_join_a_cluster_and_need_a_repair_to_return_without_their_data() {
    let folder = tempfile::tempdir().expect("make a folder");
    write_self_signed(folder.path(), &["member.pem"]);
    let setup = Setup::new()
        .folder(folder.path())
        .peer_tls()
        .flags(["--peer-cert-file=member.pem", "--peer-key-file=member.key"])
        .flags(["--peer-trusted-ca-file=member.pem", "--peer-client-cert-auth"])
        // Otherwise members are added only after the others have been connected for five seconds.
        .flags(["--strict-reconfig-check=false"]);
    let mut founders = setup.clone().start_cluster(2);
    founders[0].kv().await.put(put("k", "v")).await.expect("put");

    let mut third = setup.member_of("m2", "").flags(["--initial-cluster-state=existing"]).build();
    third.setup.initial_cluster =
        format!("{},{}", founders[0].setup.initial_cluster, third.cluster_entry());
    let refused = third.try_serve().expect_err("it has not been added").log;
    assert!(refused.contains("member count is unequal"), "{refused}");
    let add = MemberAddRequest { peer_ur_ls: vec![third.peer_url()], is_learner: false };
    ClusterClient::new(founders[0].channel().await).member_add(add).await.expect("added");
    third.serve();
    let range = RangeRequest { key: "k".into(), ..RangeRequest::default() };
    let read = third.kv().await.range(range).await.expect("range");
    assert_eq!(read.into_inner().kvs.len(), 1, "it has the data of the others");

    // The data directory says who a member is: other flags of the first start do not matter.
    third.kill();
    let other_flags = ["--initial-cluster=x=http://127.0.0.1:1", "--initial-cluster-state=new"];
    third.setup.clone().flags(other_flags).start().kill();

    for member in [&mut third, &mut founders[1]] {
        member.kill();
        std::fs::remove_dir_all(member.data_dir()).expect("it has data");
        member.add_flag("--auto-repair=false");
        let refused = member.try_serve().expect_err("its data is lost").log;
        assert!(refused.contains("has already been bootstrapped"), "{refused}");
    }
}
