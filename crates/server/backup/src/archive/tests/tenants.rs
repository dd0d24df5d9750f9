//! Backups of a member with tenants, and the commands that read them.

use std::ffi::OsString;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use state::KeyspaceId;
use state::command::keyspace::{Configure, DeleteInSteps, KeyspaceOperation};
use state::command::{DeleteRange, LeaseGrant};
use storage::restore::{Backup, Digest};

use super::super::archivers::Archivers;
use super::super::now_ms;
use super::*;
use crate::arguments::Arguments;
use crate::snapshot::keys::Keys;

/// A member that writes its backups when the test says so.
struct Cluster {
    archived: Archived,
    archivers: Archivers,
    store: BackupStore,
    output: tempfile::TempDir,
}

impl Cluster {
    async fn start(interval: Duration) -> Cluster {
        Cluster::with(|_| {}, |settings| settings.interval = interval).await
    }

    async fn with(
        configure: impl FnOnce(&mut Config),
        change: impl FnOnce(&mut BackupSettings),
    ) -> Cluster {
        let archived = Archived::with_member(configure, |settings| {
            settings.increment_interval = Some(Duration::ZERO);
            change(settings);
        })
        .await;
        let store = BackupStore::open(&archived.settings.store, archived.settings.timeouts);
        let store = store.expect("it exists");
        let archivers = Archivers::new(archived.archiver(), store.clone());
        Cluster { archived, archivers, store, output: tempfile::tempdir().expect("a directory") }
    }

    /// Forgets what was written, as a restart or a new leader does.
    fn restart(&mut self) {
        self.archivers = Archivers::new(self.archived.archiver(), self.store.clone());
    }

    async fn create(&self, name: &str) -> KeyspaceId {
        let configure = Configure { name: name.to_owned(), ..Configure::default() };
        self.archived.member.propose(KeyspaceOperation::Create(configure).into()).await;
        self.archived.member.handle.catalog().id_of(name).expect("created")
    }

    async fn propose(&self, id: KeyspaceId, operation: Operation) {
        self.archived.member.propose(operation.in_keyspace(id)).await;
    }

    async fn put(&self, id: KeyspaceId, value: &'static str) {
        let put = Put { key: "key".into(), value: value.into(), ..Put::default() };
        self.propose(id, Operation::Put(put)).await;
    }

    /// Returns a time after these backups and before all later ones.
    async fn back_up(&self) -> String {
        self.archivers.poll_fulls().await;
        self.archivers.poll_increments().await;
        passed_time().await
    }

    fn folder(&self, id: KeyspaceId) -> BackupFolder {
        let tenant = self.archived.member.handle.catalog().get(id).expect("it exists");
        self.store.folder(tenant.cluster_id(self.archived.folder.cluster()))
    }

    fn words(&self, line: &str) -> Vec<OsString> {
        let line = line.replace("STORE", &self.archived.settings.store);
        let line = line.replace("OUT", self.output.path().join("out").to_str().expect("a text"));
        line.split(' ').map(OsString::from).collect()
    }

    /// The output of a command, or its error.
    fn run(&self, line: &str) -> String {
        let words = self.words(line);
        output(move || crate::run_command(&words))
    }

    /// The same for `snapshot keys`, which prints by itself.
    fn keys(&self, line: &str) -> String {
        let words = self.words(&format!("snapshot keys {line}"));
        output(move || {
            let mut printed = Vec::new();
            Keys::read(&Arguments::parse(&words)?)?.print(&mut printed)?;
            Ok(String::from_utf8(printed)?)
        })
    }

    #[track_caller]
    fn prints(&self, line: &str, part: &str) {
        let output = self.run(line);
        assert!(output.contains(part), "{line}: {output}");
    }

    /// The value of the key in an export of `shop`.
    fn exported(&self, flags: &str) -> Option<Bytes> {
        self.prints(format!("snapshot export STORE OUT --keyspace shop {flags}").trim(), "saved");
        let file = self.output.path().join("out");
        let backup = Backup::open(&file, Digest::Required).expect("sound");
        assert!(backup.etcd.is_some());
        std::fs::remove_file(file).expect("it exists");
        values(&*backup.view, Revision(1000)).remove(&b"key"[..])
    }
}

