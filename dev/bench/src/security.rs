//! What authentication and encryption cost.
//!
//! ```text
//! authentication   one server:  on off │ off on │ on off │ …     the median of the ratios of the pairs
//! encryption       the same with two servers
//! ```
//!
//! The user has ten roles with a hundred permissions each, and the last one of the last role covers the keys of the benchmark.

use std::io::Write;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use metastore_proto::authpb::Permission;
use metastore_proto::etcdserverpb as pb;
use prost::Message;
use tempfile::TempDir;
use tokio::task::JoinSet;
use workload::Values;

use crate::client::{Connection, method};
use crate::latency::median;
use crate::load::Data;
use crate::process::{Program, Server, folder, load_average};
use crate::report::{Report, Row, Table, units};

const ROLES: usize = 10;
const PERMISSIONS_OF_EACH: usize = 100;
const CLIENTS: usize = 512;
const CONNECTIONS: usize = 16;
const KEYS: u64 = 10_000;
/// A request may take this much longer with authentication: 97 % of the throughput.
const AUTHENTICATED_MAX: f64 = 1.031;
/// The two sides alternate so often, because the speed of a shared machine changes by far more than the limit.
const RUNS_PER_SECOND: u32 = 8;
const RUN: Duration = Duration::from_millis(1000 / RUNS_PER_SECOND as u64);
/// The user and its password.
const USER: &str = "bench";

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    /// The server: a binary with flags
    #[arg(long)]
    server: Program,
    /// Duration of each round
    #[arg(long, default_value_t = 4)]
    seconds: u64,
    /// Number of repetitions, whose median is reported
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// The groups to measure, separated by commas; all by default
    #[arg(long, value_delimiter = ',')]
    only: Vec<Group>,
    /// Exit with 0 even if a limit is exceeded
    #[arg(long)]
    report_only: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Group {
    Authentication,
    Encryption,
}

impl Options {
    fn includes(&self, group: Group) -> bool {
        self.only.is_empty() || self.only.contains(&group)
    }
}

/// A server, and the connections of the clients.
struct Subject {
    server: Server,
    _folder: TempDir,
    connections: Vec<Connection>,
    is_authenticated: bool,
}

#[derive(Clone, Copy, Debug)]
enum Request {
    Put,
    Get,
}

pub(crate) async fn run(options: &Options, out: &mut dyn Write, table: &mut Table) -> Result<()> {
    writeln!(out, "load average before: {}\n", load_average())?;
    let mut with_users = Subject::start(&options.server, None).await?;
    with_users.add_users().await.context("create users")?;
    let mut report = Report::new(out, table)?;
    if options.includes(Group::Authentication) {
        with_users.measure_authentication(options, &mut report).await.context("authentication")?;
    }
    if options.includes(Group::Encryption) {
        measure_encryption(options, &mut report).await.context("encryption")?;
    }
    let missed = report.missed();
    writeln!(out, "\nload average after: {}", load_average())?;
    ensure!(missed == 0 || options.report_only, "limits missed: {missed}");
    Ok(())
}

async fn measure_encryption(options: &Options, report: &mut Report<'_>) -> Result<()> {
    let key = tempfile::NamedTempFile::new()?;
    std::fs::write(key.path(), "5a".repeat(32))?;
    let flag = format!("--encryption-key-file={}", key.path().display());
    let plain = Subject::start(&options.server, None).await?;
    let encrypted = Subject::start(&options.server, Some(&flag)).await?;
    for request in [Request::Put, Request::Get] {
        let run = async |is_on| {
            if is_on { &encrypted } else { &plain }.time_per_request(request, RUN).await
        };
        let Cost { factor, detail } = Cost::measure(options, run).await?;
        let what = format!("time of a {request:?} with encryption");
        let row = Row::plain(&what, format!("{factor:.2}× ({detail})"));
        report.add(&row.shown(units::change(factor)))?;
    }
    Ok(())
}

/// The time of a request with a feature, divided by that without it.
struct Cost {
    factor: f64,
    detail: String,
}

