//! The packages and their units. [`booted`] installs them under a real systemd.

mod booted;

use std::fs;
use std::process::Command;

use testkit::finished::run;
use testkit::programs::{checkout, metastore, skipped};

#[test]
fn systemd_accepts_the_units() {
    let folder = tempfile::tempdir().expect("make a folder");
    for name in ["metastore.service", "etcd.service"] {
        let text =
            fs::read_to_string(checkout().join("deploy/systemd").join(name)).expect("a unit");
        // The programs are not installed here.
        let subject = metastore().to_str().expect("a text");
        let text = text.replace("/usr/bin/metastore", subject).replace("/usr/bin/etcd", subject);
        let unit = folder.path().join(name);
        fs::write(&unit, text).expect("write the unit");
        let Ok(verified) = run(Command::new("systemd-analyze").arg("verify").arg(unit), b"") else {
            return skipped("there is no systemd-analyze (Debian: systemd)").unwrap_or_default();
        };
        assert_eq!(
            (verified.code, String::from_utf8_lossy(&verified.stderr).as_ref()),
            (Some(0), "")
        );
    }
}
