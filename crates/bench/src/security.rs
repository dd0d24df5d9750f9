//! What authentication and encryption cost.
//!
//! ```text
//! four servers with one binary:   plain │ with users │ with encrypted files │ plain, and requests have a token
//! alternately:                    puts, gets …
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

use crate::activity::all_keys;
use crate::client::{Connection, method};
use crate::latency::{Latencies, median};
use crate::load::Data;
use crate::process::{Program, Server, folder, load_average};
use crate::report::{Report, Row};
use crate::values::Values;

const ROLES: usize = 10;
const PERMISSIONS_OF_EACH: usize = 100;
const CLIENTS: usize = 512;
const CONNECTIONS: usize = 16;
const TOKEN_CHARS: usize = 43;
const KEYS: u64 = 10_000;
/// A request may take this much longer with authentication: 97 % of the throughput.
const AUTHENTICATED_MAX: f64 = 1.031;
/// The servers alternate so often, because the speed of a shared machine changes by far more than the limit.
const RUNS_PER_SECOND: u32 = 8;
/// Logins per second.
const LOGINS_MIN: f64 = 1000.0;
/// Clients that try wrong passwords, and the maximum ratio of the p99 of another one to that without them.
const GUESSING: usize = 200;
const P99_RATIO_MAX: f64 = 1.5;
/// Clients that list without a pause, and the keys of a list.
const LISTING: usize = 64;
const LIST_KEYS: i64 = 1000;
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
    /// Exit with 0 even if a limit is exceeded
    #[arg(long)]
    report_only: bool,
}

/// A server, and the connections of the clients.
struct Subject {
    server: Server,
    _folder: TempDir,
    connections: Vec<Connection>,
}

#[derive(Clone, Copy, Debug)]
enum Request {
    Put,
    Get,
    Login,
}

/// What other clients do beside the one that is measured.
#[derive(Clone, Copy, Debug)]
enum Others {
    None,
    Guessing,
    Listing,
}

