//! What the root of `default` may do in a tenant, with its own password or certificate.

use testkit::Authority;

use super::*;

#[test]
fn the_host_helps_a_tenant_and_leaves_records() {
    let flags = ["--audit-log=audit.log", "--audit-log-level=admin"];
    let mut members = [setup(metastore()).flags(flags).start()];
    let ctl = Ctl::new(&members);
    ctl.ok("keyspace create shop --quota 20000 --max-watches 1");
    ctl.ok("keyspace create other");
    let shop = ctl.with("--keyspace shop");
    let owner = shop.enable_auth("of-shop");
    let other = ctl.with("--keyspace other");
    other.enable_auth("of-other");
    let put = format!("put k {}", "x".repeat(5_000));
    assert!((0..10).any(|_| owner.run(&put).is_err()));

    // Without authentication, every client would be the host.
    let host = shop.with("--user=root:of-host");
    for line in ["user add root:of-host", "user add ada:secret", "user grant-role root root"] {
        ctl.ok(line);
    }
    shop.fails("alarm disarm", "user name is empty");
    host.fails("alarm disarm", "authentication failed");
    ctl.ok("auth enable");
    shop.with("--user=ada:secret").fails("alarm disarm", "authentication failed");
    for keyspace in [&ctl, &other] {
        keyspace.with("--user=root:of-shop").fails("alarm list", "authentication failed");
    }

    // The clients of the tenant use up its limits.
    let watch = |ctl: &Ctl| {
        let watch = Running::start(&mut ctl.command("watch k --rev 4"), Follow::Stdout);
        watch.inspect(|watch| drop(watch.wait_for_line("PUT"))).expect("it starts")
    };
    let (_of_owner, mut of_host) = (watch(&owner), watch(&host));
    let admin = ctl.with("--user=root:of-host");
    admin.ok("keyspace update shop --max-requests-per-second 1");
    for line in ["compaction 4 --physical", "defrag", "alarm disarm", "snapshot save a.db", "get k"]
    {
        host.ok(line);
    }
    for line in ["put k 1", "del k", "lease grant 5", "user add eve:pw", "auth disable"] {
        host.fails(line, "permission denied");
    }
    admin.ok("keyspace update shop --max-requests-per-second 0");
    admin.ok("auth disable");
    owner.ok(&put);
    assert!(of_host.wait().is_some(), "{}", of_host.log());
    assert_eq!(of_host.log().matches("PUT").count(), 1, "it gets no event as a former host");

    members[0].stop();
    let audit = std::fs::read_to_string(members[0].folder().join("audit.log")).expect("a file");
    let records = audit.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    let records: Vec<_> = records.filter(|it| it["host"] == true && it["result"] == "ok").collect();
    assert!(records.iter().all(|it| it["keyspace"] == "shop" && it["user"] == "root"), "{audit}");
    for action in ["Authenticate", "Compact", "Alarm", "Snapshot", "Range", "Watch"] {
        assert!(records.iter().any(|it| it["action"] == action), "{action}: {audit}");
    }
}

#[test]
fn a_watch_of_the_host_follows_the_authentication_of_both_keyspaces() {
    let members = [setup(metastore()).start()];
    let ctl = Ctl::new(&members);
    let admin = ctl.enable_auth("of-host");
    admin.ok("keyspace create shop");
    let shop = ctl.with("--keyspace shop");
    shop.with("--user=root:of-host").enable_auth("of-shop");
    let owner = shop.with("--user=root:of-shop");
    owner.ok("put k first");
    let mut watch = shop.with("--user=root:of-host").command("watch k --rev 2");
    let mut watch = Running::start(&mut watch, Follow::Stdout).expect("it starts");
    watch.wait_for_line("first");
    owner.ok("auth disable");
    admin.ok("auth disable");
    shop.ok("put k second");
    watch.wait_for_line("second");
    shop.ok("auth enable");
    owner.ok("put k third");
    assert!(watch.wait().is_some() && !watch.log().contains("third"), "{}", watch.log());
}

