//! `helm upgrade`: other sizes, changes that cannot work, and the previous release.

use std::path::Path;

use e2e::shell;
use rustix::process::Signal;
use testkit::programs::{PREVIOUS_RELEASE, checkout, previous_release};

use super::client::{Client, WITH_PASSWORD, WITH_TLS, create_secrets};
use super::pod::image_path;
use super::release::{CHART, Release};
use super::sandbox::in_sandbox;
use super::writer::Writer;

#[test]
fn a_release_grows_and_shrinks_under_writes() {
    in_sandbox(|| {
        let mut release = Release::new(Client::Anonymous);
        let engine = if cfg!(feature = "rocksdb") { "rocksdb" } else { "memory" };
        release.deploy(&format!("replicas=1,flags.engine={engine}"));
        let mut writer = Writer::start(release.client);
        resize(&mut release, &mut writer, &[3, 5, 3]);
        // Its volume never learns of its removal.
        release.controller.evict(&[2], Signal::KILL);
        resize(&mut release, &mut writer, &[1, 3]);
    });
}

#[test]
fn a_release_with_tls_and_users_grows_and_shrinks_while_helm_waits() {
    in_sandbox(|| {
        create_secrets();
        let mut release = Release::new(Client::Certificate);
        release.waits = true;
        release.deploy(&format!("replicas=1,{WITH_TLS},{WITH_PASSWORD}"));
        let mut writer = Writer::start(release.client);
        resize(&mut release, &mut writer, &[3, 5, 3, 1, 3]);
        assert!(release.ctl(2, "auth status").contains("Authentication Status: true"));
    });
}

/// The volumes of deleted pods stay, and later pods with the same names get them.
fn resize(release: &mut Release, writer: &mut Writer, sizes: &[u64]) {
    writer.wait_for_write(release);
    for replicas in sizes {
        release.deploy(&format!("replicas={replicas}"));
        writer.check(release);
    }
}

#[test]
fn a_change_that_cannot_work_is_rejected_before_any_pod_changes() {
    in_sandbox(|| {
        create_secrets();
        let mut release = Release::new(Client::Anonymous);
        release.deploy("replicas=3");
        assert_rejected(&mut release, "replicas=0", "replicas");
        assert_rejected(&mut release, "replicas=1,flags.no-such-flag=1", "no-such-flag");
        assert_rejected(&mut release, "replicas=5,certificates.members=members", "https://");

        release.controller.evict(&[0], Signal::KILL);
        let error = release.helm("flags.log-level=warn").expect_err("a second pod would stop");
        assert!(error.contains("shop-metastore-0 does not respond"), "{error}");
        release.helm("flags.log-level=warn,allowQuorumLoss=true").expect("it is allowed");
    });
}

#[test]
fn a_rollback_without_the_password_fails_only_if_it_would_delete_a_pod() {
    in_sandbox(|| {
        create_secrets();
        let mut release = Release::new(Client::Anonymous);
        release.deploy("replicas=1,flags.bcrypt-cost=4");
        release.deploy("replicas=3");
        release.client = Client::Password;
        release.deploy(WITH_PASSWORD);
        let error = release.roll_back(1).expect_err("two voters would lose their pods");
        assert!(error.contains("the list leaves out the process"), "{error}");
        release.roll_back(2).expect("the members stay");
        release.wait_for_cluster();
    });
}

#[test]
fn the_previous_release_is_upgraded_and_then_resized() {
    let Some(older) = previous_release() else { return };
    in_sandbox(|| {
        std::os::unix::fs::symlink(older, image_path("metastore:old")).expect("create a link");
        let archive =
            format!("git -C '{}' archive {PREVIOUS_RELEASE} {CHART}", checkout().display());
        shell(Path::new("."), &format!("{archive} | tar --extract"));

        let mut release = Release::new(Client::Anonymous);
        release.chart = std::fs::canonicalize(CHART).expect("it was extracted");
        release.deploy("image=metastore:old");
        let mut writer = Writer::start(release.client);
        writer.check(&mut release);

        release.chart = CHART.into();
        release.deploy("image=metastore:new");
        writer.check(&mut release);
        resize(&mut release, &mut writer, &[1, 3]);
    });
}

#[track_caller]
fn assert_rejected(release: &mut Release, values: &str, reason: &str) {
    let addresses = |release: &Release| -> Vec<String> {
        release.controller.pods.values().map(|pod| pod.address.clone()).collect()
    };
    let before = addresses(release);
    let error = release.helm(values).expect_err(values);
    assert!(error.contains(reason), "{values}: {error}");
    release.wait_for_cluster();
    assert_eq!(addresses(release), before, "{values} has changed the pods");
}
