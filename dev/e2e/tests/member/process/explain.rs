//! `metastorectl explain` with real faults.

use e2e::until;
use testkit::{Authority, Member, Setup, http1};

use super::keyspaces::{ctl, ok};

const NO_SYNCS: &str = "--unsafe-no-fsync";

/// Waits until the output has `part`, or no longer has it.
fn await_finding(member: &Member, part: &str, is_found: bool) -> String {
    until(part, async || {
        ctl(member, "default", "explain").ok().filter(|text| text.contains(part) == is_found)
    })
}

#[test]
fn every_member_tells_of_failing_backups_and_of_a_dead_voter() {
    let folder = tempfile::tempdir().expect("make a folder");
    let store = folder.path().join("store");
    let flag = format!("--backup-store={}", store.display());
    let flags = [NO_SYNCS, &flag, "--backup-increment-interval=200ms", "--backup-failure-pause=1s"];
    let mut members = Setup::new().flags(flags).start_cluster(3);
    until("a file in the place of the store", async || {
        std::fs::remove_dir_all(&store).and_then(|()| std::fs::write(&store, "")).ok()
    });
    until("a put", async || ctl(&members[0], "default", "put a 1").ok());
    for member in &members {
        await_finding(member, "failing backups", true);
    }
    members[2].kill();
    await_finding(&members[0], &format!("({}) does not answer", members[2].peer_url()), true);
}

#[test]
fn the_certificate_in_use_is_reported_until_it_is_replaced() {
    let folder = tempfile::tempdir().expect("make a folder");
    let authority = Authority::new(folder.path(), "ca");
    authority.sign_expired("server");
    let flags = [NO_SYNCS, "--cert-file=server.pem", "--key-file=server.key"];
    let member = Setup::new().folder(folder.path()).flags(flags).start();
    // This certificate is valid, but does not fit the key.
    std::fs::copy(folder.path().join("ca.pem"), folder.path().join("server.pem")).expect("copied");
    member.wait_for_line("the former certificates stay in use");
    await_finding(&member, "--cert-file that has expired", true);
    authority.sign("server");
    await_finding(&member, "certificate", false);
}

#[test]
fn a_member_tells_of_the_certificate_of_another() {
    let folder = tempfile::tempdir().expect("make a folder");
    Authority::new(folder.path(), "ca").sign_expired("server");
    let flags = [NO_SYNCS, "--cert-file=server.pem", "--key-file=server.key"];
    let members = Setup::new().folder(folder.path()).flags(flags).start_cluster(2);
    await_finding(&members[0], &format!("({}) uses a certificate", members[1].peer_url()), true);
}

#[test]
fn the_alarm_of_a_tenant_has_the_remedy_of_a_tenant() {
    let member = Member::start(&[NO_SYNCS]);
    let create = || {
        http1::send(member.client_port, "POST /keyspaces/shop", "", r#"{"quota_bytes": 4097}"#).0
    };
    until("the keyspace exists", async || (create() == 201).then_some(()));
    ctl(&member, "shop", &format!("put a {}", "x".repeat(5000))).expect_err("it is too large");
    let of_host = await_finding(&member, "The keyspace shop has the alarm NOSPACE", true);
    for text in [of_host, ok(&member, "shop", "explain")] {
        assert!(text.contains("`keyspace update`") && !text.contains("quota-backend"), "{text}");
    }
}
