//! The programs of a release need nothing of their host, and those for x86-64 and arm64 agree. Only `make test-all` builds them.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use testkit::certificate::Certificate;
use testkit::finished::run;
use testkit::programs::{bare, metastore, released, released_for_arm64, skipped};
use testkit::{Member, Setup, serve_all};

const PROGRAMS: [&str; 2] = ["metastore", "metastorectl"];

/// Runs a program for arm64 on the oldest kind of that processor.
const EMULATED: &str = r#"exec qemu-aarch64 -cpu cortex-a53 "$0" "$@""#;

#[test]
fn the_elf_headers_name_no_loader_and_no_library() {
    let (Some(native), Some(arm64)) = (released(), released_for_arm64()) else { return };
    let is_dynamic = |headers: &str| headers.contains("INTERP") || headers.contains("(NEEDED)");
    assert!(is_dynamic(&elf_headers(metastore())), "the check finds a dynamic program");
    for program in PROGRAMS {
        let [native, arm64] = [&native, &arm64].map(|release| elf_headers(&release.join(program)));
        for headers in [&native, &arm64] {
            assert!(!is_dynamic(headers), "{headers}");
            assert!(headers.contains("GNU_EH_FRAME"), "a panic cannot unwind: {headers}");
            assert!(
                headers.contains("GNU_STACK") && !headers.contains(" RWE "),
                "data is executable: {headers}"
            );
        }
        assert!(arm64.contains("AArch64"), "{arm64}");
        let mut segments = arm64.lines().filter(|line| line.contains(" LOAD "));
        assert!(
            segments.all(|line| line.ends_with(" 0x10000")),
            "RHEL 8 has pages of 64 KB: {arm64}"
        );
    }
}

#[test]
fn debuggers_find_the_symbols_by_a_build_id() {
    let (Some(native), Some(arm64)) = (released(), released_for_arm64()) else { return };

    for release in [&native, &arm64] {
        for program in PROGRAMS {
            let headers = elf_headers(&release.join(program));
            assert!(headers.contains("Build ID: "), "{headers}");
        }
    }
}

#[test]
fn names_are_resolved_without_the_libraries_and_modules_of_the_host() {
    let Some(release) = released() else { return };
    if !rustix::process::geteuid().is_root() {
        return skipped("only root can use another system (chroot)").unwrap_or_default();
    }
    let member = Setup::of(release.join("metastore")).start();
    let root = member.folder().join("root");
    fs::create_dir_all(root.join("etc")).expect("make a directory");
    fs::write(root.join("etc/hosts"), "127.0.0.1 member.test\n").expect("write a file");
    fs::write(root.join("etc/nsswitch.conf"), "hosts: myhostname resolve\n").expect("write a file");
    for program in PROGRAMS {
        // By this name, the server is the command line too.
        fs::copy(release.join(program), root.join("metastorectl")).expect("copy the program");
        let mut put = bare(Path::new("chroot"), &root);
        put.args([".", "/metastorectl", "put", "greeting", "hello"]);
        assert_eq!(
            output(put.arg(format!("--endpoints=member.test:{}", member.client_port))),
            "OK\n"
        );
    }
}

#[test]
fn each_kind_of_key_works() {
    let Some(release) = released() else { return };
    for key in ["P-256", "P-521", "ed25519", "2048"] {
        let setup = Setup::of(release.join("metastore"));
        let flags = [
            "--cert-file=own.pem",
            "--key-file=own.key",
            "--trusted-ca-file=ca.pem",
            "--client-cert-auth",
        ];
        let mut member = setup.client_tls().flags(flags).build();
        let ca = Certificate::root("ca", &format!("key={key} basicConstraints=CA:TRUE"));
        ca.write(member.folder(), "ca");
        ca.sign("own", &format!("key={key} subjectAltName=IP:127.0.0.1"))
            .write(member.folder(), "own");
        member.serve();
        let mut put = ctl(
            &release,
            &member,
            "put greeting hello --cacert=ca.pem --cert=own.pem --key=own.key",
        );
        assert_eq!(output(&mut put), "OK\n", "{key}");
    }
}

#[test]
fn members_of_both_processors_have_equal_hashes_and_open_the_files_of_each_other() {
    let (Some(native), Some(arm64)) = (released(), released_for_arm64()) else { return };
    if run(Command::new("qemu-aarch64").arg("--version"), b"").is_err() {
        return skipped("there is no qemu-aarch64 (Debian: qemu-user)").unwrap_or_default();
    }
    for engine in ["--engine=memory", "--engine=rocksdb"] {
        // With two members, each write needs both. An emulated one is slow, which must not cause an election.
        let flags = [engine, "--peer-auto-tls", "--election-timeout=5000"];
        let mut members =
            Setup::of(native.join("metastore")).peer_tls().flags(flags).build_cluster(2);
        let mut hash_before_restart = None;
        for emulated in 0..members.len() {
            let native_setup = members[emulated].setup.clone();
            members[emulated].setup = native_setup.clone().after_shell_line(EMULATED);
            members[emulated].setup.program = arm64.join("metastore");
            serve_all(&mut members).unwrap_or_else(|error| panic!("{error}"));
            let hash_at_startup = common_hash(&native, &members);
            assert!(hash_before_restart.is_none_or(|hash| hash == hash_at_startup), "{engine}");
            for member in &members {
                // Checksums have other code for long inputs, and `char` has a sign on only one of the processors.
                for repeats in [1, 7, 500, 30_000] {
                    output(
                        ctl(&native, member, &format!("put é{repeats}")).arg("aé".repeat(repeats)),
                    );
                }
                assert_eq!(output(&mut ctl(&native, member, "del é7")), "1\n");
            }
            hash_before_restart = Some(common_hash(&native, &members));
            assert_ne!(hash_before_restart, Some(hash_at_startup), "{engine}");
            members.iter_mut().for_each(Member::stop);
            members[emulated].setup = native_setup;
        }
    }
}

/// The hash of all revisions, which must be the same on each member.
fn common_hash(release: &Path, members: &[Member]) -> u64 {
    let hash = |member| {
        // A linearizable read waits until the member has applied all writes.
        output(&mut ctl(release, member, "get any"));
        let response = output(&mut ctl(release, member, "endpoint hashkv --write-out=json"));
        let response: Value = serde_json::from_str(&response).expect("JSON");
        response[0]["HashKV"]["hash"].as_u64().unwrap_or_else(|| panic!("no hash in {response}"))
    };
    let hashes: Vec<u64> = members.iter().map(hash).collect();
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    hashes[0]
}

fn ctl(release: &Path, member: &Member, words: &str) -> Command {
    let mut ctl = bare(&release.join("metastorectl"), member.folder());
    ctl.args(["--dial-timeout=60s", "--command-timeout=60s", "--endpoints", &member.client_url()]);
    ctl.args(words.split(' '));
    ctl
}

fn elf_headers(program: &Path) -> String {
    let mut readelf = bare(Path::new("readelf"), Path::new("."));
    readelf.args(["--wide", "--file-header", "--program-headers", "--dynamic", "--notes"]);
    output(readelf.arg(program))
}

/// Runs a command that must succeed.
fn output(command: &mut Command) -> String {
    let finished = run(command, b"").unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert_eq!(
        finished.code,
        Some(0),
        "{command:?}: {}",
        String::from_utf8_lossy(&finished.stderr)
    );
    String::from_utf8_lossy(&finished.stdout).into_owned()
}
