//! `setup client`: turns authentication on, creates a user, and only then writes its certificate.
//!
//! Without authentication, any certificate would have all rights.

pub(crate) mod folder;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::Args;

use crate::address::{self, CLIENT_PORT};
use crate::directory::{Directory, ROOT};
use crate::files::{self, quoted};
use crate::program;

/// Members that were just installed get so long to elect a leader.
const READY_WAIT_MAX: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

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
        let is_member = directory.state.member_names().any(|it| it == name);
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

        let cluster = Session::open(&directory)?;
        cluster.enable_authentication()?;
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

        let mut text = format!(
            "Authentication is on, and {name} may read and write the keys that begin with {prefix:?}.\n\
             Wrote {}, which has its secret key. Next, copy that folder to the application:\n  \
             scp -r {} HOST:\n\
             In that folder, these lines connect:\n\n\
             etcdctl and metastorectl\n  \
             . ./env && etcdctl put -- {} hello\n\n\
             Go\n  \
             tls, err := transport.TLSInfo{{TrustedCAFile: \"ca.crt\", CertFile: \"client.crt\", KeyFile: \"client.key\"}}.ClientConfig()\n  \
             client, err := clientv3.New(clientv3.Config{{Endpoints: []string{{{urls}}}, TLS: tls}})\n\n\
             Python\n  \
             client = etcd3.client({host:?}, {CLIENT_PORT}, ca_cert=\"ca.crt\", cert_cert=\"client.crt\", cert_key=\"client.key\")\n\n\
             Rust\n  \
             let tls = Tls::new().authority(fs::read(\"ca.crt\")?).identity(fs::read(\"client.crt\")?, fs::read(\"client.key\")?);\n  \
             let client = Client::connect(Config::new([{urls}]).tls(tls)).await?;\n",
            path.display(),
            quoted(path),
            quoted(format!("{prefix}greeting")),
        );
        if *password {
            text += &format!(
                "\nPrograms also log in as {name}, with the text of the file `password`.\n"
            );
        }
        text
    }
}

/// Runs commands of `metastorectl` as root.
struct Session {
    options: Vec<String>,
}

impl Session {
    /// Waits until the cluster serves.
    fn open(directory: &Directory) -> Result<Session> {
        let session =
            Session { options: folder::options(directory, &directory.client_folder(ROOT)) };
        let begun = Instant::now();

        loop {
            match session.ask(&["auth", "status"]) {
                Ok(()) => return Ok(session),
                Err(_) if begun.elapsed() < READY_WAIT_MAX => std::thread::sleep(RETRY_PAUSE),
                Err(error) => {
                    return Err(error).context(
                        "the cluster does not serve: install all members, open their ports 2379 \
                         and 2380, and see `metastorectl explain`",
                    );
                }
            }
        }
    }

    fn enable_authentication(&self) -> Result<()> {
        self.add_user(ROOT, None)?;
        self.ask(&["auth", "enable"])
    }

    /// The user gets a role of its name.
    fn add_user(&self, name: &str, password: Option<&str>) -> Result<()> {
        let login = if password.is_some() { "--interactive=false" } else { "--no-password" };
        let line = format!("{}\n", password.unwrap_or_default());

        let is_new = is_added(self.ask_with(&["user", "add", login, name], &line))?;
        if !is_new && password.is_some() {
            // An interrupted command has not kept the password that it has set.
            self.ask_with(&["user", "passwd", login, name], &line)?;
        }

        is_added(self.ask(&["role", "add", name]))?;
        self.ask(&["user", "grant-role", name, name])
    }

    fn ask(&self, words: &[&str]) -> Result<()> {
        self.ask_with(words, "")
    }

    fn ask_with(&self, words: &[&str], input: &str) -> Result<()> {
        let mut command = program::metastore(["ctl", "--context=default"])?;
        program::run(command.args(&self.options).args(words), input).map(drop)
    }
}

fn is_added(result: Result<()>) -> Result<bool> {
    match result {
        Err(error) if error.to_string().contains("name already exists") => Ok(false),
        result => result.map(|()| true),
    }
}
