//! How a member or a cluster is started: the program, its addresses, its directory and its flags.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;

use crate::ports::{PortBlock, despite_unusable_ports};
use crate::programs::{bare, metastore};
use crate::{Member, PATIENCE, ServeError, serve_all};

/// Builds members. By default a member is a cluster of its own, on free ports, in a temporary directory.
///
/// ```
/// use testkit::Setup;
///
/// let members = Setup::new().flags(["--unsafe-no-fsync"]).start_cluster(3);
/// assert_eq!(testkit::http1::get(members[0].client_port, "/livez").0, 200);
/// ```
///
/// It sets only flags that etcd has as well. The public fields may change between two runs of a member.
#[derive(Clone, Debug)]
pub struct Setup {
    pub program: PathBuf,
    /// They follow the flags for the addresses. The last of several equal flags counts.
    pub flags: Vec<String>,
    /// The value of `--initial-cluster`. Empty means this member alone.
    pub initial_cluster: String,
    name: String,
    /// The working directory. Like the ports, it is chosen by [`Setup::build`] if it is not set.
    folder: Option<PathBuf>,
    data_dir: PathBuf,
    ports: Option<Ports>,
    client_scheme: &'static str,
    peer_scheme: &'static str,
    advertised_peer_url: Option<String>,
    environment: Vec<(OsString, OsString)>,
    shell_line: Option<String>,
    pub(crate) keeps_log: bool,
    pub(crate) ready_timeout: Duration,
    /// What `build` has chosen lasts as long as any copy of the setup.
    _own_folder: Option<Arc<TempDir>>,
    own_ports: Option<Arc<PortBlock>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Ports {
    pub(crate) client: u16,
    pub(crate) peer: u16,
}

impl Setup {
    /// For the server of this build.
    #[expect(clippy::new_without_default, reason = "it panics if the server is not built")]
    pub fn new() -> Setup {
        Setup::of(metastore())
    }

    /// For any server with etcd's flags.
    pub fn of(program: impl Into<PathBuf>) -> Setup {
        Setup {
            program: program.into(),
            flags: Vec::new(),
            initial_cluster: String::new(),
            name: "default".to_owned(),
            folder: None,
            data_dir: "data".into(),
            ports: None,
            client_scheme: "http",
            peer_scheme: "http",
            advertised_peer_url: None,
            environment: Vec::new(),
            shell_line: None,
            keeps_log: true,
            ready_timeout: PATIENCE,
            _own_folder: None,
            own_ports: None,
        }
    }

    /// Adds flags.
    pub fn flags(mut self, flags: impl IntoIterator<Item: ToString>) -> Setup {
        self.flags.extend(flags.into_iter().map(|flag| flag.to_string()));
        self
    }

    /// Adds environment variables. A member inherits only `PATH`.
    pub fn envs(
        mut self,
        variables: impl IntoIterator<Item = (impl Into<OsString>, impl Into<OsString>)>,
    ) -> Setup {
        let variables = variables.into_iter().map(|(name, value)| (name.into(), value.into()));
        self.environment.extend(variables);
        self
    }

    /// The name of the member, and the value of `--initial-cluster`.
    pub fn member_of(self, name: &str, initial_cluster: &str) -> Setup {
        Setup { name: name.to_owned(), initial_cluster: initial_cluster.to_owned(), ..self }
    }

    /// The working directory, which the caller removes.
    pub fn folder(self, folder: &Path) -> Setup {
        Setup { folder: Some(folder.to_owned()), ..self }
    }

    /// The default is `data` in the working directory.
    pub fn data_dir(self, data_dir: impl Into<PathBuf>) -> Setup {
        Setup { data_dir: data_dir.into(), ..self }
    }

    /// Ports that the caller has reserved.
    pub fn ports(self, client: u16, peer: u16) -> Setup {
        Setup { ports: Some(Ports { client, peer }), ..self }
    }

    /// The URL for clients has `https`. The certificates are flags.
    pub fn client_tls(self) -> Setup {
        Setup { client_scheme: "https", ..self }
    }

    /// The URL for other members has `https`.
    pub fn peer_tls(self) -> Setup {
        Setup { peer_scheme: "https", ..self }
    }

    /// Other members use this URL, for example that of a proxy.
    pub fn advertise_peer_url(self, url: &str) -> Setup {
        Setup { advertised_peer_url: Some(url.to_owned()), ..self }
    }

    /// Gives a single member the same ids on any ports: they are computed from its name and its advertised URL.
    pub fn constant_ids(self) -> Setup {
        self.advertise_peer_url("http://127.0.0.1:2380")
    }

    /// A shell runs this line, for example `ulimit -n 100`, and then becomes the member.
    pub fn after_shell_line(self, line: &str) -> Setup {
        Setup { shell_line: Some(line.to_owned()), ..self }
    }

