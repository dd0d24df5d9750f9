//! The members of an etcd cluster are swapped for MetaStore one after the other, with the same flags and directories.

use std::os::unix::net::UnixDatagram;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use e2e::binaries::{self, Binaries};
use e2e::shell;
use testkit::client::put;
use testkit::ports::PortBlock;
use testkit::{Authority, Member, PATIENCE, block_on, http1, serve_all};

use crate::migration::Tools;
use crate::migration::takeover::{etcd, failure, swap};

const WAITING: &str = "waiting until MetaStore has replaced etcd";

const SERVER_TLS: [&str; 8] = [
    "--cert-file=node.pem",
    "--key-file=node.key",
    "--trusted-ca-file=ca.pem",
    "--client-cert-auth",
    "--peer-cert-file=node.pem",
    "--peer-key-file=node.key",
    "--peer-trusted-ca-file=ca.pem",
    "--peer-client-cert-auth",
];
const CLIENT_TLS: &str = "--cacert=ca.pem --cert=node.pem --key=node.key";

fn with_cluster(count: usize, has_tls: bool, test: impl FnOnce(&Tools<'_>, &mut [Member])) {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a directory");
    Authority::new(folder.path(), "ca").sign("node");
    // Members are added while one is down.
    let setup = etcd(binaries).folder(folder.path()).flags(["--strict-reconfig-check=false"]);
    let setup = if has_tls { setup.client_tls().peer_tls().flags(SERVER_TLS) } else { setup };
    test(&Tools { binaries, folder: folder.path() }, &mut setup.start_cluster(count));
}

/// Repeats a command until it succeeds: a leader may have just been stopped.
fn ctl(tools: &Tools<'_>, member: &Member, line: &str) -> String {
    let tls = if member.client_url().starts_with("https") { CLIENT_TLS } else { "--debug=false" };
    let deadline = Instant::now() + PATIENCE;
    loop {
        let output = tools.etcdctl_at(member.client, &format!("{tls} {line}"), "");
        if !output.starts_with("failed") {
            return output;
        }
        assert!(Instant::now() < deadline, "{line}: {output}\n{}", member.log());
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn spawn_swapped(tools: &Tools<'_>, member: &mut Member) {
    swap(member, &tools.binaries.subject);
    member.spawn();
}

/// All members serve the same keys; returns them.
fn common_keys(tools: &Tools<'_>, members: &mut [Member]) -> String {
    members.iter_mut().for_each(Member::wait_until_ready);
    ctl(tools, &members[0], "put last 1");
    let read = |member: &Member| {
        let keys = ctl(tools, member, "get --from-key 0 --keys-only");
        let hash = ctl(tools, member, "endpoint hashkv");
        (keys, hash.split_once(", ").expect("an endpoint and its hash").1.to_owned())
    };
    let first = read(&members[0]);
    members[1..].iter().for_each(|member| assert_eq!(read(member), first));
    first.0
}

#[test]
fn three_members_with_tls_are_swapped_under_writes() {
    swap_under_writes(3);
}

#[test]
fn five_members_with_tls_are_swapped_under_writes() {
    swap_under_writes(5);
}

fn swap_under_writes(count: usize) {
    with_cluster(count, true, |tools, members| {
        let listed = ctl(tools, &members[0], "member list");
        let urls: Vec<String> = members[1..].iter().map(Member::client_url).collect();
        let (first, others) = (members[0].client, urls.join(","));
        let (written, is_done) = (AtomicUsize::new(0), AtomicBool::new(false));
        let deadline = Instant::now() + 3 * PATIENCE;
        // A key is written again until it is acknowledged.
        let write = || {
            while !is_done.load(Ordering::Relaxed) && Instant::now() < deadline {
                let key = written.load(Ordering::Relaxed);
                let line = format!(
                    "{CLIENT_TLS} --endpoints={others} --command-timeout=2s put key{key}. 1"
                );
                written.fetch_add(
                    usize::from(tools.etcdctl_at(first, &line, "") == "OK\n"),
                    Ordering::Relaxed,
                );
            }
        };
        let wait_for_writes = || {
            let before = written.load(Ordering::Relaxed);
            while written.load(Ordering::Relaxed) < before + 3 {
                assert!(Instant::now() < deadline, "no write is acknowledged");
                std::thread::sleep(Duration::from_millis(10));
            }
        };
        std::thread::scope(|scope| {
            scope.spawn(write);
            for (number, member) in members.iter_mut().enumerate() {
                spawn_swapped(tools, member);
                member.wait_for_line(if number < count / 2 { WAITING } else { testkit::READY });
                wait_for_writes();
            }
            is_done.store(true, Ordering::Relaxed);
        });
        members.iter_mut().for_each(Member::stop);
        for member in members.iter_mut() {
            member.spawn();
        }
        let keys = common_keys(tools, members);
        for key in 0..written.into_inner() {
            assert!(keys.contains(&format!("key{key}.\n")), "key {key} was acknowledged");
        }
        assert_eq!(ctl(tools, &members[0], "member list"), listed);
        failure(&mut members[0], &tools.binaries.etcd);
    });
}

fn assert_objection(member: &Member, text: &str) {
    assert!(member.wait_for_line(text).contains("objects to the takeover"));
    assert_eq!(http1::get(member.client_port, "/readyz?exclude=takeover").0, 503);
}

#[test]
fn a_damaged_member_holds_all_back_although_the_first_one_lacks_that_revision() {
    with_cluster(3, false, |tools, members| {
        spawn_swapped(tools, &mut members[0]);
        members[0].wait_for_line(WAITING);
        ctl(tools, &members[1], "put account balance=1000");
        ctl(tools, &members[2], "get account");
        swap(&mut members[1], &tools.binaries.subject);
        shell(tools.folder, "LC_ALL=C sed -i s/balance=1000/balance=9000/g m1/member/snap/db");
        members[1].spawn();
        assert_objection(&members[0], "the hash of its data differs from that of m2");
        spawn_swapped(tools, &mut members[2]);
        assert_objection(&members[2], "the hash of its data differs");
        members[1].kill();
        members[0].wait_for_line("m1 no longer responds");

        // etcd starts alongside the converted data that a kill has left.
        members.swap(1, 2);
        for member in &mut members[..2] {
            member.kill();
            swap(member, &tools.binaries.etcd);
        }
        serve_all(&mut members[..2]).expect("nobody is fenced");
        members[..2].iter_mut().for_each(|member| spawn_swapped(tools, member));
        assert_eq!(ctl(tools, &members[0], "get account"), "account\nbalance=1000\n");
    });
}

#[test]
fn a_damaged_role_is_an_objection() {
    with_cluster(2, false, |tools, members| {
        ctl(tools, &members[0], "role add app");
        ctl(tools, &members[0], "role grant-permission app read /public");
        ctl(tools, &members[1], "role get app");
        members.iter_mut().for_each(|member| swap(member, &tools.binaries.subject));
        shell(tools.folder, "LC_ALL=C sed -i s,/public,/secret,g m1/member/snap/db");
        members.iter_mut().for_each(|member| spawn_swapped(tools, member));
        assert_objection(&members[0], "its users or roles differ from those of m1");
    });
}

#[test]
fn an_outdated_peer_url_is_an_objection_and_a_compaction_between_the_swaps_is_none() {
    with_cluster(3, false, |tools, members| {
        let (listed, ports) = (ctl(tools, &members[0], "member list"), PortBlock::of(1));
        let id = listed.lines().find_map(|line| line.split_once(", started, m0,")).expect("m0").0;
        let update = |member: &Member, url: String| {
            ctl(tools, member, &format!("member update {id} --peer-urls={url}"));
            // The next entry makes the commit of the change durable.
            ctl(tools, member, "put key 1");
        };
        update(&members[0], format!("http://{}", ports.address(0)));
        spawn_swapped(tools, &mut members[0]);
        assert_objection(&members[0], &format!("`etcdctl member update {id} "));
        swap(&mut members[0], &tools.binaries.etcd);
        update(&members[1], members[0].peer_url());
        members[0].serve();

        spawn_swapped(tools, &mut members[0]);
        members[0].wait_for_line(WAITING);
        let put = ctl(tools, &members[1], "put key 2 -w json");
        let put: serde_json::Value = serde_json::from_str(&put).expect("JSON");
        ctl(tools, &members[1], &format!("compaction {}", put["header"]["revision"]));
        spawn_swapped(tools, &mut members[1]);
        assert_eq!(common_keys(tools, &mut members[..2]), "key\n\nlast\n\n");
        let log = members[1].log();
        let lines = log.lines().filter(|line| !line.contains("rehearsing"));
        assert_eq!(
            lines.filter(|line| line.contains("converting etcd's data")).count(),
            1,
            "{log}"
        );
    });
}

#[test]
fn blocking_restarts_return_and_the_last_etcd_stops_until_it_is_swapped() {
    with_cluster(3, true, |tools, members| {
        ctl(tools, &members[0], "put before 1");
        let restart = |member: &mut Member| {
            let path = tools.folder.join(format!("notify-{}", member.client_port));
            let systemd = UnixDatagram::bind(&path).expect("a socket");
            systemd.set_read_timeout(Some(PATIENCE)).expect("a timeout");
            let setup = member.setup.clone().envs([("NOTIFY_SOCKET", path)]);
            member.setup = setup.envs([("WATCHDOG_USEC", "300000")]);
            spawn_swapped(tools, member);
            let deadline = Instant::now() + PATIENCE;
            for expected in ["READY=1", "WATCHDOG=1", "WATCHDOG=1"] {
                let mut message = [0; 100];
                while !message.starts_with(expected.as_bytes()) {
                    assert!(Instant::now() < deadline, "no {expected}: {}", member.log());
                    systemd.recv(&mut message).expect("a message");
                }
            }
        };
        restart(&mut members[0]);
        ctl(tools, &members[2], "put between 1");
        restart(&mut members[1]);
        members[2].try_wait_for_end().expect("etcd stops by itself");
        // As a supervisor does.
        members[2].spawn();
        members[2].try_wait_for_end().expect("etcd stops again");
        restart(&mut members[2]);
        assert_eq!(common_keys(tools, members), "before\n\nbetween\n\nlast\n\n");
    });
}

#[test]
fn a_waiting_member_uses_renewed_certificates() {
    with_cluster(2, true, |tools, members| {
        members[1].kill();
        spawn_swapped(tools, &mut members[0]);
        members[0].wait_for_line("This member reaches no majority (https://");
        Authority::new(tools.folder, "ca").sign("node");
        spawn_swapped(tools, &mut members[1]);
        assert_eq!(common_keys(tools, members), "last\n\n");
    });
}

#[test]
fn a_waiting_member_changes_nothing_and_members_that_disagree_wait_too() {
    with_cluster(3, false, |tools, members| {
        let Binaries { etcd, subject, .. } = tools.binaries;
        swap(&mut members[0], subject);
        shell(tools.folder, "cp -a m0 before");
        members[0].spawn();
        members[0].wait_for_line(WAITING);
        let port = members[0].client_port;
        let (status, reason) = http1::get(port, "/readyz");
        assert!(
            status == 503 && reason.contains("2 of 3 voting members: not yet on m"),
            "{reason}"
        );
        for path in ["/livez", "/health?serializable=true"] {
            assert_eq!(http1::get(port, path).0, 200, "{path}");
        }
        let deadline = Instant::now() + PATIENCE;
        while http1::get(port, "/readyz?exclude=takeover").0 != 200 {
            assert!(Instant::now() < deadline, "a rolling update would not go on");
            std::thread::sleep(Duration::from_millis(20));
        }
        assert_eq!(http1::get(port, "/health").0, 503);
        let put = block_on(async { members[0].kv().await.put(put("a", "1")).await });
        assert!(put.is_err_and(|status| status.message().starts_with(WAITING)));

        // The learner never starts.
        let ports = PortBlock::of(1);
        let url = format!("http://{}", ports.address(0));
        ctl(tools, &members[1], "put between 1");
        ctl(tools, &members[1], &format!("member add new --learner --peer-urls={url}"));
        spawn_swapped(tools, &mut members[1]);
        for member in &members[..2] {
            member.wait_for_line("the members disagree about the membership");
            assert_eq!(http1::get(member.client_port, "/readyz?exclude=takeover").0, 503);
        }
        members[0].stop();
        shell(tools.folder, "diff -r before m0");

        // It goes back to etcd, and catches up.
        swap(&mut members[0], etcd);
        members[0].serve();
        ctl(tools, &members[0], "put back 1");
        spawn_swapped(tools, &mut members[0]);
        spawn_swapped(tools, &mut members[2]);
        let keys = common_keys(tools, members);
        assert!(keys.contains("between\n") && keys.contains("back\n"), "{keys}");
        assert!(ctl(tools, &members[0], "member list").contains(&format!("{url}, , true")));
    });
}

#[test]
fn the_longer_log_of_a_deposed_leader_is_not_chosen_and_not_imported_silently() {
    with_cluster(3, false, |tools, members| {
        ctl(tools, &members[0], "put first 1");
        let leads =
            |member: &Member| ctl(tools, member, "endpoint status").contains(", true, false, ");
        let leader = members.iter().position(leads).expect("a leader");
        members.swap(0, leader);
        let (deposed, others) = members.split_first_mut().expect("three");
        others.iter_mut().for_each(Member::kill);
        let port = deposed.client_port;
        std::thread::scope(|scope| {
            // The key is "ghost". The requests end with the process.
            let put = move || http1::try_send(port, "POST /v3/kv/put", "", r#"{"key":"Z2hvc3Q="}"#);
            (0..20).for_each(|_| drop(scope.spawn(put)));
            deposed.wait_for_line("stepped down to follower");
            deposed.kill();
        });
        serve_all(others).expect("they have a quorum");
        ctl(tools, &others[0], "put acknowledged 1");
        // The next entry makes its commit durable.
        ctl(tools, &others[0], "put acknowledged 2");
        others.iter_mut().for_each(Member::kill);

        let source = deposed.data_dir();
        let output =
            tools.metastore(&format!("import --from-data-dir {} --dry-run", source.display()));
        assert!(output.contains("warning: this is one of 3 voting members"), "{output}");
        assert!(output.contains("requests that may be uncommitted"), "{output}");

        members[..2].iter_mut().for_each(|member| spawn_swapped(tools, member));
        assert_eq!(common_keys(tools, &mut members[..2]), "acknowledged\n\nfirst\n\nlast\n\n");
        members[1].wait_for_line("the newest revisions of this member unconfirmed");
    });
}

#[test]
fn a_restored_cluster_is_taken_over_once_its_earlier_members_have_stopped() {
    with_cluster(3, false, |tools, members| {
        ctl(tools, &members[0], "put saved 1");
        ctl(tools, &members[0], "snapshot save saved.db");
        members.iter_mut().for_each(Member::kill);
        members.iter_mut().for_each(|member| spawn_swapped(tools, member));
        members.iter_mut().for_each(Member::wait_until_ready);
        ctl(tools, &members[0], "put spoiled 1");
        for (number, member) in members.iter_mut().enumerate() {
            member.stop();
            let (all, url) = (&member.setup.initial_cluster, member.peer_url());
            let restored = tools.etcdutl(&format!(
                "snapshot restore saved.db --data-dir new --name m{number} --initial-cluster {all} --initial-advertise-peer-urls {url}"
            ));
            assert!(!restored.starts_with("failed"), "{restored}");
            shell(tools.folder, &format!("rm -r m{number}; mv new m{number}"));
            member.spawn();
            if number < 2 {
                member.wait_for_line("other members run MetaStore with this cluster id");
            }
        }
        assert_eq!(common_keys(tools, members), "last\n\nsaved\n\n");
    });
}

#[test]
fn a_member_that_was_removed_while_it_was_down_says_so() {
    with_cluster(3, false, |tools, members| {
        let listed = ctl(tools, &members[0], "member list");
        let id = listed
            .lines()
            .find(|line| line.contains(", m2, "))
            .and_then(|line| line.split(',').next());
        members[2].kill();
        ctl(tools, &members[0], &format!("member remove {}", id.expect("it is listed")));
        let error = failure(&mut members[2], &tools.binaries.subject);
        assert!(error.contains("the member has been permanently removed"), "{error}");
    });
}

#[test]
fn one_member_of_a_lost_cluster_goes_on_alone_when_forced() {
    with_cluster(3, false, |tools, members| {
        ctl(tools, &members[0], "put kept 1");
        members[0].setup.flags.push("--force-new-cluster".to_owned());
        let error = failure(&mut members[0], &tools.binaries.subject);
        assert!(error.contains("other members of this cluster still run"), "{error}");
        members.iter_mut().for_each(Member::kill);
        members[0].spawn();
        assert_eq!(common_keys(tools, &mut members[..1]), "kept\n\nlast\n\n");
        assert_eq!(ctl(tools, &members[0], "member list").lines().count(), 1);
    });
}
