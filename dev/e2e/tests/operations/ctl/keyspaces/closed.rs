//! Tenants without authentication, in a cluster that requires it.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use e2e::browser::{Browser, expect};
use rustix::process::{Pid, Signal, kill_process};
use testkit::http1;

use super::*;

const CLOSED: &str = "list the tenant in --open-keyspaces";
const IN_SHOP: &str = "x-metastore-keyspace: shop\r\n";
const HOST: &str = "--user=root:of-host";

fn start(ctl: &Ctl, line: &str, printed: &str) -> Running {
    let running = Running::start(&mut ctl.command(line), Follow::Stdout).expect("it starts");
    running.wait_for_line(printed);
    running
}

/// The lines of the gateway for an observer of the election `vote`.
fn observe(member: &Member) -> impl Iterator<Item = String> + use<> {
    let mut socket = TcpStream::connect(member.client).expect("it serves");
    socket.set_read_timeout(Some(testkit::PATIENCE)).expect("a timeout");

    let request = http1::request("POST /v3/election/observe", IN_SHOP, r#"{"name":"dm90ZQ=="}"#);
    socket.write_all(request.as_bytes()).expect("it is sent");
    BufReader::new(socket).lines().map(|line| line.expect("a response"))
}

#[test]
fn a_tenant_without_users_is_closed_however_it_came_about() {
    let members = [setup(metastore()).start()];
    let ctl = Ctl::new(&members);
    ctl.ok("put card 4111");
    ctl.ok("snapshot save open.db");

    let admin = ctl.enable_auth("of-host");
    admin.ok("user add ada:secret");
    admin.ok("keyspace restore restored open.db");
    for name in ["new", "disabled"] {
        admin.ok(&format!("keyspace create {name}"));
    }

    let disabled = ctl.with("--keyspace disabled");
    disabled.with(HOST).enable_auth("of-tenant");
    disabled.with("--user=root:of-tenant").ok("auth disable");

    for name in ["new", "restored", "disabled"] {
        let tenant = ctl.with(&format!("--keyspace {name}"));
        for line in ["get card", "put card 1", "user add eve:pw"] {
            tenant.fails(line, CLOSED);
        }

        tenant.with("--user=ada:secret").fails("get card", CLOSED);
        tenant.with("--user=root:of-tenant").fails("get card", "authentication failed");
        tenant.with(HOST).ok("put card 2");
        tenant.ok("endpoint health");
    }

    let in_new = "x-metastore-keyspace: new\r\n";
    let (_, response) = http1::send(members[0].client_port, "GET /kv/card", in_new, "");
    assert!(response.contains("--enable-rest=on"), "{response}");
}

#[test]
fn a_member_with_the_password_of_root_is_never_open() {
    let mut member = setup(metastore()).flags(["--root-password-file=password"]).build();
    member.serve();
    let members = [member];
    let ctl = Ctl::new(&members);
    ctl.fails("put card 1", "--require-auth");

    std::fs::write(members[0].folder().join("password"), "\u{feff}secret\r\n").expect("written");
    let root = ctl.with("--user=root:secret");
    for _ in 0..2 {
        until("authentication is on", async || {
            let error = ctl.run("put card 1").expect_err("it has no login");
            error.contains("user name is empty").then_some(())
        });

        root.ok("put card 2");
        root.ok("auth disable");
    }
}

#[test]
fn the_console_shows_a_closed_tenant_while_a_root_of_default_is_logged_in() {
    let members = [setup(metastore()).flags(["--enable-console=on"]).start()];
    let admin = Ctl::new(&members).enable_auth("of-host");
    for line in ["user add ada:secret", "keyspace create shop", "--keyspace shop put card 4111"] {
        admin.ok(line);
    }

    let mut browser = Browser::new(members[0].client_port);
    let page = "/ui/key?key=card&keyspace=shop";
    expect(&browser.post("/ui/login", "user=ada&password=secret"), 303, &[]);
    expect(&browser.get(page), 403, &["--open-keyspaces"]);

    expect(&browser.post("/ui/login", "user=root&password=of-host"), 303, &[]);
    expect(&browser.get(page), 200, &["4111"]);

    expect(&browser.post("/ui/logout", ""), 303, &[]);
    expect(&browser.get(page), 403, &["--open-keyspaces", "login?next=key"]);
}

#[test]
fn open_streams_end_when_their_tenant_is_closed() {
    let members = [setup(metastore()).start()];
    let ctl = Ctl::new(&members);
    ctl.ok("keyspace create shop");

    let shop = ctl.with("--keyspace shop");
    shop.ok("put card first");
    let lease = shop.json("lease grant 3")["ID"].as_i64().expect("an id");
    let renewals = start(&shop, &format!("lease keep-alive {lease:x}"), "keepalived");

    // These hold the lock and lead the election for longer than the test runs.
    let held = shop.json("lease grant 3600")["ID"].as_i64().expect("an id");
    for key in ["job/1", "vote/1"] {
        shop.ok(&format!("put {key} first --lease={held:x}"));
    }

    let port = members[0].client_port;
    let waiter = std::thread::spawn(move || {
        let lock = format!(r#"{{"name":"am9i","lease":{held}}}"#);
        http1::send(port, "POST /v3/lock/lock", IN_SHOP, &lock)
    });
    until("the waiter is queued", async || {
        (shop.json("get job/ --prefix")["count"] == 2).then_some(())
    });
    let watch = start(&shop, "watch card --rev 2", "first");
    let mut observer = observe(&members[0]);
    assert!(observer.any(|line| line.contains("result")), "it sees the leader");

    // No key changes, so nothing else wakes the streams.
    ctl.enable_auth("of-host");

    let (_, response) = waiter.join().expect("it gets a response");
    assert!(response.contains(CLOSED), "{response}");
    assert!(observer.any(|line| line.contains(CLOSED)));
    for mut stream in [renewals, watch] {
        assert!(stream.wait().is_some_and(|status| !status.success()), "{}", stream.log());
    }
}

#[test]
fn a_reload_opens_and_closes_a_tenant() {
    let member = setup(metastore()).build();
    let settings = member.folder().join("settings.yaml");
    let own = format!(
        "listen-client-urls: {0}\nadvertise-client-urls: {0}\nlisten-peer-urls: {1}\nbcrypt-cost: 4\n",
        member.client_url(),
        member.peer_url(),
    );
    std::fs::write(&settings, format!("{own}open-keyspaces: blog\n")).expect("written");

    let mut command = bare(metastore(), member.folder());
    let command = command.arg("--config-file").arg(&settings);
    let (running, _) =
        Running::serve(command, testkit::PATIENCE).unwrap_or_else(|it| panic!("{it}"));

    let ctl = Ctl::new(&[]).at(member.client_url());
    let admin = ctl.enable_auth("of-host");
    let [blog, shop] = ["blog", "shop"].map(|name| {
        admin.ok(&format!("keyspace create {name}"));
        ctl.with(&format!("--keyspace {name}"))
    });

    blog.ok("put post first");
    shop.fails("put card 1", CLOSED);
    let mut watch = start(&blog, "watch post --rev 2", "first");

    std::fs::write(&settings, format!("{own}open-keyspaces: shop\n")).expect("written");
    let process = Pid::from_raw(running.id().cast_signed()).expect("it runs");
    kill_process(process, Signal::HUP).expect("it runs");

    until("the other tenant is open", async || shop.run("put card 1").ok());
    blog.fails("get post", CLOSED);
    assert!(watch.wait().is_some_and(|status| !status.success()), "{}", watch.log());
}

#[test]
fn a_cutover_that_would_lock_out_the_clients_is_refused() {
    let sources = [setup(metastore()).start()];
    let members = [setup(metastore()).flags(["--open-keyspaces=blog"]).start()];
    let old = Ctl::new(&sources);
    let new = old.of(&members);

    let admin = new.enable_auth("of-host");
    for name in ["blog", "shop"] {
        old.ok(&format!("keyspace create {name}"));
        admin.ok(&format!("keyspace create {name}"));
    }
    let cut_over = |name: &str| {
        let flags = "--to-admin root:of-host --cutover";
        old.migrate(&new, &format!("--keyspace {name} --to-keyspace {name} {flags}"))
    };

    let shop = old.with("--keyspace shop");
    shop.ok("put card 1");
    for flags in ["--dry-run", ""] {
        old.fails(&format!("{} {flags}", cut_over("shop")), "would reject the clients");
    }
    shop.ok("put card 2");

    shop.enable_auth("pw");
    old.with(ROOT).prints(&cut_over("shop"), "cut over at revision 3");
    new.with("--keyspace shop").with(ROOT).prints("get card", "2");

    old.prints(&cut_over("blog"), "cut over at revision 1");
    new.with("--keyspace blog").ok("put post 1");
}
