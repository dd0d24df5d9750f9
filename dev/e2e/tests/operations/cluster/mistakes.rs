//! Members that an operator starts with an empty or an old data directory. With `--auto-repair=false` they stop, and the others go on.

use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use testkit::Member;
use testkit::ports::free_ports;
use testkit::programs::metastore;

use crate::cluster::members::{Cluster, Settings, is_done};

pub(crate) fn put(cluster: &Cluster, number: u16, value: &'static str) {
    let put = pb::PutRequest { key: "key".into(), value: value.into(), ..Default::default() };
    until("a put", async || KvClient::new(cluster.channel(number)).put(put.clone()).await.ok());
}

/// A linearizable read.
pub(crate) fn get(cluster: &Cluster, number: u16) -> Option<String> {
    let get = pb::RangeRequest { key: "key".into(), ..Default::default() };
    let found = until("a get", async || {
        KvClient::new(cluster.channel(number)).range(get.clone()).await.ok()
    });
    found.get_ref().kvs.first().map(|kv| String::from_utf8_lossy(&kv.value).into_owned())
}

/// Copies the data directory of a member that is stopped or paused.
pub(crate) fn copy_of(member: &Member) -> PathBuf {
    let copy = member.data_dir().with_extension("copy");
    let copied = Command::new("cp").arg("-a").arg(member.data_dir()).arg(&copy).status();
    assert!(copied.expect("cp is installed").success());
    copy
}

/// Kills a member, and replaces its data directory by a copy or by nothing.
pub(crate) fn replace_directory(member: &mut Member, copy: Option<&Path>) {
    member.kill();
    std::fs::remove_dir_all(member.data_dir()).expect("it has data");
    if let Some(copy) = copy {
        std::fs::rename(copy, member.data_dir()).expect("the same file system");
    }
}

/// Starts a member that must end with an error which has this text, and which does not advise deleting data.
fn must_stop(member: &mut Member, text: &str) {
    member.add_flag("--auto-repair=false").spawn();
    member.setup.flags.pop();
    let code = member.wait_for_end();
    let log = member.log();
    assert_eq!(code, Some(1), "{log}");
    assert!(log.contains(text) && log.contains("`metastorectl member remove`"), "{log}");
    assert!(!log.contains("delete"), "{log}");
}

fn others_go_on(cluster: &Cluster, others: [u16; 2]) {
    for number in others {
        assert_eq!(get(cluster, number).as_deref(), Some("precious"), "m{number}");
    }
    put(cluster, others[0], "precious");
}

#[test]
fn a_first_member_that_has_lost_its_disk_stops_and_stays_stopped() {
    let mut cluster = Cluster::start_small(Settings::quick(), &[1]);
    put(&cluster, 1, "precious");
    cluster.add(2, false);
    cluster.add(3, false);
    replace_directory(cluster.member(1), None);
    must_stop(cluster.member(1), "is older than its cluster");
    others_go_on(&cluster, [2, 3]);

    cluster.member(2).kill();
    cluster.member(3).kill();
    must_stop(cluster.member(1), "is older than its cluster");
    let mut check = Command::new(metastore());
    let checked = check.args(["check", "--data-dir"]).arg(cluster.member(1).data_dir()).output();
    let checked = checked.expect("it runs");
    let said = String::from_utf8_lossy(&checked.stderr);
    assert!(!checked.status.success() && said.contains("is older than its cluster"), "{said}");
    // The operator decides that this directory counts.
    cluster.member(1).setup.flags.push("--force-new-cluster".to_owned());
    cluster.start_again(&[1]);
    cluster.member(1).stop();
    cluster.member(1).setup.flags.pop();
    cluster.start_again(&[1]);
    assert_eq!(get(&cluster, 1), None);
}

#[test]
fn a_volume_from_before_the_cluster_grew_stops_and_can_be_replaced() {
    let mut cluster = Cluster::start_small(Settings::quick(), &[1]);
    put(&cluster, 1, "old");
    cluster.member(1).stop();
    let copy = copy_of(cluster.member(1));
    cluster.start_again(&[1]);
    cluster.add(2, false);
    cluster.add(3, false);
    put(&cluster, 1, "precious");
    replace_directory(cluster.member(1), Some(&copy));
    must_stop(cluster.member(1), "is older than its cluster");
    others_go_on(&cluster, [2, 3]);

    // What the message advises.
    cluster.remove(1);
    cluster.add(4, false);
    assert_eq!(get(&cluster, 4).as_deref(), Some("precious"));
}

#[test]
fn a_clone_of_a_running_member_stops_although_nobody_connects_to_it() {
    let mut cluster = Cluster::start(Settings::quick());
    put(&cluster, 3, "old");
    let original = cluster.member(3);
    original.pause();
    let copy = copy_of(original);
    original.resume();
    let [client, peer] = free_ports();
    let advertised = format!("--advertise-client-urls={}", original.client_url());
    let clone = original.setup.clone().data_dir(copy).ports(client, peer).flags([advertised]);
    put(&cluster, 3, "precious");
    must_stop(&mut clone.build(), "is an older copy");
    others_go_on(&cluster, [3, 1]);
}

