//! Migrations of keyspaces that have reached their limits, to keyspaces with the same ones.

use super::*;

/// The keyspace `shop` in two clusters, and the command that migrates it.
fn two_shops(limits: &str) -> ([Member; 2], Ctl, Ctl, String) {
    let members = [(); 2].map(|()| setup(metastore()).start());
    let old = Ctl::new(&members[..1]);
    let [old, new] = [old.clone(), old.of(&members[1..])].map(|ctl| {
        ctl.ok(&format!("keyspace create shop {limits}"));
        ctl.with("--keyspace shop")
    });
    let migrate = old.migrate(&new, "--to-keyspace shop");
    (members, old, new, migrate)
}

fn start(ctl: &Ctl, line: &str, until: &str) -> Running {
    let running = Running::start(&mut ctl.command(line), Follow::Stdout).expect("it starts");
    running.wait_for_line(until);
    running
}

#[test]
fn the_copy_makes_space_for_leases_and_history_that_the_source_has_removed() {
    let (_members, old, new, migrate) = two_shops("--max-leases 2 --quota 20000");
    let grant = || old.ok("lease grant 3600").split(' ').nth(1).expect("an id").to_owned();
    let put = format!("put large {}", "x".repeat(5_000));
    grant();
    let following = start(&old, &migrate, "0 behind");
    for _ in 0..5 {
        let lease = grant();
        let revision = old.json(&format!("{put} --lease={lease}"))["header"]["revision"].clone();
        until("it is copied", async || {
            (new.json("get a")["header"]["revision"] == revision).then_some(())
        });
        old.ok(&format!("lease revoke {lease}"));
        old.ok(&format!("compaction {revision}"));
    }
    drop(following);
    // The next run finds all of these at once.
    for _ in 0..4 {
        let lease = grant();
        old.ok(&format!("put job 1 --lease={lease}"));
        old.ok(&format!("lease revoke {lease}"));
    }
    grant();
    old.prints(&format!("{migrate} --cutover"), "both have the hash");
    new.prints("lease list", "found 2 leases");
    assert_eq!(new.ok("alarm list"), "");
}

#[test]
fn a_full_source_without_a_free_watch_moves_within_its_rate() {
    let (_members, old, new, migrate) = two_shops("--max-watches 1 --quota 20000");
    let put = format!("put large {}", "x".repeat(5_000));
    assert!((0..10).any(|_| old.run(&put).is_err()));
    let _watch = start(&old, "watch large --rev 2", "PUT");
    let limit = |rate| {
        for ctl in [&old, &new] {
            let update = format!("keyspace update shop --max-requests-per-second {rate}");
            ctl.at(ctl.endpoints.clone()).ok(&update);
        }
    };
    let following = start(&old, &migrate, "0 behind");
    old.ok("del large");
    following.wait_for_line("has reached its --max-watches");
    drop(following);
    limit(10);
    old.prints(&format!("{migrate} --cutover"), "cut over at revision 5");
    limit(0);
    new.ok("put small 1");
}

#[test]
fn a_migration_ends_when_its_source_is_replaced() {
    let (_members, old, new, migrate) = two_shops("");
    old.ok("put a 1");
    let mut following = start(&old, &migrate, "0 behind");
    let host = old.at(old.endpoints.clone());
    host.ok("keyspace delete shop --yes");
    host.ok("keyspace create shop");
    for value in 0..5 {
        old.ok(&format!("put other {value}"));
    }
    assert!(following.wait().is_some_and(|status| !status.success()), "{}", following.log());
    assert_eq!(new.ok("get other"), "");
}
