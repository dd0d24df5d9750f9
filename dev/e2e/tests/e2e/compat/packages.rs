//! The packages for Debian: installed in a bare system, used and removed.
//!
//! ```text
//! scripts/package ─▶ *.deb ─┐
//! scripts/bare-debian ──────┴▶ the scripts of install.md ─▶ the command of the unit, as its user ─▶ apt purge
//! ```
//!
//! The bare system has no systemd. The test reads what it needs from the units, and `systemd-analyze` checks the rest.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use compat::process::{End, Server};
use testkit::finished::{run, run_within};
use testkit::ports::on_free_ports;
use testkit::programs::metastore;
use testkit::programs::{checkout, skipped};
use testkit::{PATIENCE, Running, http1};

use crate::binaries::{self};
use crate::compat::deployment::values;
use crate::compat::markdown::scripts_of_root;

/// Answers the questions of apt, and replaces programs that the bare system does not have. It writes the name of a unit that is started to `/started`.
const REPLACEMENTS: &str = r#"
apt() { command apt --yes "$@"; }
editor() { test -f "$1"; }
systemctl() {
    test "$1" != daemon-reload || return 0
    for unit; do :; done
    test -f "/lib/systemd/system/$unit.service" || test -f "/etc/systemd/system/$unit.service" || return 1
    case $* in start\ * | restart\ * | enable\ --now\ *) echo "$unit" >/started ;; esac
}
"#;

const ETCD_ENABLED: &str = "etc/systemd/system/multi-user.target.wants/etcd.service";

#[test]
fn packages_are_installed_used_and_removed_in_a_bare_debian() {
    let folder = tempfile::tempdir().expect("make a folder");
    let Some(packages) = build(folder.path()) else { return };
    let Some(binaries) = binaries::find() else { return };
    let page = fs::read_to_string(checkout().join("docs/operations/install.md")).expect("a page");
    let [with_package, for_etcd, without_package] = scripts_of_root(&page)[..] else {
        panic!("the page has a script that this test does not run");
    };
    let system = BareSystem::new(&folder.path().join("system"));
    fs::rename(&packages, system.0.join("packages")).expect("move the packages");

    system.install(with_package, "metastore");
    system.write_with_service();
    system.install_in_place_of(&binaries.etcd, for_etcd);
    system.shell("apt purge --yes metastore-etcd metastore");
    for path in ["usr/bin/metastore", "usr/bin/etcd", "etc/metastore", ETCD_ENABLED] {
        assert!(fs::symlink_metadata(system.0.join(path)).is_err(), "{path} is still there");
    }
    for path in ["var/lib/metastore/data", "var/lib/etcd/default"] {
        assert!(system.0.join(path).join(testkit::files::MANIFEST).exists(), "{path} was removed");
    }

    // The folder of the packages becomes a checkout after `make build`. systemd would create the folder of the data.
    system.shell(
        "userdel metastore && rm -r /var/lib/metastore && mkdir -p /etc/systemd/system && cd /packages && \
         mkdir bin && tar -xzf *.tar.gz --strip-components=1 && mv metastore bin",
    );
    system.install(without_package, "metastore");
    system.shell("install -d -o metastore /var/lib/metastore");
    system.write_with_service();
}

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

/// Packs the programs of this build, and returns the folder of the packages. `None` if something is missing for the test.
fn build(folder: &Path) -> Option<PathBuf> {
    let subject = metastore();
    if !subject.with_file_name("metastorectl").exists() {
        return skipped("metastorectl is not built (cargo build --workspace)");
    }
    for tool in ["dh_builddeb", "apt-cache", "strip"] {
        if run(Command::new(tool).arg("--version"), b"").is_err() {
            return skipped(&format!("there is no {tool} (Debian: debhelper, binutils)"));
        }
    }
    if !rustix::process::geteuid().is_root() {
        return skipped("only root can use another system (chroot)");
    }
    let programs = folder.join("programs");
    fs::create_dir(&programs).expect("make a folder");
    for name in ["metastore", "metastorectl"] {
        // Without the tables of lines there is less to pack.
        let mut strip = Command::new("strip");
        strip
            .args(["--strip-debug", "-o"])
            .arg(programs.join(name))
            .arg(subject.with_file_name(name));
        succeed(&mut strip);
    }
    let (components, packages) = (folder.join("components.json"), folder.join("packages"));
    fs::write(&components, "{}").expect("write a file");
    let mut package = Command::new(checkout().join("scripts/package"));
    package.env("DPKG_DEB_COMPRESSOR_TYPE", "none").env("GZIP", "--fast");
    succeed(package.args([&programs, &components, &packages]));
    succeed(Command::new("sha256sum").args(["--check", "SHA256SUMS"]).current_dir(&packages));
    Some(packages)
}

/// Runs a command and returns its output.
fn succeed(command: &mut Command) -> String {
    // Packing two unoptimized programs takes more than a minute alongside other tests.
    let finished = run_within(command, b"", 10 * PATIENCE);
    let finished = finished.unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    let (stdout, stderr) = (text(finished.stdout), text(finished.stderr));
    assert_eq!(finished.code, Some(0), "{command:?}: {stdout}{stderr}");
    stdout
}

/// The folder of a system with nothing but the essential packages and what MetaStore needs.
struct BareSystem(PathBuf);

