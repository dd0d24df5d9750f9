//! `metastorectl console`, with a member that has only the flags that kubeadm gives to etcd.

use std::process::Command;

use e2e::browser::{Browser, expect, run_commands};
use serde_json::Value;
use testkit::programs::{bare, metastorectl};
use testkit::{Authority, Follow, Member, Running, Setup, finished};

const CERTIFICATE: &str = "--cacert=ca.pem --cert=root.pem --key=root.key";

fn console(member: &Member, options: &str) -> Command {
    let mut command = bare(metastorectl(), member.folder());
    command.args(["console", "--endpoints", &member.client_url()]).args(options.split(' '));
    command
}

/// The command, a browser for its port, and the path of its link.
fn start(member: &Member, options: &str) -> (Running, Browser, String) {
    let running = Running::start(console(member, options).arg("-w=json"), Follow::Stdout);
    let running = running.expect("it starts");
    let line: Value = serde_json::from_str(&running.wait_for_line("url")).expect("JSON");
    assert_eq!(line["endpoint"], member.client_url());
    let url = url::Url::parse(line["url"].as_str().expect("a text")).expect("a URL");
    assert_eq!(url.host_str(), Some("127.0.0.1"));
    (
        running,
        Browser::new(url.port().expect("a port")),
        url[url::Position::BeforePath..].to_owned(),
    )
}

#[track_caller]
fn fails(member: &Member, options: &str, text: &str) {
    let finished = finished::run(&mut console(member, options), b"").expect("it runs");
    let error = String::from_utf8_lossy(&finished.stderr);
    assert!(finished.code.is_some_and(|code| code != 0) && error.contains(text), "{error}");
}

#[test]
fn one_browser_gets_the_console_with_the_rights_of_the_command() {
    let tls =
        "--cert-file=member.pem --key-file=member.key --client-cert-auth --trusted-ca-file=ca.pem";
    let mut member =
        Setup::new().client_tls().flags(tls.split(' ')).flags(["--bcrypt-cost=4"]).build();
    let authority = Authority::new(member.folder(), "ca");
    ["member", "root"].into_iter().for_each(|name| authority.sign(name));
    member.serve();
    run_commands(&member, CERTIFICATE, &["put a first"]);

    let (mut running, mut browser, link) = start(&member, CERTIFICATE);
    let mut other = browser.clone();
    for path in ["/ui/", "/?token=0", "/ui/key?key=a"] {
        expect(&other.get(path), 403, &["Open the link"]);
    }
    expect(&browser.get(&link), 303, &[]);
    expect(&other.get(&link), 403, &["works once"]);
    expect(&browser.get("/ui/key?key=a"), 200, &["first", "<strong>root</strong>"]);
    let edit = "key=a&text=second&base=2&step=save";
    expect(&browser.send("POST /ui/edit", "other.test", edit), 403, &[]);
    expect(&browser.post("/ui/edit", edit), 303, &[]);
    expect(&browser.get("/ui/value?key=a"), 200, &["second"]);
    expect(&browser.post("/v3/kv/range", r#"{"key":"YQ=="}"#), 404, &[]);
    assert_eq!(testkit::http1::get(browser.port, "/ui/").0, 421);
    expect(&browser.post("/ui/logout", ""), 200, &["has ended"]);
    assert!(running.wait().is_some_and(|status| status.success()));

    let users =
        ["user add root:secret", "user add ada:pw", "role add team", "user grant-role ada team"];
    run_commands(&member, CERTIFICATE, &users);
    let tenant = ["keyspace create shop", "--keyspace=shop put cart full"];
    run_commands(&member, CERTIFICATE, &tenant);
    run_commands(&member, CERTIFICATE, &["role grant-permission team read a", "auth enable"]);
    let (_running, mut browser, link) = start(&member, &format!("{CERTIFICATE} --user=ada:pw"));
    browser.get(&link);
    expect(&browser.get("/ui/users"), 403, &["permission denied"]);
    // This ends the token, and the command logs in again.
    run_commands(&member, CERTIFICATE, &["auth disable", "auth enable"]);
    expect(&browser.get("/ui/key?key=a"), 200, &["second", "<strong>ada</strong>"]);
    assert_eq!(browser.cookies.len(), 1, "the token stays in the command");
    let (_running, mut browser, link) = start(&member, &format!("{CERTIFICATE} --keyspace=shop"));
    browser.get(&link);
    expect(&browser.get("/ui/keys"), 200, &["cart", "full"]);

    fails(&member, &format!("{CERTIFICATE} --user=ada:wrong"), "the password is wrong");
    fails(&member, &format!("{CERTIFICATE} --keyspace=none"), "keyspace");
    fails(&member, &format!("{CERTIFICATE} -w=table"), "table not supported");
    fails(&member, "--cacert=ca.pem", "reach the console");
    member.stop();
    member.add_flag("--enable-console=off").serve();
    fails(&member, CERTIFICATE, "serves no console");
}