/// A command has a runtime of its own.
fn output(command: impl FnOnce() -> anyhow::Result<String> + Send + 'static) -> String {
    let result = std::thread::spawn(command).join();
    result.expect("no panic").unwrap_or_else(|error| format!("Error: {error:#}"))
}

/// Returns the present time, once it has passed.
async fn passed_time() -> String {
    let time_ms = now_ms();
    while now_ms() <= time_ms {
        tokio::task::yield_now().await;
    }
    let time = std::time::UNIX_EPOCH + Duration::from_millis(time_ms);
    humantime::format_rfc3339_millis(time).to_string()
}

const NEVER: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn a_tenant_is_exported_after_it_was_deleted_and_its_name_was_reused() {
    let cluster = Cluster::start(NEVER).await;
    let first = cluster.create("shop").await;
    cluster.put(first, "1").await;
    let early = cluster.back_up().await;
    cluster.put(first, "2").await;
    cluster.put(first, "3").await;
    cluster.archived.member.propose(KeyspaceOperation::Delete("shop".to_owned()).into()).await;
    let deleted = cluster.back_up().await;
    assert_eq!(cluster.archivers.tenant_ids(), []);
    assert_eq!(cluster.exported(""), Some("3".into()), "its last state was saved");
    assert_eq!(cluster.exported("--revision 3"), Some("2".into()));

    cluster.put(cluster.create("shop").await, "new").await;
    cluster.back_up().await;
    assert_eq!(cluster.exported(""), Some("new".into()));
    assert_eq!(cluster.exported("--revision 3"), Some("2".into()));
    assert_eq!(cluster.exported(&format!("--time {early}")), Some("1".into()));
    assert_eq!(cluster.exported(&format!("--time {deleted}")), Some("3".into()));
    assert_eq!(cluster.run("snapshot list STORE").matches("keyspace shop (").count(), 2);
    cluster.prints("snapshot export STORE OUT --keyspace shoe", "but of: default, shop");
    cluster.prints("snapshot restore STORE --data-dir OUT --dry-run", "besides default: 1\n");
}

