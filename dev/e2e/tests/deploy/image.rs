//! The image of `make image`, run by runc. Only `make test-all` has the static program for it.

mod bundle;
mod compose;
mod example;
mod network;

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use testkit::programs::go_program;
use testkit::{PATIENCE, Running};

use self::bundle::{Image, exec, stop};
use self::network::Namespace;
use crate::container::{Container, succeed};

const OUR_VOLUME: &str = "/var/lib/metastore";
const ETCD_VOLUME: &str = "/var/lib/etcd";

/// Its filter answers these system calls with `EPERM` instead of `ENOSYS`.
const UNKNOWN_TO_OLD_DOCKER: [&str; 6] =
    ["clone3", "close_range", "epoll_pwait2", "faccessat2", "openat2", "rseq"];

/// The default command of the first released image.
const RELEASED_COMMAND: &str = "metastore --data-dir=/var/lib/metastore/data \
    --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://localhost:2379";

#[test]
fn the_archive_is_reproducible_and_has_both_formats() {
    let (Some(image), Some(again)) = (Image::assemble(), Image::assemble()) else { return };
    succeed(Command::new("cmp").args([&image.archive, &again.archive]));
    for format in ["oci-archive", "docker-archive"] {
        let source = format!("{format}:{}", image.archive.display());
        let config = succeed(Command::new("skopeo").args(["inspect", "--config", &source]));
        let config: Value = serde_json::from_str(&config).expect("JSON");
        assert_eq!(config["config"]["ExposedPorts"], json!({"2379/tcp": {}, "2380/tcp": {}}));
        assert_eq!(config["config"]["Volumes"], json!({OUR_VOLUME: {}}));
    }
    let certificates = image.bundle().file("/etc/ssl/certs/ca-certificates.crt");
    let certificates = fs::read_to_string(certificates).expect("it has CA certificates");
    assert!(certificates.matches("\n-----BEGIN CERTIFICATE").count() > 50);
}

#[test]
fn a_restricted_member_sees_its_memory_limit_and_keeps_its_data() {
    let Some(image) = Image::assemble() else { return };
    for (engine, volume) in [("memory", ETCD_VOLUME), ("rocksdb", OUR_VOLUME)] {
        let bundle = image.bundle();
        bundle.restrict(1234).volume(engine, volume).variable("METASTORE_ENGINE", engine);
        bundle.edit(|config| config["linux"]["resources"]["memory"] = json!({"limit": 256 << 20}));
        let mut member = bundle.serve();
        let memory = member.process.wait_for_line("of memory can be used");
        assert!(memory.contains("at most 268 MB"), "{memory}");
        exec(&member, "etcdctl put order 17");
        exec(&member, &format!("etcdctl snapshot save {volume}/backup.db"));
        exec(&member, &format!("etcdutl snapshot status {volume}/backup.db"));
        succeed(member.runc("kill").arg("KILL"));
        member.process.wait().expect("it ends");
        assert_order_and_stop(bundle.serve());
    }
}

#[test]
fn it_runs_under_the_filter_of_docker_before_20_10_10() {
    let Some(image) = Image::assemble() else { return };
    let rule = json!({"names": UNKNOWN_TO_OLD_DOCKER, "action": "SCMP_ACT_ERRNO", "errnoRet": 1});
    let filter = json!({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [rule]});

    // Without `no_new_privileges`, only a privileged process may add a filter of its own.
    for (engine, no_new_privileges) in [("memory", false), ("rocksdb", true)] {
        let bundle = image.bundle();
        bundle.restrict(1234).volume(engine, OUR_VOLUME).variable("METASTORE_ENGINE", engine);
        bundle.edit(|config| {
            config["linux"]["seccomp"] = filter.clone();
            config["process"]["noNewPrivileges"] = no_new_privileges.into();
        });

        let member = bundle.serve();
        exec(&member, "etcdctl put order 17");
        assert_order_and_stop(member);
    }
}

#[test]
fn the_volumes_of_both_images_open_and_are_never_confused() {
    let (Some(image), Some(etcd)) = (Image::assemble(), go_program("etcd")) else { return };
    let Some(etcdctl) = go_program("etcdctl") else { return };
    let (swapped, namespace) = (image.bundle(), Namespace::new());
    swapped.volume("etcd", ETCD_VOLUME);
    let mut etcd = namespace.command(etcd);
    let served = Running::serve(etcd.current_dir(image.volume("etcd")), PATIENCE);
    let (mut etcd, _) = served.expect("etcd starts");
    succeed(namespace.command(etcdctl).args(["put", "order", "17"]));
    etcd.terminate().expect("it ends");
    let member = swapped.serve();
    assert!(!listens_on_all_addresses(&member), "etcd was private");
    assert_order_and_stop(member);
    assert_order_and_stop(swapped.command(["/usr/local/bin/etcd"]).serve());
    assert_order_and_stop(image.bundle().volume("etcd/default.etcd", "/default.etcd").serve());

    let released = image.bundle();
    let member = released.volume("ours", OUR_VOLUME).command(RELEASED_COMMAND.split(' ')).serve();
    exec(&member, "metastorectl put order 17");
    stop(member);
    let upgraded = image.bundle();
    let member = upgraded.volume("ours", OUR_VOLUME).serve();
    assert!(!listens_on_all_addresses(&member), "no setting names an address");
    assert_order_and_stop(member);

    upgraded.variable("ETCD_LISTEN_CLIENT_URLS", "http://0.0.0.0:2379");
    let member = upgraded.variable("ETCD_ADVERTISE_CLIENT_URLS", "http://localhost:2379").serve();
    assert!(listens_on_all_addresses(&member));
    assert_order_and_stop(member);
    assert_order_and_stop(released.command(["metastore", "--name=m1"]).serve());

    let mut both = upgraded.volume("etcd", ETCD_VOLUME).start();
    both.process.wait_for_line("contain data: set ETCD_DATA_DIR");
    assert_eq!(both.process.wait().and_then(|status| status.code()), Some(1));
    assert_order_and_stop(upgraded.variable("ETCD_DATA_DIR", "/var/lib/etcd/default.etcd").serve());

    // This user cannot look into root's data, and could begin anew in the other volume.
    let other = image.bundle();
    let mut denied =
        other.restrict(1234).volume("ours", OUR_VOLUME).volume("new", ETCD_VOLUME).start();
    denied.process.wait_for_line("Permission denied");
    assert_eq!(denied.process.wait().and_then(|status| status.code()), Some(1));
}

fn listens_on_all_addresses(member: &Container) -> bool {
    let mut get = member.runc("exec");
    get.args(["etcdctl", "--endpoints=127.0.0.2:2379", "get", "order"]);
    get.output().expect("runc starts").status.success()
}

fn assert_order_and_stop(member: Container) {
    assert_eq!(exec(&member, "etcdctl get order"), "order\n17\n");
    stop(member);
}
