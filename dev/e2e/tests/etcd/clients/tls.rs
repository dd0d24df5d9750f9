//! TLS with the libraries of clients: OpenSSL (curl and Python) and Go (etcdctl).
//!
//! ```text
//! curl, python3, etcdctl ──┬──▶ etcd       accepted or refused ─┐
//!                          └──▶ metastore  accepted or refused ─┴─▶ both as expected
//! ```

use std::path::Path;
use std::process::Command;

use e2e::binaries;
use testkit::Setup;
use testkit::finished::run;
use testkit::programs::metastore;
use testkit::programs::{self};

use testkit::Authority;

/// A server with certificates, and the clients that connect to it.
struct Scene {
    flags: &'static str,
    clients: &'static [Client],
}

struct Client {
    /// The name of its certificate.
    own: Option<&'static str>,
    /// The authority that it trusts.
    trusts: &'static str,
    /// Whether it knows no later version than TLS 1.2.
    is_old: bool,
    is_accepted: bool,
}

const fn accepted(own: Option<&'static str>) -> Client {
    Client { own, trusts: "ca", is_old: false, is_accepted: true }
}

const fn refused(own: Option<&'static str>) -> Client {
    Client { is_accepted: false, ..accepted(own) }
}

const fn old(client: Client) -> Client {
    Client { is_old: true, ..client }
}

const SCENES: &[Scene] = &[
    Scene {
        flags: "--cert-file=server.pem --key-file=server.key --client-cert-auth --trusted-ca-file=ca.pem \
                --client-crl-file=list.crl",
        clients: &[
            accepted(Some("alice")),
            old(accepted(Some("alice"))),
            refused(None),
            refused(Some("stranger")),
            refused(Some("expired")),
            refused(Some("revoked")),
            Client { trusts: "other", ..refused(Some("alice")) },
        ],
    },
    Scene {
        flags: "--cert-file=server.pem --key-file=server.key --trusted-ca-file=ca.pem \
                --client-cert-allowed-hostname=a.example.com,b.example.com",
        clients: &[accepted(Some("elsewhere")), refused(Some("alice"))],
    },
    Scene {
        flags: "--cert-file=elsewhere.pem --key-file=elsewhere.key",
        clients: &[refused(None)],
    },
    Scene { flags: "--cert-file=expired.pem --key-file=expired.key", clients: &[refused(None)] },
    Scene {
        flags: "--cert-file=server.pem --key-file=server.key --tls-min-version=TLS1.3",
        clients: &[accepted(None), old(refused(None))],
    },
    Scene {
        flags: "--cert-file=server.pem --key-file=server.key --tls-max-version=TLS1.2 \
                --cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
        clients: &[accepted(None), old(accepted(None))],
    },
];

#[test]
fn every_library_is_accepted_or_refused_as_by_etcd() {
    let folder = tempfile::tempdir().expect("make a folder");
    write_certificates(folder.path());
    let binaries = binaries::find();
    let programs: Vec<Program> = [
        Program::find("curl", curl),
        Program::find("python3", python),
        binaries.map(|binaries| Program { path: binaries.etcdctl.clone(), command: etcdctl }),
    ]
    .into_iter()
    .flatten()
    .collect();
    let ours = metastore();
    let servers = [Some(ours), binaries.map(|binaries| binaries.etcd.as_path())];
    std::thread::scope(|scope| {
        for server in servers.into_iter().flatten() {
            let (folder, programs) = (folder.path(), &programs);
            scope.spawn(move || {
                SCENES.iter().for_each(|scene| play(scene, server, folder, programs))
            });
        }
    });
}

fn write_certificates(folder: &Path) {
    let authority = Authority::new(folder, "ca");
    for name in ["server", "alice"] {
        authority.sign(name);
    }
    authority.sign_expired("expired");
    authority.sign_with_serial("revoked", 300);
    authority.revoke("list", &[300]);
    authority.sign_for("elsewhere", &["a.example.com"], |_| {});
    Authority::new(folder, "other").sign("stranger");
}

/// Connects all clients with all programs.
fn play(scene: &Scene, server: &Path, folder: &Path, programs: &[Program]) {
    let data = tempfile::tempdir().expect("make a folder");
    let setup = Setup::of(server).folder(folder).data_dir(data.path()).client_tls();
    let member = setup.flags(scene.flags.split_whitespace()).start();
    let url = member.client_url();
    for client in scene.clients {
        for program in programs {
            let Some(mut command) = (program.command)(&program.path, client, &url) else {
                continue;
            };
            let finished = run(command.current_dir(folder), b"").expect("it runs");
            let output = String::from_utf8_lossy(&finished.stderr);
            assert_eq!(
                finished.code == Some(0),
                client.is_accepted,
                "{} with {}\n{command:?}\n{output}",
                server.display(),
                scene.flags
            );
        }
    }
}

/// A program that connects with TLS.
struct Program {
    path: std::path::PathBuf,
    /// Its command for a client; `None` if it cannot play this client.
    command: fn(&Path, &Client, &str) -> Option<Command>,
}

impl Program {
    fn find(name: &str, command: fn(&Path, &Client, &str) -> Option<Command>) -> Option<Program> {
        match Command::new(name).arg("--version").output() {
            Ok(_) => Some(Program { path: name.into(), command }),
            Err(_) => programs::skipped(&format!("{name} is not installed")),
        }
    }
}

fn curl(path: &Path, client: &Client, url: &str) -> Option<Command> {
    let mut command = Command::new(path);
    command.args(["--silent", "--show-error", "--cacert", &format!("{}.pem", client.trusts)]);
    if let Some(own) = client.own {
        command.args(["--cert", &format!("{own}.pem"), "--key", &format!("{own}.key")]);
    }
    if client.is_old {
        command.args(["--tls-max", "1.2"]);
    }
    command.arg(format!("{url}/version"));
    Some(command)
}

const PYTHON: &str = "
import ssl, sys, urllib.request
url, trusts, own, is_old = sys.argv[1:]
context = ssl.create_default_context(cafile=trusts + '.pem')
if own:
    context.load_cert_chain(own + '.pem', own + '.key')
if is_old == 'true':
    context.maximum_version = ssl.TLSVersion.TLSv1_2
urllib.request.urlopen(url + '/version', context=context).read()
";

fn python(path: &Path, client: &Client, url: &str) -> Option<Command> {
    let mut command = Command::new(path);
    let is_old = client.is_old.to_string();
    command.args(["-c", PYTHON, url, client.trusts, client.own.unwrap_or_default(), &is_old]);
    Some(command)
}

fn etcdctl(path: &Path, client: &Client, url: &str) -> Option<Command> {
    if client.is_old {
        return None;
    }
    let mut command = Command::new(path);
    command.args(["--endpoints", url, "--cacert", &format!("{}.pem", client.trusts)]);
    if let Some(own) = client.own {
        command.args(["--cert", &format!("{own}.pem"), "--key", &format!("{own}.key")]);
    }
    // It tries again until then.
    let timeout = if client.is_accepted { "60s" } else { "1s" };
    command.args(["--command-timeout", timeout, "get", "a"]);
    Some(command)
}
