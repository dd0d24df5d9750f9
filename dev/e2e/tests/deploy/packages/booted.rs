//! The packages in a bare Debian, whose systemd boots in a container with a network of its own.
//!
//! Each test runs the script of its name from this directory in that system, as an operator would. The script finds:
//!
//! | path | content |
//! |---|---|
//! | `/packages` | the files of this release |
//! | `/other` | the packages before or after it |
//! | `/manual` | the scripts of `docs/operations/packages.md` |
//! | `/mnt/fast` | another disk |

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::until;
use tempfile::TempDir;
use testkit::finished::run;
use testkit::programs::{PREVIOUS_RELEASE, built, checkout, previous_release, released, skipped};

use crate::container::{self, Container, succeed};
use crate::manual::markdown::blocks;

/// Names for the scripts of the page, in its order.
const MANUAL: [&str; 5] = ["deb", "etcd", "rpm", "plain", "disks"];

#[test]
fn the_deb_serves_reloads_upgrades_and_leaves_its_data() {
    let Some(system) = System::new(&[]) else { return };
    system.pack("other", "2");
    system.play("deb.sh");
}

#[test]
fn the_rpm_serves_upgrades_and_leaves_its_data() {
    let Some(system) = System::new(&["rpm"]) else { return };
    system.pack("other", "2");
    system.play("rpm.sh");
}

#[test]
fn the_service_writes_to_other_disks_and_explains_a_read_only_one() {
    let Some(system) = System::new(&[]) else { return };
    system.play("disks.sh");
}

#[test]
fn the_first_member_of_a_cluster_does_not_hold_up_apt() {
    let Some(system) = System::new(&[]) else { return };
    system.play("first-member.sh");
}

#[test]
fn debians_etcd_server_is_replaced_with_its_data() {
    let Some(system) = System::new(&["adduser"]) else { return };
    let mut download = Command::new("apt-get");
    succeed(download.args(["download", "etcd-server"]).current_dir(system.path("other")));
    system.play("etcd-server.sh");
}

#[test]
fn the_released_debs_are_upgraded_and_rolled_back() {
    let Some(system) = System::new(&["libstdc++6"]) else { return };
    let Some(server) = previous_release() else { return };
    let mut pack = Command::new(here().join("pack-released"));
    succeed(pack.arg(PREVIOUS_RELEASE).arg(server).arg(system.path("")).current_dir(checkout()));
    system.play("released.sh");
}

struct System {
    bundle: TempDir,
    programs: PathBuf,
}

impl System {
    /// A system with apt, systemd and these packages. `None` means that the test is skipped.
    fn new(packages: &[&str]) -> Option<System> {
        container::available()?;
        let programs = released()?;
        built("scripts/release/build-nfpm", &[])?;
        let packages = [&["apt", "passwd", "systemd"], packages].concat();
        packages.iter().copied().try_for_each(installed)?;
        let system = System { bundle: tempfile::tempdir().expect("make a directory"), programs };
        let mut create = Command::new(here().join("make-bundle"));
        succeed(create.arg(system.bundle.path()).args(packages).current_dir(checkout()));
        system.pack("packages", "");

        let page = fs::read_to_string(checkout().join("docs/operations/packages.md"));
        let page = page.expect("read the page");
        let scripts = blocks(&page, "sh root");
        assert_eq!(scripts.len(), MANUAL.len(), "the tests run each script of the page");
        for (name, script) in MANUAL.iter().zip(scripts) {
            fs::write(system.path("manual").join(name), script).expect("write a script");
        }
        Some(system)
    }

    fn pack(&self, directory: &str, release: &str) {
        let (components, packages) = (self.path("components.json"), self.path(directory));
        fs::write(&components, "{}").expect("write a file");
        let mut package = Command::new(checkout().join("scripts/release/package"));
        package.env("PACKAGE_RELEASE", release).env("GZIP", "--fast");
        succeed(package.args([&self.programs, &components, &packages]));
        succeed(Command::new("sha256sum").args(["--check", "SHA256SUMS"]).current_dir(&packages));
    }

    fn play(&self, script: &str) {
        let container = Container::start(self.bundle.path());
        until("systemd boots", async || {
            let mut ask = container.runc("exec");
            let asked = run(ask.args(["systemctl", "is-active", "multi-user.target"]), b"");
            (asked.ok()?.code == Some(0)).then_some(())
        });
        let script = format!(". /tests/operator.sh; . /tests/{script}");
        succeed(container.runc("exec").args(["bash", "-c", &script]));
    }

    fn path(&self, path: &str) -> PathBuf {
        self.bundle.path().join("rootfs").join(path)
    }
}

fn here() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/deploy/packages")
}

/// The bare system is a copy of packages of this machine. `None` means that the test is skipped.
fn installed(package: &str) -> Option<()> {
    let mut query = Command::new("dpkg-query");
    match run(query.args(["--show", "--showformat=${db:Status-Status}", package]), b"") {
        Ok(status) if status.stdout == b"installed" => Some(()),
        _ => skipped(&format!("Debian's package {package} is not installed")),
    }
}