impl Cost {
    /// `run` returns the time of a request with the feature on or off. Each of them goes first in half of the pairs.
    async fn measure(
        options: &Options,
        mut run: impl AsyncFnMut(bool) -> Result<f64>,
    ) -> Result<Cost> {
        let runs = u64::from(options.rounds) * options.seconds * u64::from(RUNS_PER_SECOND);
        let (mut ratios, mut times_off) = (Vec::new(), Vec::new());
        for is_on_first in (0..runs).map(|run| run % 2 == 0) {
            let (first, second) = (run(is_on_first).await?, run(!is_on_first).await?);
            let (on, off) = if is_on_first { (first, second) } else { (second, first) };
            ratios.push(on / off);
            times_off.push(off);
        }
        let factor = median(ratios);
        let detail = format!("{:.1} % of {:.0}/s", 100.0 / factor, 1.0 / median(times_off));
        Ok(Cost { factor, detail })
    }
}

impl Subject {
    async fn start(program: &Program, flag: Option<&str>) -> Result<Subject> {
        let folder = folder(None)?;
        let program = match flag {
            Some(flag) => program.clone().with_flag(flag),
            None => program.clone(),
        };
        let server = Server::start(&program, folder.path())?;
        let connections = connect(server.address).await?;
        Ok(Subject { server, _folder: folder, connections, is_authenticated: false })
    }

    /// Creates users, roles and permissions.
    async fn add_users(&self) -> Result<()> {
        let connection = &self.connections[0];
        add_root_and(connection, USER).await?;
        for role in 0..ROLES {
            let name = format!("role-{role}");
            add_role(connection, &name).await?;
            for number in 0..PERMISSIONS_OF_EACH {
                let is_last = (role, number) == (ROLES - 1, PERMISSIONS_OF_EACH - 1);
                let folder =
                    if is_last { "k".to_owned() } else { format!("other/{role}/{number}") };
                grant_permission(connection, &name, &folder).await?;
            }
            grant_role(connection, USER, &name).await?;
        }
        Ok(())
    }

    /// Enables authentication and logs in, or disables it. Without it, requests have no token.
    async fn set_authentication(&mut self, is_on: bool) -> Result<()> {
        let connection = Connection::open(self.server.address).await?;
        let enable = pb::AuthEnableRequest {};
        // It is enabled also before a run without it, so that the same commands precede each run.
        if !self.is_authenticated {
            call::<pb::AuthEnableResponse>(&connection, method::AUTH_ENABLE, &enable).await?;
        }
        self.is_authenticated = is_on;
        let connections = connect(self.server.address).await?;
        if is_on {
            let token = log_in(&connection, USER).await?;
            let with_token = connections.into_iter().map(|one| one.with_token(&token));
            self.connections = with_token.collect::<Result<_>>()?;
        } else {
            disable_authentication(&connection).await?;
            self.connections = connections;
        }
        Ok(())
    }

    /// Uses one process for both sides: two equal servers can differ by more than the limit.
    async fn measure_authentication(
        &mut self,
        options: &Options,
        report: &mut Report<'_>,
    ) -> Result<()> {
        for request in [Request::Put, Request::Get] {
            let run = async |is_on| {
                self.set_authentication(is_on).await?;
                self.time_per_request(request, RUN).await
            };
            let Cost { factor, detail } = Cost::measure(options, run).await?;
            let what = format!("time of a {request:?} with authentication");
            let row = Row::at_most(&what, factor, AUTHENTICATED_MAX, "×", &detail);
            report.add(&row.shown(units::change(factor)))?;
        }
        Ok(())
    }

    /// Seconds, when every client sends the next request after the answer to the last one.
    async fn time_per_request(&self, request: Request, lasting: Duration) -> Result<f64> {
        let data = Data::new(KEYS, 32, Values::like_objects(256));
        let begin = Instant::now();
        let end = begin + lasting;
        let mut clients = JoinSet::new();
        for client in 0..CLIENTS {
            let connection = self.connections[client % CONNECTIONS].clone();
            let (data, mut turn) = (data.clone(), client as u64);
            clients.spawn(async move {
                let mut count = 0_u32;
                while Instant::now() < end {
                    send(&connection, request, &data, data.scattered(turn)).await?;
                    turn += CLIENTS as u64;
                    count += 1;
                }
                anyhow::Ok(count)
            });
        }
        let mut count = 0;
        while let Some(client) = clients.join_next().await {
            count += client??;
        }
        Ok(begin.elapsed().as_secs_f64() / f64::from(count))
    }
}