pub(crate) async fn run(options: &Options, out: &mut dyn Write) -> Result<()> {
    writeln!(out, "load average before: {}\n", load_average())?;
    let key = tempfile::NamedTempFile::new()?;
    std::fs::write(key.path(), "5a".repeat(32))?;
    let encryption = format!("--encryption-key-file={}", key.path().display());
    let plain = Subject::start(&options.server, None).await.context("the plain server")?;
    let with_users =
        Subject::start(&options.server, None).await.context("the server with users")?;
    let with_users = with_users.authenticated().await.context("create users")?;
    let encrypted = Subject::start(&options.server, Some(&encryption)).await;
    let encrypted = encrypted.context("the encrypted server")?;
    // A server without users ignores tokens. This shows what the header alone costs the client and HTTP/2.
    let with_header =
        Subject::start(&options.server, None).await?.with_token(&"x".repeat(TOKEN_CHARS));
    let mut report = Report::new(out)?;
    for request in [Request::Put, Request::Get] {
        let mut samples = [(); 4].map(|()| Vec::new());
        for _ in 0..u64::from(options.rounds) * options.seconds * u64::from(RUNS_PER_SECOND) {
            for (subject, samples) in
                [&plain, &with_users, &encrypted, &with_header].into_iter().zip(&mut samples)
            {
                let lasting = Duration::from_secs(1) / RUNS_PER_SECOND;
                samples.push(subject.time_per_request(request, lasting).await?);
            }
        }
        let factor = |of: usize| {
            median(samples[of].iter().zip(&samples[0]).map(|(time, plain)| time / plain))
        };
        let [factor, encrypted_factor, header_factor] = [1, 2, 3].map(factor);
        let [plain, with_users, encrypted, _] = samples.map(median);
        let name = format!("{request:?}").to_lowercase();
        report.add(&Row::plain(&format!("{name}s"), format!("{:.0}/s", 1.0 / plain)))?;
        let times = |of: f64| format!("{:.0}/s", 1.0 / of);
        let what = format!("time of a {name} with authentication");
        report.add(&Row::at_most(&what, factor, AUTHENTICATED_MAX, "×", &times(with_users)))?;
        let what = format!("time of a {name} with a token that the server ignores");
        report.add(&Row::plain(&what, format!("{header_factor:.2}×")))?;
        let what = format!("time of a {name} with encryption");
        let measured = format!("{encrypted_factor:.2}× ({})", times(encrypted));
        report.add(&Row::plain(&what, measured))?;
    }
    with_users.measure_logins(options, &mut report).await.context("logins")?;
    let missed = report.missed();
    writeln!(out, "\nload average after: {}", load_average())?;
    ensure!(missed == 0 || options.report_only, "limits missed: {missed}");
    Ok(())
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
        Ok(Subject { server, _folder: folder, connections })
    }

    /// Creates users, roles and permissions, enables authentication, and logs in.
    async fn authenticated(self) -> Result<Subject> {
        let connection = &self.connections[0];
        for user in ["root", USER] {
            let (name, password) = (user.to_owned(), USER.to_owned());
            let add = pb::AuthUserAddRequest { name, password, ..Default::default() };
            call::<pb::AuthUserAddResponse>(connection, method::USER_ADD, &add).await?;
        }
        add_role(connection, "root").await?;
        grant_role(connection, "root", "root").await?;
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
        let enable = pb::AuthEnableRequest {};
        call::<pb::AuthEnableResponse>(connection, method::AUTH_ENABLE, &enable).await?;
        let login = pb::AuthenticateRequest { name: USER.to_owned(), password: USER.to_owned() };
        let login: pb::AuthenticateResponse = connection.call(method::AUTHENTICATE, &login).await?;
        Ok(self.with_token(&login.token))
    }

    fn with_token(self, token: &str) -> Subject {
        let connections =
            self.connections.into_iter().map(|connection| connection.with_token(token));
        Subject { connections: connections.collect(), ..self }
    }

    async fn measure_logins(&self, options: &Options, report: &mut Report<'_>) -> Result<()> {
        let lasting = Duration::from_secs(options.seconds);
        let rate = 1.0 / self.time_per_request(Request::Login, lasting).await?;
        let row = Row::plain("logins", format!("{rate:.0}/s"));
        report.add(&row.at_least(rate, LOGINS_MIN, &format!("≥ {LOGINS_MIN}/s")))?;
        for (others, name) in [
            (Others::Guessing, format!("{GUESSING} clients with wrong passwords")),
            (
                Others::Listing,
                format!("{LISTING} clients of another user that list {LIST_KEYS} keys"),
            ),
        ] {
            let mut ratios = Vec::new();
            for _ in 0..options.rounds {
                let alone_us = self.p99_us_beside(Others::None, lasting).await?;
                ratios.push(self.p99_us_beside(others, lasting).await? / alone_us);
            }
            let what = format!("p99 of puts beside {name}");
            report.add(&Row::at_most(
                &what,
                median(ratios),
                P99_RATIO_MAX,
                "×",
                "one client puts",
            ))?;
        }
        Ok(())
    }

    /// The p99 of the puts of one client.
    async fn p99_us_beside(&self, others: Others, lasting: Duration) -> Result<f64> {
        let data = Data::new(KEYS, 32, Values::like_objects(256));
        let settle = if let Others::None = others { Duration::ZERO } else { lasting };
        let (address, end) = (self.server.address, Instant::now() + settle + lasting);
        let range = pb::RangeRequest { limit: LIST_KEYS, ..all_keys(&data) };
        // On a thread of their own, so that the other client does not wait for them.
        let others = std::thread::spawn(move || {
            // Real clients run on other machines. On Linux, this affects only the thread.
            #[cfg(target_os = "linux")]
            rustix::process::nice(10)?;
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            match others {
                Others::None => Ok(()),
                Others::Guessing => runtime.block_on(guess(address, GUESSING, end)),
                Others::Listing => runtime.block_on(list(address, range, end)),
            }
        });
        // The limits allow a burst at the start of a flood.
        tokio::time::sleep(settle).await;
        let (mut latencies, mut turn) = (Latencies::new(), 0);
        while Instant::now() < end {
            let begin = Instant::now();
            send(&self.connections[0], Request::Put, &data, data.scattered(turn)).await?;
            latencies.record(begin.elapsed());
            turn += 1;
        }
        others.join().map_err(|_| anyhow::anyhow!("the other clients panicked"))??;
        Ok(latencies.p99_us())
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
        Request::Login => {
            let login =
                pb::AuthenticateRequest { name: USER.to_owned(), password: USER.to_owned() };
            call::<pb::AuthenticateResponse>(connection, method::AUTHENTICATE, &login).await?;
        }
    }
    Ok(())
}

/// Tries a wrong password again and again with each client.
async fn guess(address: SocketAddr, clients: usize, end: Instant) -> Result<()> {
    let connections = connect(address).await?;
    let mut guessing = JoinSet::new();
    for client in 0..clients {
        let connection = connections[client % CONNECTIONS].clone();
        guessing.spawn(async move {
            let mut attempt = 0_u64;
            while Instant::now() < end {
                // Other names, because attempts for the same one have to wait.
                let (name, password) = (format!("{client} {attempt}"), "wrong".to_owned());
                let login = pb::AuthenticateRequest { name, password };
                // Refused: there is no such user, or too many passwords wait.
                let _ = call::<pb::AuthenticateResponse>(&connection, method::AUTHENTICATE, &login)
                    .await;
                attempt += 1;
            }
        });
    }
    guessing.join_all().await;
    Ok(())
}

/// Lists again and again as the user root.
async fn list(address: SocketAddr, range: pb::RangeRequest, end: Instant) -> Result<()> {
    let connections = connect(address).await?;
    let login = pb::AuthenticateRequest { name: "root".to_owned(), password: USER.to_owned() };
    let login: pb::AuthenticateResponse = connections[0].call(method::AUTHENTICATE, &login).await?;
    let mut listing = JoinSet::new();
    for connection in connections.iter().cycle().take(LISTING) {
        let (connection, range) = (connection.clone().with_token(&login.token), range.clone());
        listing.spawn(async move {
            while Instant::now() < end {
                connection.begin(method::RANGE, &range, true).await?.drain(&mut 0).await?;
            }
            Ok(())
        });
    }
    listing.join_all().await.into_iter().collect()
}

async fn connect(address: SocketAddr) -> Result<Vec<Connection>> {
    let mut connections = Vec::with_capacity(CONNECTIONS);
    for _ in 0..CONNECTIONS {
        connections.push(Connection::open(address).await?);
    }
    Ok(connections)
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