#[tokio::test]
async fn a_cluster_that_has_lost_its_volumes_neither_hides_nor_expires_the_old_backups() {
    for name in ["default", "shop"] {
        let keep_one = |settings: &mut BackupSettings| {
            settings.interval = Duration::ZERO;
            settings.fulls_max = Some(1);
        };
        let mut cluster = Cluster::with(|_| {}, keep_one).await;
        let id = if name == "shop" { cluster.create(name).await } else { KeyspaceId::DEFAULT };
        for _ in 0..5 {
            cluster.put(id, "old").await;
        }
        let before = cluster.back_up().await;
        cluster.archived.member = TestMember::start().await;
        cluster.restart();
        for _ in 0..2 {
            cluster.put(KeyspaceId::DEFAULT, "new").await;
            cluster.back_up().await;
        }
        let restore = "snapshot restore STORE --data-dir OUT --dry-run";
        let old = if name == "shop" { "besides default: 1\n" } else { "revision 6, as of" };
        cluster.prints(restore, &format!("Error: an older branch of keyspace {name} "));
        cluster.prints(restore, &format!("branch 0 of {name}: up to revision 6, from 2"));
        cluster.prints(&format!("{restore} --branch=0"), old);
        cluster.prints(&format!("{restore} --time {before}"), old);
        cluster.prints(&format!("{restore} --branch=1"), "this is branch 1");
        cluster.prints(&format!("{restore} --branch=2"), "has no backups in the branch");
        let keys = cluster.keys(&format!("STORE --keyspace {name} --branch 0"));
        assert!(keys.contains(r#""value":"old""#), "{keys}");
    }
}

#[tokio::test]
async fn a_tenant_of_another_history_is_not_reported_as_left_out() {
    let mut cluster = Cluster::start(Duration::ZERO).await;
    for value in ["old", "new"] {
        let shop = cluster.create("shop").await;
        cluster.put(shop, value).await;
        cluster.put(KeyspaceId::DEFAULT, value).await;
        cluster.back_up().await;
        cluster.archived.member = TestMember::start().await;
        cluster.restart();
    }
    let output = cluster.run("snapshot restore STORE --data-dir OUT --dry-run --branch=0");
    assert!(output.contains("besides default: 1\n") && !output.contains("left out"), "{output}");
}

#[tokio::test]
async fn an_idle_tenant_gets_a_new_backup_only_if_its_last_one_is_gone() {
    let cluster = Cluster::start(Duration::ZERO).await;
    let id = cluster.create("shop").await;
    cluster.put(id, "1").await;
    cluster.back_up().await;
    let folder = cluster.folder(id);
    let written = folder.list().await.expect("a list");

    for _ in 0..3 {
        cluster.put(KeyspaceId::DEFAULT, "busy").await;
        cluster.back_up().await;
    }
    assert_eq!(folder.list().await.expect("a list"), written);

    for name in &written {
        folder.delete(name).await.expect("deleted");
    }
    cluster.back_up().await;
    assert_eq!(cluster.exported(""), Some("1".into()));

    // The revision stays the same.
    cluster
        .propose(id, Operation::LeaseGrant(LeaseGrant { id: 7, ttl_s: 600, ttl_min_s: 0 }))
        .await;
    cluster.back_up().await;
    assert_eq!(cluster.exported(""), Some("1".into()));
}

#[tokio::test]
async fn a_deletion_in_steps_is_saved_as_one_revision() {
    let cluster = Cluster::start(NEVER).await;
    let id = cluster.create("shop").await;
    cluster.put(id, "1").await;
    cluster.back_up().await;
    let delete =
        DeleteInSteps { key: "a".into(), range_end: "z".into(), keys_per_step: 1, prev_kv: false };
    cluster.propose(id, Operation::DeleteInSteps(delete)).await;
    cluster.back_up().await;
    assert_eq!((cluster.exported("--revision 2"), cluster.exported("")), (Some("1".into()), None));
}

#[tokio::test]
async fn no_restore_empties_a_tenant_that_has_other_backups() {
    let cluster = Cluster::start(NEVER).await;
    let restore = "snapshot restore STORE --data-dir OUT --dry-run";
    cluster.put(cluster.create("shop").await, "1").await;
    let before = cluster.back_up().await;
    cluster.archived.member.propose(KeyspaceOperation::Delete("shop".to_owned()).into()).await;
    cluster.create("shop").await;
    cluster.archived.archiver().write_increment(&mut None).await.expect("written");
    let between = passed_time().await;
    cluster.prints(restore, "Error: keyspace shop was replaced");
    cluster.prints(&format!("{restore} --time {before}"), "besides default: 1\n");
    cluster.back_up().await;
    cluster.prints(&format!("{restore} --time {between}"), "Error: keyspace shop has only later");
    cluster.prints(restore, "besides default: 1\n");
}

#[tokio::test]
async fn no_restore_lacks_a_tenant_silently() {
    let cluster = Cluster::start(NEVER).await;
    let restore = "snapshot restore STORE --data-dir OUT --dry-run";
    cluster.back_up().await;
    let id = cluster.create("shop").await;
    for _ in 0..5 {
        cluster.put(id, "1").await;
    }
    cluster.archivers.poll_fulls().await;
    cluster.prints(restore, "warning: keyspace shop is newer than the backup of the catalog");
    cluster.create("late").await;
    cluster.archived.archiver().write_increment(&mut None).await.expect("written");
    cluster.prints(restore, "warning: keyspace late has no backup");
    let early = cluster.back_up().await;
    assert!(!cluster.run(restore).contains("warning"));
    cluster.prints(&format!("{restore} --follow"), "Error: --follow follows one keyspace");

    cluster.put(id, "2").await;
    cluster.put(id, "3").await;
    let before = cluster.run(restore);
    cluster.back_up().await;
    let cluster_id = |output: String| output.split(',').next().map(str::to_owned);
    assert_ne!(cluster_id(cluster.run(restore)), cluster_id(before));
    let bump = format!("{restore} --time {early} --mark-compacted --bump-revision 1");
    cluster.prints(&bump, "in keyspace shop, but clients have seen revision 8");

    let default = cluster.archived.archiver();
    default.history.borrow_mut().require_full_backup();
    default.write_full_if_due().await.expect("written");
    let full = default.written_full.get().and_then(|name| default.folder.file(&name));
    let full = full.expect("written").display().to_string();
    let rejected = "has only the data of the keyspace default";
    cluster.prints(&restore.replace("STORE", &full), rejected);
    cluster.prints(&format!("snapshot export {full} OUT --keyspace shop"), rejected);
}

#[tokio::test]
async fn a_restore_skips_the_revisions_of_every_cluster_and_tenant_in_the_store() {
    let cluster = Cluster::start(NEVER).await;
    let shop = cluster.create("shop").await;
    cluster.put(shop, "1").await;
    cluster.back_up().await;

    let own = cluster.archived.folder.cluster();
    let restore =
        format!("snapshot restore STORE --data-dir OUT --dry-run --from-cluster {:x}", own.0);
    let report = |flags: &str| -> serde_json::Value {
        let output = cluster.run(&format!("{restore} -w json{flags}"));
        serde_json::from_str(&output).expect(&output)
    };
    let bump = |flags: &str| report(flags)["bump_revision"].as_u64().expect("a number");

    cluster.prints(&restore, "revisions jump by 1000000000");
    cluster.prints(&restore, "keyspace shop: revision 2,");
    cluster.prints(&format!("{restore} --mark-compacted=false"), "--mark-compacted required");
    assert_eq!(bump(" --bump-revision 0"), 0);
    assert_eq!(bump(" --bump-revision 0 --mark-compacted"), 0);
    assert_eq!(bump(" --bump-revision 5"), 5);
    assert_eq!(bump(" --follow --skip-keyspace shop"), 0);

    let plant = |directory: &str, name: &str| {
        let directory =
            Path::new(&cluster.archived.settings.store).join(format!("{directory:0>16}"));
        std::fs::create_dir_all(&directory).expect("created");
        std::fs::write(directory.join(name), "").expect("written");
    };
    let full = |revision: u64| format!("{revision:020}-{:020}-{:013}.full", 0, 1);

    // The first member of a restored pair serves already, and has written a backup.
    let pair = " --name a --initial-cluster a=http://localhost:2380,b=http://localhost:2381";
    let first = report(pair);
    plant(first["cluster_id"].as_str().expect("an id"), &full(1_000_000_007));
    assert_eq!(report(pair), first);
    assert_eq!(bump(&format!("{pair} --initial-cluster-token another")), 2_000_000_000);
    assert_eq!(bump(" --bump-revision 1000000000 --mark-compacted"), 2_000_000_000);

    // The tenant was replaced three times after the backup of the catalog.
    let successor = format!("{:x}", own.of_keyspace(KeyspaceId(9), 0).0);
    plant(&successor, &format!("keyspace-{:016x}-9-shop", own.0));
    plant(&successor, &full(3_000_000_002));
    assert_eq!(bump(""), 4_000_000_000);
}

#[tokio::test]
async fn keys_are_printed_as_they_were_at_a_revision() {
    let cluster = Cluster::start(NEVER).await;
    let id = cluster.create("shop").await;
    let grant = LeaseGrant { id: -2, ttl_s: 600, ttl_min_s: 0 };
    cluster.propose(id, Operation::LeaseGrant(grant)).await;
    let puts: [(&[u8], &[u8], i64); 4] =
        [(b"a\xff", b"\xfe", -2), (b"a", b"old", 0), (b"b", b"\"", 0), (b"a", b"new", 0)];
    for (key, value, lease) in puts {
        let put = Put { key: key.into(), value: value.into(), lease, ..Put::default() };
        cluster.propose(id, Operation::Put(put)).await;
    }
    let early = cluster.back_up().await;
    let delete = DeleteRange { key: "a".into(), range_end: "b".into(), ..DeleteRange::default() };
    cluster.propose(id, Operation::DeleteRange(delete)).await;
    cluster.propose(id, Operation::Compact(Compact { revision: 3 })).await;
    cluster.back_up().await;
    cluster.prints("snapshot export STORE OUT --keyspace shop", "saved");

    let seen = cluster.folder(id).cluster().0;
    let head = |revision| format!(r#"{{"revision":{revision},"cluster_id":"{seen:x}"}}"#);
    let [old, new, leased, other] = [
        r#"{"key":"a","value":"old"}"#,
        r#"{"key":"a","value":"new"}"#,
        r#"{"key_base64":"Yf8=","value_base64":"/g==","lease":"fffffffffffffffe"}"#,
        r#"{"key":"b","value":"\""}"#,
    ];
    for (line, first, keys) in [
        ("STORE", head(6), &[other][..]),
        ("STORE --revision 2", head(2), &[leased]),
        (&format!("STORE --time {early} --prefix="), head(5), &[new, leased, other]),
        (&format!("STORE --from-cluster {seen:x} --key a"), head(6), &[]),
        ("OUT --revision 4 --prefix a", head(4), &[old, leased]),
        ("OUT --revision 3 --key a", head(3), &[old]),
    ] {
        let printed = cluster.keys(&format!("{line} --keyspace shop"));
        assert_eq!(printed.lines().collect::<Vec<_>>(), [&[&first[..]], keys].concat(), "{line}");
    }
    for (line, part) in [
        ("OUT --revision 2", "does not have revision 2, but 3 to 6"),
        ("OUT --revision 7", "does not have revision 7, but 3 to 6"),
        (&format!("OUT --time {early}"), "--time needs a store"),
        ("OUT --key a --prefix a", "are both set"),
        ("OUT --key=", "--key is empty"),
        ("STORE --keyspace shoe", "but of: default, shop"),
        (&format!("STORE --from-cluster {seen:x}"), "add --keyspace shop"),
    ] {
        let printed = cluster.keys(line);
        assert!(printed.starts_with("Error: ") && printed.contains(part), "{line}: {printed}");
    }
}

#[tokio::test]
async fn a_restore_leaves_out_damaged_tenants_only_on_request() {
    let cluster = Cluster::start(NEVER).await;
    let restore = "snapshot restore STORE --data-dir OUT --dry-run";
    let mut fulls = Vec::new();
    for name in ["cut", "lost", "sound"] {
        let id = cluster.create(name).await;
        cluster.back_up().await;
        cluster.put(id, "1").await;
        cluster.back_up().await;
        let names = cluster.folder(id).list().await.expect("a list");
        let full = names.iter().find(|name| name.is_full()).expect("written");
        fulls.push(cluster.folder(id).file(full).expect("a directory"));
    }
    let whole = cluster.run(restore);
    std::fs::write(&fulls[0], "").expect("written");
    std::fs::remove_file(&fulls[1]).expect("it exists");
    for (flags, part) in [
        ("", "Error: keyspace cut: "),
        ("", "\nkeyspace lost: the store has no full backup\n"),
        ("", "use --skip-keyspace cut,lost"),
        (" --skip-keyspace lost", "use --skip-keyspace lost,cut"),
        (" --skip-keyspace cut,lost", "besides default: 1\nwarning: keyspace cut is left out"),
        (" --skip-keyspace cut --skip-keyspace lost", "besides default: 1\n"),
        (" --skip-keyspace cat", "\"cat\", but of: default, cut, lost, sound"),
        (" --skip-keyspace default", "cannot leave out default"),
    ] {
        cluster.prints(&format!("{restore}{flags}"), part);
    }
    let partial = cluster.run(&format!("{restore} --skip-keyspace cut,lost"));
    assert_ne!(partial.split(',').next(), whole.split(',').next(), "it is another cluster");

    let id = cluster.create("emptied").await;
    cluster.back_up().await;
    for name in cluster.folder(id).list().await.expect("a list") {
        std::fs::remove_file(cluster.folder(id).file(&name).expect("a directory")).expect("a file");
    }
    cluster.prints(restore, "keyspace emptied has a directory in the store, but no backup in it");
}

#[tokio::test]
async fn a_new_key_alone_restores_all_keyspaces() {
    let mut cluster = Cluster::with(encrypt, |settings| settings.interval = NEVER).await;
    let (idle, busy) = (cluster.create("idle").await, cluster.create("busy").await);
    cluster.put(idle, "1").await;
    cluster.back_up().await;
    // With and without the old key, in a running member and across a restart.
    for (numbers, restarts) in [(&[2, 1][..], false), (&[3], false), (&[4, 3], true), (&[5], true)]
    {
        let key_file = cluster.output.path().join("key");
        std::fs::write(&key_file, format!("{:064}", numbers[0])).expect("written");
        let flags = format!("--dry-run --encryption-key-file {}", key_file.display());
        let restore = format!("snapshot restore STORE --data-dir OUT {flags}");
        assert!(cluster.archived.member.data_dir().rotate(&keys(numbers)).expect("written"));
        cluster.put(busy, "2").await;
        if restarts {
            cluster.restart();
        }
        cluster.archivers.poll_increments().await;
        cluster.prints(&restore, "is encrypted with another key");
        passed_time().await;
        cluster.back_up().await;
        cluster.prints(&restore, "besides default: 2\n");
    }
    cluster.restart();
    cluster.back_up().await;
    let names = cluster.folder(idle).list().await.expect("a list");
    assert_eq!(names.iter().filter(|name| name.is_full()).count(), 5, "one for each key");
}

#[tokio::test]
async fn only_their_owner_can_read_backups() {
    let cluster = Cluster::start(NEVER).await;
    let id = cluster.create("shop").await;
    cluster.back_up().await;
    let store = Path::new(&cluster.archived.settings.store);
    let entries = |path: &Path| path.read_dir().expect("it exists").map(|it| it.expect("listed"));
    // As an earlier release has created it.
    let of_shop = store.join(format!("{:016x}", cluster.folder(id).cluster().0));
    std::fs::set_permissions(of_shop, Permissions::from_mode(0o755)).expect("changed");
    cluster.put(id, "1").await;
    cluster.back_up().await;
    let mode =
        |entry: &std::fs::DirEntry| entry.metadata().expect("it exists").permissions().mode();
    assert_eq!(entries(store).map(|entry| mode(&entry) & 0o777).collect::<Vec<_>>(), [0o700; 2]);
    for file in entries(store).flat_map(|directory| entries(&directory.path())) {
        assert_eq!(mode(&file) & 0o777, 0o600, "{file:?}");
    }
}

#[tokio::test]
async fn only_a_keyspace_with_unsaved_changes_gets_old() {
    const HOUR_MS: u64 = 3_600_000;
    for increment_interval in [Some(Duration::ZERO), None] {
        let cluster = Cluster::with(
            |_| {},
            |settings| {
                settings.interval = Duration::ZERO;
                settings.increment_interval = increment_interval;
            },
        )
        .await;
        cluster.create("idle").await;
        let busy = cluster.create("busy").await;
        cluster.back_up().await;
        cluster.put(busy, "1").await;
        let hours = |later_ms: u64| {
            let times = cluster.archivers.backup_times(later_ms).into_iter();
            let tenants = times.filter(|time| time.keyspace != "default");
            let hours = |seconds| (later_ms / 1000 - seconds) / 3600;
            tenants
                .map(|time| format!("{} {}", time.keyspace, hours(time.seconds)))
                .collect::<Vec<_>>()
        };
        assert_eq!(hours(now_ms() + HOUR_MS), ["busy 1", "idle 0"]);
        cluster.back_up().await;
        assert_eq!(hours(now_ms() + 2 * HOUR_MS), ["idle 0", "busy 0"]);
        cluster.archived.member.need_repair(state::repair::Cause::Outdated);
        assert!(hours(now_ms()).is_empty(), "it writes no backups");
    }
}

#[tokio::test]
async fn a_restart_does_not_hide_the_age_of_backups_that_fail() {
    let mut cluster = Cluster::start(NEVER).await;
    let id = cluster.create("shop").await;
    cluster.archivers.poll_fulls().await;
    let folder = cluster.folder(id);
    let [full] = folder.list().await.expect("a list")[..] else { panic!("one backup") };
    let file = |name| folder.file(name).expect("a directory");
    let old = BackupName { time_ms: 7000, ..full };
    std::fs::rename(file(&full), file(&old)).expect("renamed");
    let seconds = |cluster: &Cluster| {
        let mut times = cluster.archivers.backup_times(now_ms()).into_iter();
        times.find(|time| time.keyspace == "shop").expect("it is measured").seconds
    };
    cluster.restart();
    assert!(seconds(&cluster) >= full.time_ms / 1000, "an idle tenant may have an old backup");
    std::fs::write(file(&old), "damaged").expect("written");
    cluster.archivers.poll_increments().await;
    assert_eq!(seconds(&cluster), 7);
}