    /// Discards the log once the member is ready, so that a long run needs no memory for it.
    pub fn without_log(self) -> Setup {
        Setup { keeps_log: false, ..self }
    }

    pub fn ready_timeout(self, ready_timeout: Duration) -> Setup {
        Setup { ready_timeout, ..self }
    }

    /// Starts the member and waits until it is ready.
    ///
    /// # Panics
    /// If it does not become ready.
    pub fn start(self) -> Member {
        self.try_start().unwrap_or_else(|error| panic!("{error}"))
    }

    /// # Errors
    /// If it does not become ready.
    pub fn try_start(self) -> Result<Member, ServeError> {
        despite_unusable_ports(|| {
            let mut member = self.clone().build();
            member.try_serve().map(|()| member)
        })
    }

    /// Starts the members of [`Setup::build_cluster`] and waits until they are ready.
    ///
    /// # Panics
    /// If one does not become ready.
    pub fn start_cluster(self, count: usize) -> Vec<Member> {
        self.try_start_cluster(count).unwrap_or_else(|error| panic!("{error}"))
    }

    /// # Errors
    /// If one does not become ready.
    pub fn try_start_cluster(self, count: usize) -> Result<Vec<Member>, ServeError> {
        despite_unusable_ports(|| {
            let mut members = self.clone().build_cluster(count);
            serve_all(&mut members).map(|()| members)
        })
    }

    /// The members of a new cluster, not started yet. They are called `m0`, `m1` and so on, and so are their data directories.
    pub fn build_cluster(self, count: usize) -> Vec<Member> {
        let shared = self.with_folder();
        let build = |index| {
            let name = format!("m{index}");
            let data_dir = shared.data_dir.with_file_name(&name);
            Setup { name, data_dir, ..shared.clone() }.build()
        };
        let mut members: Vec<Member> = (0..count).map(build).collect();
        let entries: Vec<String> = members.iter().map(Member::cluster_entry).collect();
        for member in &mut members {
            member.setup.initial_cluster = entries.join(",");
        }
        members
    }

    /// A member that is not started yet. It keeps its ports and its directory over restarts.
    pub fn build(self) -> Member {
        let mut setup = self.with_folder();
        let ports = *setup.ports.get_or_insert_with(|| {
            let block = setup.own_ports.insert(Arc::new(PortBlock::of(2)));
            Ports { client: block.port(0), peer: block.port(1) }
        });
        Member::new(setup, ports)
    }

    fn with_folder(self) -> Setup {
        if self.folder.is_some() {
            return self;
        }
        let own = Arc::new(tempfile::tempdir().expect("make a temporary directory"));
        Setup { folder: Some(own.path().to_owned()), _own_folder: Some(own), ..self }
    }
}

/// What the setup says about a member that was built with it.
impl Member {
    /// The working directory.
    pub fn folder(&self) -> &Path {
        self.setup.folder.as_deref().expect("chosen when it was built")
    }

    pub fn data_dir(&self) -> PathBuf {
        self.folder().join(&self.setup.data_dir)
    }

    pub fn client_url(&self) -> String {
        format!("{}://{}", self.setup.client_scheme, self.client)
    }

    /// The URL that other members use.
    pub fn peer_url(&self) -> String {
        self.setup.advertised_peer_url.clone().unwrap_or_else(|| self.listen_peer_url())
    }

    /// Its part of `--initial-cluster`.
    pub fn cluster_entry(&self) -> String {
        format!("{}={}", self.setup.name, self.peer_url())
    }

    fn listen_peer_url(&self) -> String {
        format!("{}://127.0.0.1:{}", self.setup.peer_scheme, self.peer_port)
    }

    /// The command that starts it, for tests that run it in their own way.
    pub fn command(&self) -> Command {
        let Setup { program, flags, name, data_dir, environment, shell_line, .. } = &self.setup;
        let mut command = match shell_line {
            None => bare(program, self.folder()),
            Some(line) => {
                let mut shell = bare(Path::new("/bin/sh"), self.folder());
                shell.args(["-c", &format!("{line} && exec \"$0\" \"$@\"")]).arg(program);
                shell
            }
        };
        let initial_cluster = match self.setup.initial_cluster.as_str() {
            "" => self.cluster_entry(),
            members => members.to_owned(),
        };
        command.env("RUST_BACKTRACE", "1").envs(environment.iter().cloned());
        command.arg("--data-dir").arg(data_dir).args([
            format!("--name={name}"),
            format!("--listen-client-urls={}", self.client_url()),
            format!("--advertise-client-urls={}", self.client_url()),
            format!("--listen-peer-urls={}", self.listen_peer_url()),
            format!("--initial-advertise-peer-urls={}", self.peer_url()),
            format!("--initial-cluster={initial_cluster}"),
        ]);
        command.args(flags);
        command
    }
}
