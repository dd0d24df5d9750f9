//! `setup client`: turns authentication on, creates a user, and only then writes its certificate.
//!
//! Without authentication, any certificate would have all rights.

pub(crate) mod folder;
mod session;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use clap::Args;

use crate::address::{self, CLIENT_PORT};
use crate::directory::{Directory, ROOT};
use crate::files::{self, quoted};
use session::Session;

/// Turns authentication on, and writes a folder with which an application reaches only its prefix.
#[derive(Args, Debug)]
pub(crate) struct Client {
    /// The cluster directory.
    directory: PathBuf,
    /// The name of the user, its role and its folder.
    name: String,
    /// It may read and write the keys that begin with this. Repeat the command to add another.
    #[arg(long, allow_hyphen_values = true)]
    prefix: String,
    /// Let it log in with a random password, which the JSON gateway needs.
    #[arg(long)]
    password: bool,
}

impl Client {
    pub(crate) fn run(&self) -> Result<String> {
        let Client { name, prefix, .. } = self;
        address::check_name(name)?;
        ensure!(name != ROOT, "root has all rights, and its folder already: choose another name");
        ensure!(!prefix.is_empty(), "the prefix is empty: name one, such as /{name}/");

        let mut directory = Directory::open(&self.directory)?;
        let is_member = directory.state.ledger.member_names().any(|it| it == name);
        ensure!(!is_member, "{name} is a member: choose another name");
        folder::write_all(&mut directory)?;

        let path = directory.client_folder(name);
        let kept_password = files::read(&path.join(folder::PASSWORD))?;
        ensure!(
            !path.exists() || kept_password.is_some() == self.password,
            "{name} logs in otherwise: repeat its first command, or choose another name"
        );
        let password = match kept_password {
            Some(password) => Some(password.trim().to_owned()),
            None => self.password.then(files::random_hex::<16>).transpose()?,
        };

        let cluster = Session::new(&directory, ROOT);
        cluster.wait()?;
        if !path.exists() {
            ensure!(
                directory.state.users.contains(name) || !cluster.has_user_or_role(name)?,
                "the cluster has a user or role {name}, with rights of its own: choose another name"
            );
            directory.state.users.insert(name.clone());
        }
        directory.state.awaits_restore = false;
        directory.save()?;

        cluster.enable_authentication()?;
        if path.exists() {
            Session::new(&directory, name).check_certificate().with_context(|| {
                format!(
                    "the cluster does not accept {}: if another copy of the cluster directory has \
                     revoked it, run `metastore setup merge`",
                    path.display()
                )
            })?;
        } else {
            // A former client of this name has left its rights and its password.
            cluster.delete_user_and_role(name)?;
        }
        cluster.add_user(name, password.as_deref())?;
        cluster.ask(&["role", "grant-permission", "--prefix", "--", name, "readwrite", prefix])?;

        if !path.exists() {
            folder::create(&mut directory, name, password.as_deref())?;
        }
        Ok(self.report(&directory, &path))
    }

    fn report(&self, directory: &Directory, path: &Path) -> String {
        let Client { name, prefix, password, .. } = self;
        let members = &directory.state.members;
        let urls: Vec<_> = members.iter().map(|it| format!("{:?}", it.url(CLIENT_PORT))).collect();
        let urls = urls.join(", ");
        let host = &members[0].host;
        let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };

        let login = |arguments: String| if *password { arguments } else { String::new() };
        let of_go = login(format!(", Username: {name:?}, Password: password"));
        let of_python = login(format!(", user={name:?}, password=password"));
        let of_rust = login(format!(".user({name:?}, password)"));

        let mut text = format!(
            "Authentication is on, and {name} may read and write the keys that begin with {prefix:?}.\n\
             Wrote {}, which has its secret key. Next, copy that folder to the application:\n  \
             scp -r {} HOST:\n\
             In that folder, these lines connect:\n\n\
             etcdctl and metastorectl\n  \
             . ./env && etcdctl put -- {} hello\n\n\
             Go\n  \
             tls, err := transport.TLSInfo{{TrustedCAFile: \"ca.crt\", CertFile: \"client.crt\", KeyFile: \"client.key\"}}.ClientConfig()\n  \
             client, err := clientv3.New(clientv3.Config{{Endpoints: []string{{{urls}}}, TLS: tls{of_go}}})\n\n\
             Python\n  \
             client = etcd3.client({host:?}, {CLIENT_PORT}, ca_cert=\"ca.crt\", cert_cert=\"client.crt\", cert_key=\"client.key\"{of_python})\n\n\
             Rust\n  \
             let tls = Tls::new().authority(fs::read(\"ca.crt\")?).identity(fs::read(\"client.crt\")?, fs::read(\"client.key\")?);\n  \
             let client = Client::connect(Config::new([{urls}]).tls(tls){of_rust}).await?;\n",
            path.display(),
            quoted(path),
            quoted(format!("{prefix}greeting")),
        );
        if *password {
            text += "\nThe variable `password` stands for the line in the file of that name.\n";
        }
        text
    }
}
