//! After a cut-over, no lease ends in the new cluster while its owner renews it in the old one.

use std::process::Command;

use compat::process::{End, Server};
use e2e::until;
use testkit::{Follow, Running};

use crate::migration::Tools;
use crate::migration::eventful_migration::{in_both_directions, run_all};

/// Puts a key with a new lease, and returns the lease.
fn put_leased(tools: &Tools<'_>, server: &Server, key: &str, ttl_s: u32) -> String {
    let granted = tools.etcdctl(server, &format!("lease grant {ttl_s}"));
    let lease = granted.split(' ').nth(1).expect("lease 1234 granted");
    run_all(tools, server, &[&format!("put {key} 1 --lease={lease}")]);
    lease.to_owned()
}

#[test]
fn without_kept_leases_the_source_renews_none_or_the_operator_is_told_to_stop_it() {
    in_both_directions(&[], |tools, source, target, is_from_etcd| {
        let lease = put_leased(tools, source, "lock", 3600);
        let output = tools.cut_over(source, target, &[]);
        assert!(output.contains("both have the hash"), "{output}");
        let renew = format!("lease keep-alive --once {lease}");
        let is_renewed = tools.etcdctl(source, &renew).contains("keepalived");
        assert_eq!(is_renewed, is_from_etcd);
        assert_eq!(output.contains("stop the source now"), is_renewed, "{output}");
        run_all(tools, target, &[&renew]);
        run_all(tools, source, &["alarm disarm", &renew]);
    });
}

#[test]
fn kept_leases_last_as_long_as_the_source_renews_them() {
    in_both_directions(&[], |tools, source, target, is_from_etcd| {
        // The holder gives up if the restart of the source takes longer than the TTL.
        let mut holder = Command::new(&tools.binaries.etcdctl);
        holder.arg(format!("--endpoints={}", source.address)).args(["lock", "--ttl=12", "lock"]);
        let holder = Running::start(&mut holder, Follow::Stdout).expect("it can be run");
        let lock = holder.wait_for_line("lock/");
        let mut command = tools.migrate_with_timeout(source.address, target.address, "3s");
        // That is the default for a source that cannot reject renewals.
        command.arg("--cutover").args((!is_from_etcd).then_some("--keep-leases"));
        let running = Running::start(&mut command, Follow::Stdout);
        let mut running = running.expect("it can be run");
        running.wait_for_line("keeping 1 leases alive");

        // A restart is not the end of the source.
        source.restart(End::Killed).expect("it starts again");
        // Without renewals, the lock would expire before this key.
        put_leased(tools, target, "clock", 14);
        until("the key expires", async || {
            tools.etcdctl(target, "get clock").is_empty().then_some(())
        });
        assert!(tools.etcdctl(target, &format!("get {lock}")).contains(&lock));
        source.stop(End::Killed).expect("it is killed");
        assert!(running.wait().is_some_and(|status| status.success()), "{}", running.log());
        assert!(running.log().ends_with("accepts no connections any more"), "{}", running.log());
    });
}
