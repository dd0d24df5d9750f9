//! `clients`: what it finds, and who sees whom.

use testkit::http1;

use super::*;
use crate::cluster::members::{Cluster, Settings};
use crate::cluster::repair_reports::browse;

const CLIENTS: &str = "clients --interval 100ms";

fn start(ctl: &Ctl, line: &str, printed: &str) -> Running {
    let running = Running::start(&mut ctl.command(line), Follow::Stdout);
    running.inspect(|it| drop(it.wait_for_line(printed))).expect("it starts")
}

fn clients(ctl: &Ctl, flags: &str) -> Vec<Value> {
    ctl.json(&format!("{CLIENTS} {flags}"))["clients"].as_array().expect("a list").clone()
}

#[test]
fn the_holder_of_a_lock_is_found_on_another_member_and_a_dead_member_is_named() {
    let mut cluster = Cluster::start(Settings::quick());
    cluster.member(3).stop();
    cluster.eventually(2, "put a 1", "OK");
    let [first, second] =
        [1, 2].map(|number| Ctl::new(&[]).at(cluster.client_address(number).to_string()));
    let _holder = start(&second, "lock job", "job/");
    let _waiter =
        Running::start(&mut first.command("lock job"), Follow::Stdout).expect("it starts");
    until("the holder and the waiter are listed", async || {
        let found = clients(&first, "--key job --sort-by member");
        let state =
            |it: &Value| format!("{} {}", it["member"], it["leases"][0]["keys"][0]["holds_lock"]);
        found.iter().map(state).eq([r#""m1" false"#, r#""m2" true"#]).then_some(())
    });
    first.prints(CLIENTS, "The clients of m3 are missing");
    first.fails("clients --interval 2m", "--interval must be");
}

#[test]
fn a_lock_has_a_holder_while_the_member_of_its_client_is_down_and_after_its_restart() {
    let mut cluster = Cluster::start(Settings::with_stable_leader());
    cluster.move_leader(1);
    let [first, second] =
        [1, 2].map(|number| Ctl::new(&[]).at(cluster.client_address(number).to_string()));

    let port = cluster.client_address(2).port();
    assert_eq!(http1::send(port, "POST /locks/job?ttl=3600", "", "").0, 201);
    first.ok("put plain 1");
    assert!(clients(&first, "--key plain").is_empty(), "it has no lease");

    let _waiter =
        Running::start(&mut first.command("lock job"), Follow::Stdout).expect("it starts");
    until("both clients are known", async || {
        let found = clients(&first, "--key job --sort-by member");
        found.iter().map(|it| &it["member"]).eq(&["m1", "m2"].map(Value::from)).then_some(())
    });

    let names_the_lease = |ctl: &Ctl| {
        until("the holder is listed", async || {
            let holder = clients(ctl, "--key job --limit 1").pop()?;
            let holds_lock = holder["leases"][0]["keys"][0]["holds_lock"] == true;
            (holder["address"] == "unknown" && holds_lock).then_some(())
        })
    };
    cluster.member(2).stop();
    names_the_lease(&first);
    cluster.start_again(&[2]);
    names_the_lease(&second);
}

#[test]
fn a_tenant_sees_only_its_own_clients() {
    let members = [setup(metastore()).start()];
    let ctl = Ctl::new(&members);
    ctl.ok("keyspace create shop");
    let shop = ctl.with("--keyspace shop");
    shop.ok("user add ada:secret");
    let owner = shop.enable_auth("of-shop");
    owner.ok("put k 1");
    let _of_owner = start(&owner, "watch k --rev 1", "PUT");
    assert!(clients(&ctl, "--key k").is_empty(), "without authentication there is no host");

    let admin = ctl.enable_auth("of-host");
    let _of_host = start(&shop.with("--user=root:of-host"), "watch k --rev 1", "PUT");
    let watchers = clients(&admin, "--key k");
    assert_eq!(watchers.len(), 2, "{watchers:?}");
    let host = watchers.iter().find(|it| it["is_host"] == true).expect("the host");
    let seen = clients(&owner, "");
    assert!(seen.iter().all(|it| it["keyspace"] == "shop" && it["address"] != host["address"]));
    assert_eq!(seen.iter().filter(|it| it["watchers"][0]["key"] == "k").count(), 1, "{seen:?}");
    shop.with("--user=ada:secret").fails(CLIENTS, "permission denied");
}

#[test]
fn a_script_with_a_connection_for_each_request_is_the_busiest_client() {
    const AGENT: &str = "<b>script";
    let members = [setup(metastore()).start()];
    let (ctl, port) = (Ctl::new(&members), members[0].client_port);
    let check = || {
        for line in ["top --count 1 --interval 100ms", "explain"] {
            let client = until(line, async || {
                Some(ctl.json(line)["busiest_client"].clone())
                    .filter(|it| it["user_agent"] == AGENT)
            });
            assert!(client["address"].as_str().is_some_and(|it| it.contains("127.0.0.1")));
            assert!(client["written_bytes_per_second"].as_f64() > Some(0.0), "{client}");
        }
        until("the console shows it as text", async || {
            browse(port, "/ui/clients").1.contains("&lt;b&gt;script").then_some(())
        });
    };
    std::thread::scope(|scope| {
        let (checks, headers) = (scope.spawn(check), format!("User-Agent: {AGENT}\r\n"));
        while !checks.is_finished() {
            http1::send(port, "POST /v3/kv/range", &headers, r#"{"key":"YQ=="}"#);
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
    });
    assert!(!http1::get(port, "/metrics").1.contains(AGENT));
    assert!(!members[0].log().contains("/ui/clients"), "it waits on purpose");
}

#[test]
fn invalid_requests_count_and_a_measurement_is_no_slow_request() {
    let members = [setup(metastore()).start()];
    let (ctl, port) = (Ctl::new(&members), members[0].client_port);
    ctl.ok("clients --interval 400ms");
    let lines = ["POST /v3/kv/range", "GET /kv/a?rev=x", "GET /v2/keys"];
    let check = || {
        for line in lines {
            until(line, async || {
                let is_busy = |it: &Value| {
                    it["user_agent"] == line && it["requests_per_second"].as_f64() > Some(0.0)
                };
                clients(&ctl, "").iter().any(is_busy).then_some(())
            });
        }
    };
    std::thread::scope(|scope| {
        let checks = scope.spawn(check);
        for line in lines.iter().cycle().take_while(|_| !checks.is_finished()) {
            http1::send(port, line, &format!("User-Agent: {line}\r\n"), "{");
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
    });
    assert!(!members[0].log().contains("ClientList"));
}
