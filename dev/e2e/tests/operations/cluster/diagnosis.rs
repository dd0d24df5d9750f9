//! What `explain` and the console say first, in each situation with and without users.

mod setup_mistakes;
mod situations;
mod spare_members;

use std::time::Instant;

use e2e::browser::Browser;
use e2e::until;
use serde_json::Value;
use testkit::PATIENCE;

use crate::cluster::members::{Cluster, Settings};

/// No attempt may say any of this: a raw status, advice that removes data, or blame for waiting.
const NEVER: [&str; 6] =
    ["code: '", "replace it", "--rebuild", "recover", "calls of Lock", "learner"];
/// `explain` waits this long for a silent member, and for a login without a quorum.
const TIMEOUTS: &str = "--command-timeout=3s --dial-timeout=3s";
const NO_PROBLEM: &str = "m1 has no problem";
const NO_LOGIN: &str = "m1 tells only a part without a login";

/// The beginnings of the first lines, with `*` for any text. The second one is for an operator who
/// has no login, and so learns no names of members or tenants.
macro_rules! situations {
    ($($name:ident: $first:expr $(, $anonymous:expr)?;)*) => {$(
        #[test]
        fn $name() {
            let anonymous = [$($anonymous,)? $first][0];
            std::thread::scope(|scope| {
                for has_users in [false, true] {
                    scope.spawn(move || situations::$name(Case { has_users, first: $first, anonymous }));
                }
            });
        }
    )*};
}

situations! {
    an_idle_cluster_with_a_learner: NO_PROBLEM, NO_LOGIN;
    contended_locks_and_many_writes: NO_PROBLEM, NO_LOGIN;
    a_killed_leader: "m3 *does not answer", "* does not answer";
    a_frozen_follower: "m3 *does not answer", "* does not answer";
    a_member_that_has_never_started: "* does not answer: it was added", "* does not answer";
    a_lost_quorum: "No quorum: m2 *and m3 *do not answer", "No quorum: * and * do not answer";
    a_restart_without_a_quorum: "No quorum: m2 *and m3 *do not answer", "No quorum: * do not answer";
    a_lost_quorum_in_a_tenant: "No quorum: there is no leader";
    a_follower_without_its_leader: "m3 *runs, but has no contact with the leader", NO_LOGIN;
    a_repair_beyond_the_budget: "m2 has asked for a repair beyond the budget";
    a_store_near_its_quota: "m1 uses 8* % of the space for its data";
    a_full_store: "The store is full (alarm NOSPACE)";
    a_tenant_that_fills_the_store: "The store is full*the tenant shop has", "The store is full";
    a_full_tenant: "The keyspace shop has the alarm NOSPACE", "m1 has answered * with ResourceExhausted";
    a_full_disk: "m3 *has run out of space (alarm NOSPACE)", "* has run out of space";
    a_cutover: "A migration has moved the data";
    a_slow_disk: "m1 has a slow disk";
    a_damaged_file: "m1 has found * damaged files";
    failing_backups: "m1 has failing backups";
    an_expired_certificate: "m1 uses a certificate of --cert-file that has expired";
    a_failed_renewal: "m1 cannot load its changed TLS files: --cert-file or its key";
    a_founder_that_lists_only_itself: "m1 would form a cluster of its own";
    a_reached_limit: "m1 has refused * requests or connections: leases";
}

#[derive(Clone, Copy)]
struct Case {
    has_users: bool,
    first: &'static str,
    anonymous: &'static str,
}

impl Case {
    /// Starts members, of which the last one leads.
    fn start(self, mut settings: Settings, numbers: &[u16]) -> Cluster {
        settings.flags.extend(["--bcrypt-cost=4", "--enable-console=on", "--enable-rest=on"]);
        let mut cluster = Cluster::start_small(settings, numbers);
        cluster.eventually(1, "upgrade status", "nothing to finalize");
        cluster.move_leader(numbers[numbers.len() - 1]);

        if self.has_users {
            for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
                cluster.ok(1, line);
            }

            let login = r#"{"name": "root", "password": "secret"}"#;
            let (_, body) = send(&cluster, "POST /v3/auth/authenticate", "", login);
            let body: Value = serde_json::from_str(&body).expect("it is JSON");
            cluster.token = Some(body["token"].as_str().expect("a token").to_owned());
        }

        cluster
    }

    fn as_root(self, line: &str) -> String {
        if self.has_users { format!("--user=root:secret {line}") } else { line.to_owned() }
    }

    /// Asks m1 in each way, and returns the output of `explain`.
    fn check(self, cluster: &Cluster) -> String {
        let said = explain(cluster, &self.as_root("explain"), self.first);
        self.check_console(cluster);

        if self.has_users {
            let said = explain(cluster, "explain", self.anonymous);
            assert!(!said.contains("shop") && !said.contains("http://"), "{said}");
        }

        said
    }

    fn check_console(self, cluster: &Cluster) {
        let mut browser = Browser::new(cluster.client_address(1).port());
        let start = r#"class="plain findings" lang="en">"#;
        let first = if self.first == NO_PROBLEM { "</ul>" } else { &format!("<li>{}", self.first) };

        until(&format!("the console says {first}"), async || {
            if self.has_users {
                browser.post("/ui/login", "user=root&password=secret");
            }

            let page = browser.get("/ui/").body;
            begins_like(page.split_once(start)?.1.split("<br>").next()?, first).then_some(())
        });
    }
}

/// Repeats the command until its first line fits. On a busy machine calls may really be slow, which
/// counts for 90 seconds.
fn explain(cluster: &Cluster, line: &str, first: &str) -> String {
    let deadline = Instant::now() + 3 * PATIENCE;
    let address = cluster.client_address(1).to_string();

    loop {
        let (Ok(said) | Err(said)) = cluster.ctl(1, &format!("{line} {TIMEOUTS}"));
        let said = said.replace(&address, "m1");
        assert!(NEVER.iter().all(|it| !said.contains(it)), "{said}");

        if said.lines().next().is_some_and(|line| begins_like(line, first)) {
            return said;
        }
        assert!(Instant::now() < deadline, "`{line}` does not begin with {first}:\n{said}");
        std::thread::sleep(std::time::Duration::from_millis(200));
    }
}

fn begins_like(text: &str, pattern: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(rest) = parts.next().and_then(|start| text.strip_prefix(start)) else { return false };

    parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)).is_some()
}

/// Sends a request of root to m1.
fn send(cluster: &Cluster, line: &str, headers: &str, body: &str) -> (u16, String) {
    let login = cluster.token.as_ref().map(|token| format!("Authorization: {token}\r\n"));
    let headers = login.unwrap_or_default() + headers;

    testkit::http1::send(cluster.client_address(1).port(), line, &headers, body)
}