async fn send(connection: &Connection, request: Request, data: &Data, key: u64) -> Result<()> {
    match request {
        Request::Put => {
            connection.call::<pb::PutResponse>(method::PUT, &data.put(key, Duration::ZERO)).await?;
        }
        Request::Get => {
            let range = pb::RangeRequest { key: data.key(key), ..Default::default() };
            connection.call::<pb::RangeResponse>(method::RANGE, &range).await?;
        }
    }
    Ok(())
}

/// Returns a token.
pub(crate) async fn log_in(connection: &Connection, name: &str) -> Result<String> {
    let login = pb::AuthenticateRequest { name: name.to_owned(), password: USER.to_owned() };
    let login: pb::AuthenticateResponse = connection.call(method::AUTHENTICATE, &login).await?;
    Ok(login.token)
}

async fn connect(address: SocketAddr) -> Result<Vec<Connection>> {
    let mut connections = Vec::with_capacity(CONNECTIONS);
    for _ in 0..CONNECTIONS {
        connections.push(Connection::open(address).await?);
    }
    Ok(connections)
}

/// Enables authentication, with a user who may read and write below each of these folders.
pub(crate) async fn restrict(
    connection: &Connection,
    user: &str,
    folders: &[String],
) -> Result<()> {
    add_root_and(connection, user).await?;
    add_role(connection, user).await?;
    for folder in folders {
        grant_permission(connection, user, folder).await?;
    }
    grant_role(connection, user, user).await?;
    call::<pb::AuthEnableResponse>(connection, method::AUTH_ENABLE, &pb::AuthEnableRequest {}).await
}

pub(crate) async fn disable_authentication(connection: &Connection) -> Result<()> {
    let root = connection.clone().with_token(&log_in(connection, "root").await?)?;
    call::<pb::AuthDisableResponse>(&root, method::AUTH_DISABLE, &pb::AuthDisableRequest {}).await
}

async fn add_root_and(connection: &Connection, user: &str) -> Result<()> {
    for user in ["root", user] {
        let (name, password) = (user.to_owned(), USER.to_owned());
        let add = pb::AuthUserAddRequest { name, password, ..Default::default() };
        call::<pb::AuthUserAddResponse>(connection, method::USER_ADD, &add).await?;
    }
    add_role(connection, "root").await?;
    grant_role(connection, "root", "root").await
}

async fn add_role(connection: &Connection, role: &str) -> Result<()> {
    let add = pb::AuthRoleAddRequest { name: role.to_owned() };
    call::<pb::AuthRoleAddResponse>(connection, method::ROLE_ADD, &add).await
}

/// Permits reads and writes below `folder`.
async fn grant_permission(connection: &Connection, role: &str, folder: &str) -> Result<()> {
    let (key, range_end) = (format!("{folder}/"), format!("{folder}0"));
    let perm = Permission { perm_type: 2, key: key.into(), range_end: Bytes::from(range_end) };
    let grant = pb::AuthRoleGrantPermissionRequest { name: role.to_owned(), perm: Some(perm) };
    call::<pb::AuthRoleGrantPermissionResponse>(connection, method::ROLE_GRANT_PERMISSION, &grant)
        .await
}

async fn grant_role(connection: &Connection, user: &str, role: &str) -> Result<()> {
    let grant = pb::AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() };
    call::<pb::AuthUserGrantRoleResponse>(connection, method::USER_GRANT_ROLE, &grant).await
}

async fn call<R: Message + Default>(
    connection: &Connection,
    method: &'static str,
    request: &impl Message,
) -> Result<()> {
    connection.call::<R>(method, request).await.map(drop)
}
