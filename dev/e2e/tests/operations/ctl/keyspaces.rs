//! `--keyspace`, the commands of `keyspace`, and migrations from and to keyspaces.

mod clients;
mod closed;
mod hosts;
mod limits;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use e2e::until;
use serde_json::Value;
use testkit::finished::run;
use testkit::ports::PortBlock;
use testkit::programs::{bare, go_program, metastore, metastorectl};
use testkit::{Follow, Member, Running, Setup};

const ROOT: &str = "--user=root:pw";

/// `metastorectl` with some global options. Files are in a directory that all its variants share.
#[derive(Clone)]
struct Ctl {
    directory: Arc<tempfile::TempDir>,
    endpoints: String,
    options: String,
}

impl Ctl {
    fn new(members: &[Member]) -> Ctl {
        let directory = Arc::new(tempfile::tempdir().expect("a directory"));
        Ctl { directory, endpoints: String::new(), options: String::new() }.of(members)
    }

    fn of(&self, members: &[Member]) -> Ctl {
        let addresses: Vec<_> = members.iter().map(|member| member.client.to_string()).collect();
        self.at(addresses.join(","))
    }

    fn at(&self, endpoints: String) -> Ctl {
        Ctl { endpoints, options: String::new(), ..self.clone() }
    }

    fn with(&self, options: &str) -> Ctl {
        Ctl { options: format!("{} {options}", self.options), ..self.clone() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = bare(metastorectl(), self.directory.path());
        command.env("HOME", self.directory.path()).env("ETCDCTL_COMMAND_TIMEOUT", "30s");
        command.env("ETCDCTL_ENDPOINTS", &self.endpoints);
        command.args(self.options.split_whitespace()).args(line.split_whitespace());
        command
    }

    /// The output, or else the error.
    fn run(&self, line: &str) -> Result<String, String> {
        output(&mut self.command(line), "")
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        self.run(line).unwrap_or_else(|error| panic!("{line}: {error}"))
    }

    #[track_caller]
    fn prints(&self, line: &str, part: &str) {
        let output = self.ok(line);
        assert!(output.contains(part), "{line}: {output}");
    }

    #[track_caller]
    fn fails(&self, line: &str, part: &str) {
        let error = self.run(line).expect_err(line);
        assert!(error.contains(part), "{line}: {error}");
    }

    fn json(&self, line: &str) -> Value {
        let finished = run(&mut self.command(&format!("{line} -w json")), b"").expect("it starts");
        assert_eq!(finished.code, Some(0), "{line}: {}", String::from_utf8_lossy(&finished.stderr));
        serde_json::from_slice(&finished.stdout).expect("JSON")
    }

    fn names(&self) -> Vec<String> {
        let name = |line: &str| line.split(',').next().unwrap_or_default().to_owned();
        self.ok("keyspace list").lines().map(name).collect()
    }

    /// Writes a history with a compaction, a lease, a value larger than a part, and users. Returns the options of root.
    fn fill(&self) -> Ctl {
        let granted = self.ok("lease grant 3600");
        let lease = granted.split(' ').nth(1).expect("lease 1234 granted");
        self.ok(&format!("put leased x --lease={lease}"));
        output(&mut self.command("put large"), &"x".repeat(600_000)).expect("written");
        for line in ["put a 1", "put a 2", "put b 1", "del b", "compaction 5", "put a 3"] {
            self.ok(line);
        }
        for line in ["user add ada:secret", "role add reader", "user grant-role ada reader"] {
            self.ok(line);
        }
        self.ok("role grant-permission reader read a");
        self.enable_auth("pw")
    }

    fn enable_auth(&self, password: &str) -> Ctl {
        self.ok(&format!("user add root:{password}"));
        self.ok("auth enable");
        self.with(&format!("--user=root:{password}"))
    }

    /// What a copy must have as well.
    fn contents(&self) -> Vec<String> {
        // The first command is a linearizable read, after which each member has the revision.
        let first = self.endpoints.split(',').next().expect("an endpoint").to_owned();
        let one = Ctl { endpoints: first, ..self.clone() };
        let lines = ["get --from-key ! --keys-only", "lease list", "user list", "role get reader"];
        let mut contents = Vec::from(lines.map(|line| one.ok(line)));
        let hash = &one.json("endpoint hashkv")[0]["HashKV"];
        contents.push(format!("{} at {}", hash["hash"], hash["header"]["revision"]));
        contents
    }

    fn migrate(&self, to: &Ctl, flags: &str) -> String {
        format!("migrate --from={} --to={} {flags}", self.endpoints, to.endpoints)
    }

    /// Cuts over while a client writes, and checks that the target has all that the source has.
    fn cut_over(&self, to: &Ctl, flags: &str) {
        let is_done = AtomicBool::new(false);
        let output = std::thread::scope(|scope| {
            scope.spawn(|| {
                let writes = (0..).take_while(|_| !is_done.load(Ordering::Relaxed));
                writes.map(|number| self.run(&format!("put live/{number} 1"))).find(Result::is_err)
            });
            let output = self.run(&self.migrate(to, &format!("--cutover {flags}")));
            is_done.store(true, Ordering::Relaxed);
            output.unwrap_or_else(|error| panic!("{error}"))
        });
        assert!(output.contains("both have the hash"), "{output}");
        self.fails("put late 1", "corrupt cluster");
        assert_eq!(to.contents(), self.contents());
        to.ok("put after 1");
        to.with("--user=ada:secret").prints("get a", "3");
    }
}

fn output(command: &mut Command, input: &str) -> Result<String, String> {
    let finished = run(command, input.as_bytes()).expect("it starts");
    let text = String::from_utf8_lossy(&[finished.stdout, finished.stderr].concat()).into_owned();
    if finished.code == Some(0) { Ok(text) } else { Err(text) }
}

fn setup(program: &Path) -> Setup {
    Setup::of(program).flags(["--bcrypt-cost=4", "--unsafe-no-fsync"])
}

/// A member for which `--port-offset=2` means the last port of the block.
fn member_with_spare_port() -> ([Member; 1], PortBlock) {
    let ports = PortBlock::of(3);
    ([setup(metastore()).ports(ports.port(0), ports.port(1)).start()], ports)
}

fn wait_for(ctl: &Ctl) {
    until("the keyspace has its port", async || ctl.run("get a").ok());
}

#[test]
fn keyspaces_are_managed() {
    let (members, ports) = member_with_spare_port();
    let ctl = Ctl::new(&members);
    let created = ctl.ok("keyspace create shop --quota 2MiB --port-offset 2 --max-leases 5");
    assert!(created.starts_with("Keyspace shop created\nNote: `snapshot save`"), "{created}");
    assert_eq!(ctl.ok("keyspace create second"), "Keyspace second created\n");
    assert_eq!(ctl.json("keyspace delete second")["name"], "second");
    ctl.fails("keyspace create shop", "keyspace already exists");
    ctl.fails("keyspace create Shop", "name");
    ctl.fails("keyspace create big --quota lots", "expected a size");
    ctl.fails("keyspace create tiny --quota 1KiB", "an empty keyspace has 4096 bytes");
    ctl.fails("keyspace update shop", "needs a setting");
    ctl.fails("keyspace list -w fields", "not supported");
    ctl.with("--keyspace shop").fails("keyspace list", "Only root of the keyspace `default`");

    ctl.ok("keyspace update shop --server-name a.example --server-name b.example --client-cn till");
    ctl.ok("keyspace update shop --max-leases 0 --client-cn= --max-watches 9");
    let expected = serde_json::json!({
        "quota_bytes": 2 << 20, "port_offset": 2, "server_names": ["a.example", "b.example"], "client_cns": [],
        "max_requests_per_second": 0, "max_watches": 9, "max_leases": 0, "max_connections": 0,
    });
    assert_eq!(ctl.json("keyspace get shop")["settings"], expected);
    ctl.prints("keyspace get shop", "Quota: 2.1 MB\n");
    ctl.prints("keyspace list", "\nshop, ready, 1, 0, 4.1 kB, 2.1 MB, http://");
    ctl.prints("keyspace list -w table", "CLIENT URLS");
    assert_eq!(ctl.json("keyspace list")["keyspaces"][1]["name"], "shop");

    let by_port = ctl.at(ports.address(2).to_string());
    wait_for(&by_port);
    by_port.ok("put a 1");
    by_port.fails("--keyspace default get a", "more than one keyspace");
    assert_eq!(ctl.ok("keyspace delete shop"), "Keyspace shop deleted\n");
    ctl.fails("keyspace get shop", "keyspace not found");
    assert_eq!(ctl.names(), ["default"]);
}

#[test]
fn all_commands_use_the_keyspace_of_the_options() {
    let members = [setup(metastore()).start()];
    let ctl = Ctl::new(&members);
    let top = "top --count 1 --interval 100ms";
    assert!(!ctl.ok(top).contains("KEYSPACE"));
    ctl.ok("keyspace create shop");
    ctl.ok("keyspace create other");
    let shop = ctl.with("--keyspace shop");
    shop.ok("put a 1");
    assert_eq!(
        output(ctl.command("get a").env("ETCDCTL_KEYSPACE", "shop"), ""),
        Ok("a\n1\n".into())
    );
    let saved = ctl.at(String::new());
    saved.ok(&format!("use till --endpoints={} --keyspace=shop", ctl.endpoints));
    assert_eq!(saved.ok("get a"), "a\n1\n");
    for line in ["bench put", "bench watch", "bench keep-alive"] {
        shop.ok(&format!("{line} --time 100ms --clients 2 --keys 10"));
    }
    shop.prints("endpoint health --cluster", "is healthy");
    assert_eq!(ctl.json("get a")["header"]["revision"], 1);

    until("top shows the keyspaces", async || ctl.ok(top).contains(" other │").then_some(()));
    let inside = shop.ok(top);
    assert!(inside.contains(" shop │") && !inside.contains("other"), "{inside}");
    for line in ["put a 1", top] {
        ctl.with("--keyspace none").fails(line, "keyspace not found");
    }
    ctl.fails("--keyspace= put a 1", "the name is empty");
    shop.fails("shadow --listen 127.0.0.1:0 --primary a --secondary b", "does not support");
}

#[test]
fn a_snapshot_of_etcd_is_restored() {
    let Some(etcd) = go_program("etcd") else { return };
    let (sources, members) = ([setup(&etcd).start()], [setup(metastore()).start()]);
    let etcd = Ctl::new(&sources);
    etcd.fails("--keyspace shop put a 1", "does not support keyspaces");
    etcd.fails("keyspace list", "does not support keyspaces");
    assert_eq!(etcd.json("get a")["header"]["revision"], 1);
    let etcd = etcd.fill();
    etcd.ok("snapshot save etcd.db");

    let ctl = etcd.of(&members);
    ctl.prints("keyspace restore shop etcd.db", "restored at revision 8\nNote: `snapshot save`");
    let shop = ctl.with("--keyspace shop");
    shop.fails("get a", "user name is empty");
    assert_eq!(shop.with(ROOT).contents(), etcd.contents());
    shop.with(ROOT).fails("get a --rev 4", "compacted");
}

#[test]
fn a_restore_replaces_a_keyspace_and_bumps_its_revision() {
    let members = [setup(metastore()).start()];
    let ctl = Ctl::new(&members);
    ctl.ok("keyspace create shop --max-leases 5");
    // More entries than a part takes.
    let lines: String = (0..2500)
        .map(|number| format!("{{\"key\":\"many/{number}\",\"value\":\"1\"}}\n"))
        .collect();
    output(&mut ctl.command("--keyspace shop import"), &lines).expect("imported");
    let shop = ctl.with("--keyspace shop");
    let revision = |ctl: &Ctl| ctl.json("get a")["header"]["revision"].as_i64().expect("a number");
    shop.ok("snapshot save first.db");
    let (saved, hash) = (revision(&shop), shop.ok("endpoint hashkv"));
    let mut watch = shop.command(&format!("watch later --rev {saved}"));
    let mut watch = Running::start(&mut watch, Follow::Stdout).expect("it starts");
    shop.ok("put later 1");
    watch.wait_for_line("later");

    ctl.ok("keyspace restore shop first.db --max-watches 7 --bump-revision 0");
    assert!(watch.wait().is_some_and(|status| !status.success()), "{}", watch.log());
    // The same for a watcher that was not connected.
    shop.fails(&format!("watch later --rev {}", saved + 2), "compacted");
    assert_eq!(shop.ok("endpoint hashkv"), hash);
    ctl.prints("keyspace get shop", "Max watches: 7\nMax leases: 5\n");
    ctl.ok("keyspace restore shop first.db --bump-revision 1000");
    assert_eq!(revision(&shop), saved + 1000);
    shop.fails(&format!("get a --rev {}", saved + 999), "compacted");

    // The file has a marker now.
    shop.ok("put later 2");
    shop.ok("snapshot save second.db");
    ctl.ok("keyspace restore copy second.db");
    assert_eq!(ctl.ok("--keyspace copy endpoint hashkv"), shop.ok("endpoint hashkv"));
    ctl.ok("keyspace restore copy second.db --bump-revision 10");
    assert_eq!(revision(&ctl.with("--keyspace copy")), saved + 1011);
    assert_eq!(ctl.json("keyspace get copy")["keys"], 2501);

    // By default, each replacement passes all revisions that clients have seen.
    for _ in 0..2 {
        let seen = revision(&shop);
        ctl.prints("keyspace restore shop first.db", &format!("snapshot has revision {saved}."));

        assert_eq!(revision(&shop), seen + 1_000_000_000);
        shop.fails(&format!("watch later --rev {}", seen + 1), "compacted");
    }
}

#[test]
fn a_failed_restore_changes_nothing() {
    let members = [setup(metastore()).start()];
    let ctl = Ctl::new(&members);
    output(&mut ctl.command("put large"), &"x".repeat(100_000)).expect("written");
    ctl.ok("snapshot save good.db");
    ctl.ok("keyspace create shop");
    ctl.ok("--keyspace shop put kept 1");
    ctl.ok("snapshot save cluster.db");
    let good = std::fs::read(ctl.path("good.db")).expect("it was saved");
    let position = |part: &[u8]| good.windows(part.len()).position(|found| found == part);
    let mut damaged = good.clone();
    // The length of the key in the message of the put.
    damaged[position(b"large").expect("the key") - 1] = 0xff;
    for (name, content) in [
        ("empty.db", &[][..]),
        ("garbage.db", &[7; 10_272]),
        ("half.db", &good[..good.len() / 2]),
        ("bare.db", &good[..good.len() - 32]),
        ("damaged.db", &damaged),
    ] {
        std::fs::write(ctl.path(name), content).expect("written");
    }
    for (file, error) in [
        ("missing.db", "open missing.db"),
        (".", "is not a regular file"),
        ("empty.db", "is not a database of etcd"),
        ("garbage.db", "is not a database of etcd"),
        ("half.db", "is cut off"),
        ("half.db --skip-hash-check", "is cut off"),
        ("bare.db", "--skip-hash-check"),
        ("damaged.db", "SHA-256 does not match"),
        ("cluster.db", "metastore snapshot export"),
        // Only the member finds this, after the restore has begun.
        ("damaged.db --skip-hash-check", "Error: "),
    ] {
        ctl.fails(&format!("keyspace restore shop {file}"), error);
    }
    assert_eq!(ctl.names(), ["default", "shop"]);
    ctl.fails("keyspace delete shop --unfinished-restore", "not found");
    ctl.prints("--keyspace shop get kept", "1");
    ctl.ok("keyspace restore shop bare.db --skip-hash-check");
}

#[test]
fn a_running_etcd_moves_into_a_keyspace_and_back() {
    let Some(program) = go_program("etcd") else { return };
    let (sources, members) = ([setup(&program).start()], [setup(metastore()).start()]);
    let etcd = Ctl::new(&sources).fill();
    let ctl = etcd.of(&members);
    let admin = ctl.enable_auth("admin");
    etcd.fails(&etcd.migrate(&ctl, "--to-keyspace shop"), "--to-admin");
    etcd.fails(&etcd.migrate(&ctl, "--to-keyspace shop --to-admin root:pw"), "--to-admin");
    let flags = "--to-keyspace shop --to-admin root:admin";
    let dry_run = etcd.migrate(&ctl, &format!("{flags} --dry-run"));
    etcd.fails(&etcd.migrate(&ctl, flags), "the new cluster has no keyspace shop");
    admin.ok("keyspace create shop");
    etcd.prints(&dry_run, "would fill the keyspace shop from a snapshot at revision 8");

    let following = Running::start(&mut etcd.command(&etcd.migrate(&ctl, flags)), Follow::Stdout);
    let following = following.expect("it starts");
    following.wait_for_line("filled the keyspace shop");
    etcd.ok("user add bob:secret");
    following.wait_for_line("copied the changes of users");
    drop(following);
    let shop = ctl.with("--keyspace shop").with(ROOT);
    shop.fails("put early 1", "follows another one");
    etcd.prints(&dry_run, "would follow from revision 8");
    // A keyspace that follows needs no login to `default`.
    etcd.cut_over(&shop, "--to-keyspace shop --keep-leases=false");

    shop.ok("snapshot save back.db");
    let mut restore = bare(&program.with_file_name("etcdutl"), etcd.directory.path());
    output(restore.args(["snapshot", "restore", "back.db", "--data-dir=back"]), "")
        .expect("restored");
    let back = [setup(&program).data_dir(etcd.path("back")).start()];
    let etcd = etcd.of(&back).with(ROOT);
    shop.cut_over(&etcd, "");
    // Its snapshots are no longer the tenant's.
    for line in ["put own 1", "snapshot save own.db", "del own", "restore own --from own.db"] {
        etcd.ok(line);
    }
    admin.ok("put unaffected 1");
}

#[test]
fn a_keyspace_moves_to_another_cluster() {
    let (sources, members) = ([setup(metastore()).start()], setup(metastore()).start_cluster(3));
    let old = Ctl::new(&sources);
    let new = old.of(&members);
    old.ok("keyspace create shop");
    new.ok("keyspace create store --max-leases 5");
    let shop = old.with("--keyspace shop").fill();
    shop.prints(
        &shop.migrate(&new, "--to-keyspace store --dry-run"),
        "would fill the keyspace store",
    );
    shop.cut_over(&new.with("--keyspace store").with(ROOT), "--to-keyspace store");
    new.prints("keyspace get store", "Max leases: 5");
    old.ok("put unaffected 1");

    let keep = shop.migrate(&new, "--to-keyspace store --keep-leases");
    let mut keeping = Running::start(&mut shop.command(&keep), Follow::Stdout).expect("it starts");
    keeping.wait_for_line("keeping 1 leases alive");
    old.ok("keyspace delete shop");
    assert!(keeping.wait().is_some_and(|status| status.success()), "{}", keeping.log());
}

#[test]
fn the_ports_of_keyspaces_need_no_flags_in_a_migration() {
    let [(sources, old_ports), (members, new_ports)] = [(); 2].map(|()| member_with_spare_port());
    let old = Ctl::new(&sources);
    old.ok("keyspace create shop --port-offset 2");
    let shop = old.at(old_ports.address(2).to_string());
    wait_for(&shop);
    let shop = shop.fill();
    shop.ok("snapshot save shop.db");
    old.of(&members).ok("keyspace restore shop shop.db --follow --port-offset 2");
    let copy = old.at(new_ports.address(2).to_string()).with(ROOT);
    wait_for(&copy);
    shop.cut_over(&copy, "");
}

#[test]
fn a_migration_that_would_harm_a_keyspace_changes_nothing() {
    let (sources, members) = ([setup(metastore()).start()], [setup(metastore()).start()]);
    let old = Ctl::new(&sources);
    let new = old.of(&members);
    old.fails(&old.migrate(&old, "--to-keyspace shop --cutover"), "would stop all its keyspaces");
    old.ok("keyspace create shop");
    for flags in ["--cutover", "--dry-run", "--keyspace default"] {
        old.fails(
            &old.migrate(&new, &format!("--to-keyspace shop {flags}")),
            "would stop them all",
        );
    }
    let shop = old.with("--keyspace shop");
    shop.fails(&shop.migrate(&old, "--to-keyspace shop"), "the same keyspace");
    assert_eq!(new.names(), ["default"]);

    new.ok("keyspace create shop");
    shop.fails(&shop.migrate(&new, "--cutover"), "Select another keyspace with --to-keyspace");
    new.ok("--keyspace shop put theirs 1");
    shop.ok("put ours 1");
    shop.fails(&shop.migrate(&new, "--to-keyspace shop --cutover"), "different data");
    new.prints("--keyspace shop get theirs", "1");
    shop.ok("put ours 2");
}
