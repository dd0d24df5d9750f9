//! `helm install` with a root password, and from a backup.

use std::panic::{AssertUnwindSafe, catch_unwind};

use rustix::process::Signal;

use super::client::{Client, WITH_PASSWORD, create_secrets, write_secret};
use super::release::Release;
use super::sandbox::in_sandbox;
use super::writer::Writer;

#[test]
fn the_root_password_comes_from_a_secret() {
    in_sandbox(|| {
        create_secrets();
        let mut release = Release::new(Client::Password);
        release.deploy(&format!("replicas=3,{WITH_PASSWORD}"));
        release.ctl(0, "put order 17");
        release.controller.until("a client without a login is rejected", |_| {
            let error = Client::Anonymous.ctl(0, "get order").expect_err("it has no login");
            error.contains("user name is empty")
        });

        write_secret("wrong", "password", b"another");
        let error =
            release.helm("replicas=1,auth.rootPassword.secret=wrong").expect_err("no login");
        assert!(error.contains("authentication failed"), "{error}");
        release.wait_for_cluster();
        release.assert_has(&["order"]);

        // No hook runs when the pods return without their volumes.
        release.controller.lose_volumes(&[0, 1, 2]);
        release.controller.pending.clear();
        release.controller.until("the empty cluster has authentication", |_| {
            let error = Client::Anonymous.ctl(0, "put planted 1").expect_err("it has no login");
            error.contains("user name is empty")
        });
        release.wait_for_cluster();
        release.ctl(0, "put order 18");
    });
}

#[test]
fn a_backup_is_restored_once_and_the_release_then_grows() {
    in_sandbox(|| {
        let mut lost = Release::new(Client::Anonymous);
        lost.deploy("replicas=1");
        lost.ctl(0, "put order 17");
        std::fs::create_dir("volumes/backups").expect("create a volume");
        lost.ctl(0, "snapshot save volumes/backups/shop.db");
        lost.controller.lose_volumes(&[0]);

        let mut release = Release::new(Client::Anonymous);
        release.deploy("replicas=1,restore.claim=backups,restore.from=/mnt/restore/shop.db");
        release.ctl(0, "put invoice 18");
        // The new pod runs the init container again.
        release.controller.evict(&[0], Signal::KILL);
        release.wait_for_cluster();

        let error = release.helm("replicas=3").expect_err("new pods would restore the backup");
        assert!(error.contains("restore.from"), "{error}");
        release.deploy("replicas=3,restore.from=");
        release.assert_has(&["order", "invoice"]);
    });
}

/// The planted fault is a single member without its volume.
#[test]
fn the_writer_finds_lost_writes() {
    in_sandbox(|| {
        let mut release = Release::new(Client::Anonymous);
        release.deploy("replicas=1");
        let mut writer = Writer::start(release.client);
        writer.check(&mut release);
        release.controller.lose_volumes(&[0]);
        release.wait_for_cluster();
        let failure = catch_unwind(AssertUnwindSafe(|| writer.check(&mut release)));
        let message = failure.expect_err("writes are lost").downcast::<String>().expect("a text");
        assert!(message.starts_with("pod 0 lacks [\"key/"), "{message}");
    });
}
