//! The user of a release: the secrets that they create, and their `metastorectl`.

use std::path::Path;

use testkit::Authority;
use testkit::programs::{bare, metastore};

use super::pod::NAMESPACE;
use super::sandbox::output;

pub(super) const RELEASE: &str = "shop";
pub(super) const SERVICE: &str = "shop-metastore";
pub(super) const PASSWORD: &str = "open:$(sesame)";
/// The values that use the secrets of [`create_secrets`].
pub(super) const WITH_TLS: &str = "certificates.clients=clients,certificates.members=members";
pub(super) const WITH_PASSWORD: &str = "auth.rootPassword.secret=root,flags.bcrypt-cost=4";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Client {
    Anonymous,
    /// It logs in as root, without TLS.
    Password,
    /// It has the certificate of root: `root.pem` and `root.key`, signed by `clients-ca.pem`.
    Certificate,
}

impl Client {
    /// Runs a command of `metastorectl` with one pod.
    pub(super) fn ctl(self, ordinal: u64, line: &str) -> Result<String, String> {
        let url = self.url(&format!("{SERVICE}-{ordinal}.{SERVICE}-members.{NAMESPACE}.svc"));
        let mut ctl = bare(metastore(), Path::new("."));
        ctl.args(["ctl", "--endpoints", &url]).args(line.split(' '));
        output(match self {
            Client::Anonymous => &mut ctl,
            Client::Password => ctl.args(["--user=root", "--password", PASSWORD]),
            Client::Certificate => {
                ctl.args(["--cacert=clients-ca.pem", "--cert=root.pem", "--key=root.key"])
            }
        })
    }

    pub(super) fn url(self, host: &str) -> String {
        format!("{}://{host}:2379", if self == Client::Certificate { "https" } else { "http" })
    }
}

/// Creates the secrets `root`, `clients` and `members`. The certificates have only the names that `values.yaml` asks for.
pub(super) fn create_secrets() {
    write_secret("root", "password", PASSWORD.as_bytes());
    let pods = format!("*.{SERVICE}-members.{NAMESPACE}.svc");
    issue("members", &[&pods, &format!("{pods}.cluster.local")]);
    issue("clients", &[&pods, &format!("{SERVICE}.{NAMESPACE}.svc")]).sign("root");
}

/// Creates a secret with a certificate of a new CA.
fn issue(secret: &str, hosts: &[&str]) -> Authority {
    let ca = Authority::new(Path::new("."), &format!("{secret}-ca"));
    ca.sign_for(secret, hosts, |_| {});
    for (key, suffix) in [("tls.crt", ".pem"), ("tls.key", ".key"), ("ca.crt", "-ca.pem")] {
        write_secret(secret, key, &std::fs::read(format!("{secret}{suffix}")).expect("read PEM"));
    }
    ca
}

pub(super) fn write_secret(secret: &str, key: &str, value: &[u8]) {
    std::fs::create_dir_all(format!("secrets/{secret}")).expect("create a secret");
    std::fs::write(format!("secrets/{secret}/{key}"), value).expect("write a secret");
}
