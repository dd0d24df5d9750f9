//! What an operator sees of a repair, and of a member that waits for one.

use e2e::until;
use testkit::http1;
use testkit::metrics::metric;

use crate::cluster::members::{Cluster, Settings};

/// Starts a member that has stopped, without its data directory.
pub(crate) fn spawn_emptied(cluster: &mut Cluster, number: u16) {
    std::fs::remove_dir_all(cluster.member(number).data_dir()).expect("remove a directory");
    cluster.spawn(number);
}

/// Empties a member whose repair would exceed the budget.
pub(crate) fn exceed_budget(cluster: &mut Cluster, number: u16) {
    cluster.member(number).stop();
    spawn_emptied(cluster, number);
    cluster.member(number).wait_for_line("the budget for repairs is used up");
}

/// The console responds only to host names that it knows.
pub(crate) fn browse(port: u16, path: &str) -> (u16, String) {
    let request =
        http1::request(&format!("GET {path}"), "", "").replace("Host: x", "Host: localhost");
    let socket = std::net::TcpStream::connect(("127.0.0.1", port)).expect("the member listens");
    let response = http1::exchange(socket, &request).expect("a response");
    (response.status, response.body)
}

#[test]
fn repairs_are_reported_and_a_member_beyond_the_budget_serves_nothing_until_it_is_allowed() {
    let mut cluster = Cluster::start(Settings::quick());
    cluster.eventually(1, "upgrade status", "nothing to finalize");
    cluster.member(1).stop();
    cluster.member(1).add_flag("--audit-log=audit.log");
    cluster.start_again(&[1]);
    cluster.eventually(3, "put a 1", "OK");
    // m2 needs no repair now, so this must not count later.
    cluster.eventually(1, "repair allow m2", "may be repaired");
    cluster.member(3).stop();
    spawn_emptied(&mut cluster, 3);
    cluster.member(1).wait_for_line("repaired a member: its data directory was empty");
    exceed_budget(&mut cluster, 2);

    let [healthy, fenced] = [1, 2].map(|number| cluster.client_address(number).port());
    for path in ["/readyz", "/health", "/ui"] {
        let is_named =
            |(status, text): (u16, String)| status == 503 && text.contains("repair allow");
        until(path, async || is_named(browse(fenced, path)).then_some(()));
    }
    assert_eq!(
        ["/livez", "/health?serializable=true"].map(|path| http1::get(fenced, path).0),
        [200, 200]
    );
    let read =
        http1::send(fenced, "POST /v3/kv/range", "", r#"{"key":"YQ==","serializable":true}"#);
    assert_eq!(read, (503, "etcdserver: no leader\n".to_owned()));
    assert_eq!(metric(fenced, "metastore_fenced"), 1.0);
    assert_eq!(metric(healthy, r#"metastore_repairs_last_day{member="m3",cause="empty"}"#), 1.0);
    std::fs::create_dir(cluster.member(1).data_dir().join("superseded-7")).expect("a directory");
    let explained = cluster.eventually(1, "explain --cluster --command-timeout=1s", "m2 is fenced");
    let console = browse(healthy, "/ui").1;
    for part in ["m2 is fenced", "repair allow m2", "m3 was repaired", "old files in superseded-7"]
    {
        assert_eq!(explained.matches(part).count(), 1, "{part}: {explained}");
        assert!(console.contains(part), "{part}: {console}");
    }

    cluster.fails(1, "repair allow m9", "no member has the name");
    assert_eq!(cluster.json(1, "repair allow m2")["name"], "m2");
    cluster.eventually(2, "get a", "a\n1\n");
    until("the audit log has both repairs", async || {
        let log = std::fs::read_to_string(cluster.folder().join("audit.log")).ok()?;
        (log.matches(r#""action":"Repair""#).count() == 2 && log.contains("RepairAllow"))
            .then_some(())
    });

    let [second, third] = [2, 3].map(|number| cluster.member_id(number));
    exceed_budget(&mut cluster, 2);
    cluster.fails(1, &format!("member remove {third:x}"), "unhealthy cluster");
    cluster.eventually(1, &format!("member remove {second:x}"), "removed");
    cluster.eventually(1, &format!("member add m2 --peer-urls={}", cluster.peer_url(2)), "added");
}