#[test]
fn a_member_that_was_removed_while_it_was_down_stops_without_advice_to_delete() {
    let mut cluster = Cluster::start_small(Settings::quick(), &[1, 2, 3]);
    let away = cluster.member(3);
    away.kill();
    let mut away = away.setup.clone().build();
    cluster.remove(3);
    away.spawn();
    away.wait_for_end();
    let log = away.log();
    assert!(log.contains("was removed from its cluster") && !log.contains("delete"), "{log}");
}

#[test]
fn a_lease_ends_on_a_quiet_member_after_a_learner_was_added() {
    let cluster = Cluster::start_small(Settings::quick(), &[1]);
    let lease = until("a key with a lease", async || {
        let grant = pb::LeaseGrantRequest { ttl: 3, id: 0 };
        let lease =
            LeaseClient::new(cluster.channel(1)).lease_grant(grant).await.ok()?.get_ref().id;
        let put = pb::PutRequest { key: "key".into(), lease, ..Default::default() };
        KvClient::new(cluster.channel(1)).put(put).await.ok().map(|_| lease)
    });
    until("the addition of a learner", async || {
        let add = pb::MemberAddRequest { peer_ur_ls: vec![cluster.peer_url(2)], is_learner: true };
        let added = ClusterClient::new(cluster.channel(1)).member_add(add).await;
        is_done(added, tonic::Code::FailedPrecondition)
    });
    // A serializable read gives the applier nothing to do.
    let get = pb::RangeRequest { key: "key".into(), serializable: true, ..Default::default() };
    until(&format!("the end of lease {lease}"), async || {
        let found = KvClient::new(cluster.channel(1)).range(get.clone()).await.ok()?;
        found.get_ref().kvs.is_empty().then_some(())
    });
}

#[test]
fn an_emptied_first_member_stops_also_after_the_others_have_replaced_its_id() {
    let mut cluster = Cluster::start_small(Settings::quick(), &[1]);
    put(&cluster, 1, "precious");
    cluster.add(2, false);
    cluster.add(3, false);
    let first_setup = cluster.member(1).setup.clone();
    replace_directory(cluster.member(1), None);
    cluster.remove(1);
    cluster.announce(1, true);
    cluster.member(1).setup = first_setup;
    must_stop(cluster.member(1), "is older than its cluster");
    others_go_on(&cluster, [2, 3]);
}

#[test]
fn a_member_that_was_forced_to_go_on_alone_is_not_stopped_by_an_unknown_one() {
    let mut cluster = Cluster::start_small(Settings::quick(), &[1]);
    put(&cluster, 1, "old");
    cluster.member(1).stop();
    let copy = copy_of(cluster.member(1));
    cluster.start_again(&[1]);
    cluster.add(2, false);
    put(&cluster, 2, "lost");
    cluster.member(2).kill();
    replace_directory(cluster.member(1), Some(&copy));
    cluster.member(1).setup.flags.push("--force-new-cluster".to_owned());
    cluster.start_again(&[1]);
    cluster.member(1).stop();
    cluster.member(1).setup.flags.pop();
    cluster.start_again(&[1]);
    put(&cluster, 1, "precious");

    cluster.member(2).spawn();
    cluster.member(1).wait_for_line("a member from before --force-new-cluster still runs");
    assert_eq!(get(&cluster, 1).as_deref(), Some("precious"));
}

#[test]
fn a_sole_voter_remembers_that_its_learner_has_proved_it_outdated() {
    let mut cluster = Cluster::start_small(Settings::quick(), &[1]);
    cluster.announce(2, true);
    cluster.start_again(&[2]);
    cluster.member(1).stop();
    let copy = copy_of(cluster.member(1));
    cluster.start_again(&[1]);
    put(&cluster, 1, "precious");
    // Each startup publishes how far the member has come.
    cluster.member(1).stop();
    cluster.start_again(&[1]);
    put(&cluster, 1, "newest");
    let read = pb::RangeRequest { key: "key".into(), serializable: true, ..Default::default() };
    until("the learner has it", async || {
        let found = KvClient::new(cluster.channel(2)).range(read.clone()).await.ok()?;
        found.get_ref().kvs.iter().any(|kv| kv.value == "newest").then_some(())
    });
    replace_directory(cluster.member(1), Some(&copy));
    must_stop(cluster.member(1), "is an older copy");
    cluster.member(2).kill();
    must_stop(cluster.member(1), "is an older copy");
}

#[test]
fn an_old_copy_that_has_stopped_is_repaired_once_the_flag_allows_it() {
    let mut cluster = Cluster::start(Settings::with_stable_leader());
    put(&cluster, 3, "old");
    cluster.member(3).stop();
    let copy = copy_of(cluster.member(3));
    cluster.start_again(&[3]);
    put(&cluster, 3, "precious");
    replace_directory(cluster.member(3), Some(&copy));
    must_stop(cluster.member(3), "is an older copy");
    cluster.start_again(&[3]);
    assert_eq!(get(&cluster, 3).as_deref(), Some("precious"));
}
