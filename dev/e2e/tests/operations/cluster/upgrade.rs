//! Members of this build and of the previous release, side by side.

use std::path::Path;

use futures_util::future::join_all;
use metastore_proto::metastore::v1::UpgradeStatusRequest;
use metastore_proto::metastore::v1::upgrade_client::UpgradeClient;
use testkit::block_on;
use testkit::metrics::metric;
use testkit::programs::{metastore, previous_release};

use crate::cluster::catch_up::write_much;
use crate::cluster::judge::Load;
use crate::cluster::lost_files::{has_data, with_data};
use crate::cluster::members::{Cluster, FOUNDERS, Settings};
use crate::cluster::mistakes::{get, put, replace_directory};

fn restart_with(cluster: &mut Cluster, number: u16, program: &Path) {
    cluster.member(number).stop();
    cluster.member(number).setup.program = program.to_owned();
    cluster.start_again(&[number]);
    cluster.wait_for_leader();
}

#[test]
fn the_last_release_is_upgraded_and_rolled_back_with_the_memory_engine() {
    upgrade_and_roll_back("memory");
}

#[cfg(feature = "rocksdb")]
#[test]
fn the_last_release_is_upgraded_and_rolled_back_with_rocksdb() {
    upgrade_and_roll_back("rocksdb");
}

fn upgrade_and_roll_back(engine: &str) {
    let Some(older) = previous_release() else { return };
    let mut settings = Settings::with_stable_leader();
    settings.program = Some(older.clone());
    settings.engine = Some(engine.to_owned());

    let mut cluster = Cluster::start(settings);
    let load = Load::start(&cluster, 23);
    let in_use = format!("metastore_engine_in_use{{engine=\"{engine}\"}}");

    for program in [metastore(), &older, metastore()] {
        for number in FOUNDERS {
            restart_with(&mut cluster, number, program);
            assert_eq!(metric(cluster.client_address(number).port(), &in_use), 1.0);

            // Each release leads the other one, and writes saved states that the other one opens.
            cluster.move_leader(number);
            load.clients.wait_for_writes(50);
            write_much(&cluster);
        }
    }

    load.judge(&cluster);
}

#[test]
fn a_member_that_joins_a_cluster_of_the_last_release_can_be_rolled_back() {
    let Some(older) = previous_release() else { return };
    let settings = Settings { program: Some(older.clone()), ..Settings::with_stable_leader() };
    let mut cluster = Cluster::start_small(settings, &[1]);
    put(&cluster, 1, "value");

    cluster.announce(2, false);
    cluster.member(2).setup.program = metastore().into();
    cluster.start_again(&[2]);

    restart_with(&mut cluster, 2, &older);
    assert_eq!(get(&cluster, 2).as_deref(), Some("value"));
}

#[test]
fn members_of_the_last_release_and_new_ones_repair_each_other() {
    let Some(older) = previous_release() else { return };
    let newer = metastore();
    let mut cluster =
        with_data(Settings { program: Some(older.clone()), ..Settings::with_stable_leader() });

    for (leading, repaired) in [(&*older, newer), (newer, &*older)] {
        [1, 2].into_iter().for_each(|number| restart_with(&mut cluster, number, leading));
        cluster.move_leader(1);

        replace_directory(cluster.member(3), None);
        cluster.member(3).setup.program = repaired.to_owned();
        cluster.start_again(&[3]);
        has_data(&cluster, 3);
    }
}

#[test]
fn many_requests_for_the_status_do_not_use_up_the_open_files() {
    let mut cluster = Cluster::start_small(Settings::with_stable_leader(), &[1, 2]);
    cluster.member(1).stop();
    let process = cluster.member(1).spawn();
    cluster.member(1).wait_until_ready();
    let open_files = || std::fs::read_dir(format!("/proc/{process}/fd")).expect("Linux").count();
    put(&cluster, 1, "value");
    let before = open_files();
    let most = block_on(async {
        let client = UpgradeClient::new(cluster.channel(1));
        let ask = async |_| {
            // A request that times out on a busy machine has had its chance to open files as well.
            let _ = client.clone().upgrade_status(UpgradeStatusRequest {}).await;
            open_files()
        };
        join_all((0..300).map(ask)).await.into_iter().max()
    });
    assert!(most < Some(before + 50), "{most:?} files after {before}");
}
