//! Backups that show green restore. Each row is a way in which a store, its settings or its objects
//! can be wrong, and has one of three outcomes.

mod scene;

use testkit::ports::free_ports;
use testkit::programs::{bare, metastore};
use testkit::{Setup, http1, metrics};

use super::member::await_ready;
use super::s3::{Fault, S3};
use scene::{STORE, Scene, TENANT};

/// A full backup is due, and a failed one is repeated, while a test waits.
const OFTEN: &[&str] = &["--backup-interval=2s"];

enum Outcome {
    /// A first start and `config check` fail, and name this setting.
    Refused {
        store: &'static str,
        variable: Option<(&'static str, &'static str)>,
        named: &'static str,
    },
    /// `explain` and an alert complain about what the function sets up.
    Complains(fn() -> Scene),
    /// A restore has the last write of each keyspace, and `explain` is quiet.
    Restores(fn() -> Scene),
}

macro_rules! rows {
    ($($name:ident: $outcome:expr;)*) => {
        $(#[test] fn $name() { judge($outcome) })*
    };
}

use Outcome::{Complains, Refused, Restores};

rows! {
    an_unknown_scheme: Refused { store: "gs://bucket/path", variable: None, named: "backup-store" };
    a_home_directory: Refused { store: "~/backups", variable: None, named: "backup-store" };
    an_endpoint_without_a_scheme: Refused {
        store: STORE,
        variable: Some(("AWS_ENDPOINT", "127.0.0.1:1")),
        named: "AWS_ENDPOINT",
    };
    a_key_of_two_lines: Refused {
        store: STORE,
        variable: Some(("AWS_ACCESS_KEY_ID", "tes\nter")),
        named: "AWS_ACCESS_KEY_ID",
    };

    an_unknown_scheme_for_a_member_with_data:
        Complains(|| Scene::saved(&[]).restarted(&["--backup-store=gs://bucket/path"]));
    a_leader_without_a_store: Complains(|| Scene::led_by_member_with("--backup-store="));
    a_leader_with_another_store:
        Complains(|| Scene::led_by_member_with("--backup-store=s3://bucket/other"));
    a_store_that_is_not_shared: Complains(with_unshared_store);
    expired_credentials: Complains(|| Scene::saved(OFTEN).with(Fault::ExpiredToken));
    a_read_only_bucket: Complains(|| Scene::saved(OFTEN).with(Fault::Full));
    a_missing_bucket: Complains(|| Scene::saved(OFTEN).with(Fault::NoBucket));
    lists_without_pages: Complains(|| Scene::saved(&[]).with(Fault::NoPages).restarted(&[]));

    lists_without_tokens: Restores(|| Scene::saved(&[]).with(Fault::NoTokens).restarted(&[]).written());
    lists_with_one_cursor: Restores(|| Scene::saved(&[]).with(Fault::OneCursor).restarted(&[]).written());
    a_key_that_ends_with_a_line_break:
        Restores(|| Scene::start(|setup| setup.envs([("AWS_ACCESS_KEY_ID", "tester\n")])).written());
    foreign_objects: Restores(with_foreign_objects);
    a_slow_uplink: Restores(with_slow_uplink);
    a_deleted_increment: Restores(|| with_bad_increment(|s3, key| s3.set_object(key, None)));
    an_emptied_increment: Restores(|| with_bad_increment(|s3, key| s3.set_object(key, Some(""))));
    an_archived_increment: Restores(|| with_bad_increment(S3::archive));
    a_locked_bucket: Restores(with_locked_bucket);
    a_damaged_last_increment_in_a_locked_bucket: Restores(with_locked_damage);
    a_different_key: Restores(with_different_key);
    an_archived_backup_of_an_idle_tenant: Restores(|| with_idle_tenant(S3::archive));
    a_deleted_backup_of_an_idle_tenant: Restores(|| with_idle_tenant(|s3, key| s3.set_object(key, None)));
    a_cut_backup_of_an_idle_tenant: Restores(|| with_idle_tenant(S3::cut));
    a_cut_increment_of_an_idle_tenant: Restores(|| with_idle_tenant(cut_if_increment));
    a_deleted_label_of_a_tenant: Restores(without_label);
    a_new_tenant_without_increments: Restores(with_new_tenant);
    a_damaged_backup_of_an_idle_tenant:
        Restores(|| with_idle_tenant(|s3, key| s3.set_object(key, Some("damaged"))));
}

fn judge(outcome: Outcome) {
    match outcome {
        Refused { store, variable, named } => {
            let setup = Setup::new().envs(S3::start().variables()).envs(variable);
            let mut member = setup.flags([format!("--backup-store={store}")]).build();
            scene::assert_rejected(&mut member, named);
        }
        Complains(prepare) => prepare().await_complaints(),
        Restores(prepare) => prepare().await_whole_restore(),
    }
}

fn with_foreign_objects() -> Scene {
    let scene = Scene::saved(&[]);
    let backup = scene.backups_of_default().remove(0);
    let (folder, name) = backup.rsplit_once('/').expect("it is in a folder");

    let keys = [
        "backups//manual.db".to_owned(),
        "backups/../x".to_owned(),
        format!("{folder}//manual.db"),
        format!("{folder}/copy/9{}", &name[1..]),
    ];
    keys.iter().for_each(|key| scene.s3.set_object(key, Some("foreign")));
    scene.written()
}

/// The backup takes longer than the timeout.
fn with_slow_uplink() -> Scene {
    let scene = Scene::start(|setup| setup.flags(["--backup-store="]));
    for key in 0..5 {
        scene.ctl(&format!("put large/{key}"), &vec![b'x'; 1_000_000]);
    }

    let flags = [&format!("--backup-store={STORE}"), "--backup-request-timeout=3s"];
    scene.with(Fault::SlowUplink).restarted(&flags)
}

/// Both members have the same address, which leads the leader to another store.
fn with_unshared_store() -> Scene {
    let scene = Scene::led_by(|setup| setup.envs(S3::start().variables()));

    scene.await_finding("finds another store at that address");
    scene
}

/// Only full backups are written, and each of them lets the one before expire.
fn with_locked_bucket() -> Scene {
    let flags = ["--backup-interval=1s", "--backup-increment-interval=0s", "--backup-keep=1"];
    let scene = Scene::start(|setup| setup.flags(flags)).with(Fault::Retention);
    scene.ctl(&format!("keyspace create {TENANT}"), b"");
    scene.await_whole_restore();

    scene.ctl(&format!("--keyspace {TENANT} put key value"), b"");
    scene.await_whole_restore();

    e2e::until("a deletion", async || scene.log().contains("failed to delete old").then_some(()));
    assert!(!scene.log().contains("failed to write"), "{}", scene.log());
    scene
}

fn with_locked_damage() -> Scene {
    let mut scene = Scene::saved(&[]).with(Fault::Retention);
    scene.stop();

    scene.s3.cut(&scene.backups_of_default().pop().expect("the last increment"));
    scene.served().written()
}

fn with_bad_increment(strike: fn(&S3, &str)) -> Scene {
    let scene = Scene::saved(&[]);
    let backups = scene.backups_of_default();

    strike(&scene.s3, &backups[backups.len() - 2]);
    scene.restarted(&[])
}

fn without_label() -> Scene {
    let scene = Scene::saved(OFTEN);
    let label = scene.objects_of_tenant().pop().expect("its name follows the numbers");

    scene.s3.set_object(&label, None);
    scene
}

fn with_new_tenant() -> Scene {
    let scene = Scene::start(|setup| setup.flags(OFTEN).flags(["--backup-increment-interval=0s"]));
    scene.await_whole_restore();

    scene.ctl(&format!("keyspace create {TENANT}"), b"");
    scene
}

/// The restore has only the new key.
fn with_different_key() -> Scene {
    let folder = tempfile::tempdir().expect("make a folder");
    let file = folder.path().join("key");
    let write = |text: String| std::fs::write(&file, text).expect("write the key");
    let (old, new) = ("5a".repeat(32), "6b".repeat(32));
    let flag = format!("--encryption-key-file={}", file.display());

    write(old.clone());
    let scene = Scene::start(|setup| setup.flags([&flag])).restoring_with(flag, folder).written();

    write(format!("{new}\n{old}"));
    let scene = scene.restarted(&[]);

    write(new);
    scene
}

fn cut_if_increment(s3: &S3, key: &str) {
    if key.ends_with(".increment") {
        s3.cut(key);
    }
}

/// Strikes all backups of a tenant whose last full backup has all of its data.
fn with_idle_tenant(strike: fn(&S3, &str)) -> Scene {
    let scene = Scene::saved(OFTEN);
    let is_current = |line: &str| {
        ["wrote a full backup", TENANT, "revision=2"].iter().all(|part| line.contains(part))
    };
    e2e::until("its full backup", async || scene.log().lines().any(is_current).then_some(()));

    scene.backups_of_tenant().iter().for_each(|key| strike(&scene.s3, key));
    scene
}

#[test]
fn the_increments_of_tenants_are_written_side_by_side() {
    let scene = Scene::start(|setup| setup.flags(["--backup-increment-interval=3s"]));
    let names: Vec<_> = (0..12).map(|number| format!("t{number}")).collect();
    for name in &names {
        scene.ctl(&format!("keyspace create {name}"), b"");
    }
    scene.await_whole_restore();

    let scene = scene.with(Fault::Far);
    e2e::until("requests of many tenants wait together", async || {
        for name in &names {
            scene.ctl(&format!("--keyspace {name} put key value"), b"");
        }
        (scene.s3.waiting_requests_max() > 4).then_some(())
    });
    scene.await_whole_restore();
}

#[test]
fn a_member_that_misspells_its_store_reports_that_it_writes_nothing() {
    let folder = tempfile::tempdir().expect("make a folder");
    let [client, peer] = free_ports();
    let file = format!(
        "listen-client-urls: http://127.0.0.1:{client}\n\
         advertise-client-urls: http://127.0.0.1:{client}\n\
         listen-peer-urls: http://127.0.0.1:{peer}\n\
         backup_store: backups\n"
    );
    std::fs::write(folder.path().join("config.yaml"), file).expect("write the file");

    let mut command = bare(metastore(), folder.path());
    let _running = await_ready(command.arg("--config-file=config.yaml")).expect("it starts");

    let series = r#"metastore_backup_writer{store="",store_id=""}"#;
    assert_eq!(metrics::value(&http1::get(client, "/metrics").1, series), Some(0.0));
}

#[test]
fn a_drill_names_each_keyspace_and_fails_if_one_is_missing() {
    let mut scene = Scene::saved(&[]);
    scene.stop();

    let (code, text) = scene.drill(&[]);
    assert!(code == Some(0) && text.contains("keyspace shop: revision 2, as of 20"), "{text}");

    for key in scene.objects_of_tenant() {
        scene.s3.set_object(&key, None);
    }
    let (code, text) = scene.drill(&[]);
    assert!(code != Some(0) && text.contains("lack the data of these keyspaces: shop"), "{text}");
}