#[test]
fn the_hosts_move_a_tenant_without_its_password() {
    let (sources, members) = ([setup(metastore()).start()], [setup(metastore()).start()]);
    let old = Ctl::new(&sources);
    let new = old.of(&members);
    old.ok("keyspace create shop");
    let shop = old.with("--keyspace shop").fill();
    old.enable_auth("old");
    new.enable_auth("new").ok("keyspace create shop");
    let host = old.with("--keyspace shop --user=root:old");
    let migrate = host.migrate(&new, "--to-keyspace shop --to-admin root:new");
    let following =
        Running::start(&mut host.command(&format!("{migrate} -w json")), Follow::Stdout);
    let following = following.expect("it starts");
    following.wait_for_line(r#""behind":0"#);
    drop(following);
    for line in ["put a 4", "user add bob:secret", "lease grant 3600"] {
        shop.ok(line);
    }
    let result = host.json(&format!("{migrate} --cutover"));
    assert_eq!((&result["revision"], &result["source_renews_leases"]), (&9.into(), &false.into()));
    let copy = new.with("--keyspace shop");
    assert_eq!(copy.with(ROOT).contents(), shop.contents());
    copy.with("--user=root:new").fails("put a 5", "permission denied");
}

/// A member with a CA of its own, and the options of the certificates `root` and `shop`.
fn with_certificates(ctl: &Ctl, name: &str) -> (Member, Ctl, Ctl) {
    let directory = ctl.path(name);
    std::fs::create_dir(&directory).expect("it is new");
    let ca = Authority::new(&directory, "ca");
    ["server", "root", "shop"].into_iter().for_each(|name| ca.sign(name));
    let tls = ["--cert-file=server.pem", "--key-file=server.key", "--trusted-ca-file=ca.pem"];
    let setup = setup(metastore()).folder(&directory).client_tls().flags(tls);
    let member = setup.flags(["--client-cert-auth"]).start();
    let [host, shop] = ["root", "shop"].map(|user| {
        let files =
            format!("--cacert={name}/ca.pem --cert={name}/{user}.pem --key={name}/{user}.key");
        ctl.at(member.client_url()).with(&files)
    });
    host.enable_auth(name);
    host.ok("keyspace create shop --client-cn shop");
    (member, host, shop)
}

#[test]
fn a_tenant_moves_between_clusters_with_different_authorities() {
    let ctl = Ctl::new(&[]);
    let (_source, old_host, old) = with_certificates(&ctl, "old");
    let (_target, new_host, new) = with_certificates(&ctl, "new");
    for line in ["put a 1", "user add shop --no-password", "user grant-role shop root"] {
        old.ok(line);
    }
    old.enable_auth("pw");
    // The certificate of a tenant confines even somebody who knows the password of the host.
    old.with("--user=root:old").fails("alarm list", "authentication failed");

    let to = "--to-keyspace shop --to-cacert new/ca.pem";
    let as_tenant =
        old.migrate(&new, &format!("{to} --to-cert new/shop.pem --to-key new/shop.key"));
    old.fails(&as_tenant, "--to-admin-cert");
    let admin = "--to-admin-cert new/root.pem --to-admin-key new/root.key";
    let steps = old.json(&format!("{as_tenant} {admin} --dry-run"));
    assert_eq!(steps["steps"][0], "would fill the keyspace shop from a snapshot at revision 2");
    let following =
        Running::start(&mut old.command(&format!("{as_tenant} {admin}")), Follow::Stdout);
    following.expect("it starts").wait_for_line("0 behind");

    old.ok("put a 2");
    let as_host = format!("{to} --to-cert new/root.pem --to-key new/root.key --cutover");
    old_host
        .with("--keyspace shop")
        .prints(&old.migrate(&new_host, &as_host), "cut over at revision 3");
    new.prints("get a", "2");
    new.ok("put a 3");
}