impl BareSystem {
    fn new(folder: &Path) -> BareSystem {
        let mut create = Command::new(checkout().join("scripts/bare-debian"));
        succeed(create.arg(folder).args(["adduser", "apt", "libssl3", "libstdc++6"]));
        // Who builds with a RocksDB of their own has it outside of all packages.
        let libraries = succeed(Command::new("ldd").arg(metastore()));
        for library in libraries.split(' ').filter(|word| word.starts_with("/usr/local/")) {
            let name = Path::new(library).file_name().expect("a file");
            fs::copy(library, folder.join("usr/lib").join(name)).expect("copy the library");
        }
        BareSystem(folder.to_owned())
    }

    /// Runs a script of the page, which must start this service.
    fn install(&self, script: &str, service: &str) {
        self.shell(&format!("{REPLACEMENTS}\ncd /packages\n{script}"));
        assert_eq!(self.shell("cat /started && rm /started").trim(), service);
    }

    fn write_with_service(&self) {
        let (_member, address) = self.serve("metastore", "/etc/metastore/metastore.yaml");
        let put = format!("metastorectl --endpoints {address} put greeting hello");
        assert_eq!(self.shell(&put), "OK\n");
    }

    /// Runs the script for a system on which this etcd has written data.
    fn install_in_place_of(&self, etcd: &Path, script: &str) {
        let mut etcd = Server::start(etcd, &[]).expect("etcd starts");
        let put = r#"{"key":"YQ==","value":"b2xk"}"#;
        assert_eq!(http1::send(etcd.address.port(), "POST /v3/kv/put", "", put).0, 200);
        etcd.stop(End::Graceful).expect("etcd stops");
        fs::create_dir(self.0.join("var/lib/etcd")).expect("make a folder");
        let (data, copy) = (etcd.folder().join("data"), self.0.join("var/lib/etcd/default"));
        succeed(Command::new("cp").arg("-r").args([data, copy]));
        self.install(script, "etcd");
        // As etcd-server leaves its data.
        self.shell("chown -R etcd: /var/lib/etcd/default");

        // Packages that need etcd-server accept it.
        let needy = "Package: needy\nVersion: 1\nArchitecture: all\nMaintainer: x <x@localhost>\n\
                 Description: x\nDepends: etcd-server (>= 3.4)\n";
        fs::create_dir_all(self.0.join("needy/DEBIAN")).expect("make a folder");
        fs::write(self.0.join("needy/DEBIAN/control"), needy).expect("write a file");
        self.shell(
            "dpkg-deb --build /needy /needy.deb && dpkg --install /needy.deb && dpkg --purge needy",
        );
        let settings = "ETCD_NAME=default\nETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:2379\n\
                    ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:2379\n\
                    ETCD_LISTEN_PEER_URLS=http://127.0.0.1:2380\n\
                    ETCD_INITIAL_ADVERTISE_PEER_URLS=http://127.0.0.1:2380\n\
                    ETCD_INITIAL_CLUSTER=default=http://127.0.0.1:2380\n";
        fs::create_dir_all(self.0.join("etc/default")).expect("make a folder");
        fs::write(self.0.join("etc/default/etcd"), settings).expect("write the settings");
        let (_member, address) = self.serve("etcd", "/etc/default/etcd");
        assert_eq!(self.shell(&format!("metastorectl --endpoints {address} get a")), "a\nold\n");
        assert!(self.0.join(ETCD_ENABLED).is_symlink(), "it starts with the machine");
    }

    fn shell(&self, script: &str) -> String {
        succeed(Command::new("chroot").arg(&self.0).args(["sh", "-ec", script]))
    }

    /// Runs the command of a service as systemd would, but on free ports, which replace 2379 and 2380 in the file
    /// `settings`. Returns the member and its address for clients.
    fn serve(&self, service: &str, settings: &str) -> (Running, SocketAddr) {
        let unit = ["etc", "lib"].iter().find_map(|folder| {
            fs::read_to_string(self.0.join(format!("{folder}/systemd/system/{service}.service")))
                .ok()
        });
        let unit = unit.expect("the unit is installed");
        let one = |key: &'static str| {
            values(&unit, key).next().unwrap_or_else(|| panic!("{key} in {unit}"))
        };
        let settings = self.0.join(settings.trim_start_matches('/'));
        let original = fs::read_to_string(&settings).expect("the settings are installed");
        let started = on_free_ports(|[client, peer]| {
            let text = original.replace(":2379", &format!(":{client}"));
            let text = text.replace(":2380", &format!(":{peer}"));
            fs::write(&settings, &text).expect("write the settings");
            let user = one("User=");
            let mut command = Command::new("chroot");
            command.env_clear().env("PATH", "/usr/sbin:/usr/bin");
            command.arg(format!("--userspec={user}:{user}")).arg(&self.0);
            let file = if unit.contains("EnvironmentFile=") { text.as_str() } else { "" };
            let variables = values(&unit, "Environment=").chain(file.lines());
            command.envs(variables.filter_map(|variable| variable.split_once('=')));
            let words = one("ExecStart=").split(' ').filter(|word| *word != "$DAEMON_ARGS");
            Running::serve(command.args(words), PATIENCE).map(|(running, _)| (running, client))
        });
        let (member, port) = started.unwrap_or_else(|error| panic!("{error}"));
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        assert_eq!(http1::get(port, "/readyz"), (200, "ok\n".to_owned()));
        (member, address)
    }
}
