//! Clients that want to do harm: the latency of others beside them, and the memory that they use.
//!
//! Each kind runs on its own thread during puts at a fixed rate, which are compared with puts alone before and after.
//!
//! The puts have no TLS. The handshakes go to a second address of the same server, which has a generated certificate.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use metastore_proto::etcdserverpb::RangeRequest;
use prost::Message as _;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use testkit::ports::free_ports;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::oneshot;

use super::stalled::resident_mib;
use super::{Options, flood};
use crate::client::method;
use crate::disturbed::alone_us;
use crate::latency::median;
use crate::loaded::Loaded;
use crate::process::Program;
use crate::report::{Report, Row};

/// The maximum ratio of the p99 to that without them.
const P99_RATIO_MAX: f64 = 1.5;
/// The maximum memory for all of one kind.
const GROWTH_MIB_MAX: f64 = 256.0;
/// The same for [`CONNECTIONS_MAX`] open connections: the HTTP/2 library has two buffers of 16 KiB for each.
const CONNECTIONS_MIB_MAX: f64 = 1024.0;

/// Below the number of ports of a client.
const CONNECTIONS_MAX: usize = 20_000;
const HANDSHAKES: usize = 10_000;
const STREAMS: usize = 10_000;
const STREAMS_PER_CONNECTION: usize = 1000;
/// A little less than is allowed.
const HEADER_BYTES: usize = 60_000;
/// The time in which the server opens or closes thousands of connections.
const SETTLE: Duration = Duration::from_secs(1);
/// The longest wait for an idle server, in multiples of [`SETTLE`].
const SETTLE_COUNT_MAX: u32 = 60;
/// How often a thread looks whether it should end.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Connections of one kind: fewer than a server accepts at one endpoint, which depends on how many files it may open.
/// Client and server have the same limit on files.
fn connection_count() -> usize {
    let files = getrlimit(Resource::Nofile).maximum.and_then(|files| usize::try_from(files).ok());
    files.map_or(CONNECTIONS_MAX, |files| files / 4 * 3).min(CONNECTIONS_MAX)
}

/// A free address for [`with_tls`].
pub(super) fn free_address() -> SocketAddr {
    let [port] = free_ports();
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

/// The server for clients that all have the same address, with the limits that the manual advises for untrusted ones.
pub(super) fn for_one_address(server: &Program) -> Program {
    server
        .clone()
        .with_flag(&format!("--max-connections-per-source={}", 2 * CONNECTIONS_MAX))
        .with_flag("--max-useless-frames-per-second=100")
        .with_flag("--max-reset-streams=1000")
}

/// The server with one more address, which has TLS and no gRPC.
pub(super) fn with_tls(server: Program, address: SocketAddr) -> Program {
    server
        .with_flag("--auto-tls")
        .with_flag(&format!("--listen-client-http-urls=https://{address}"))
}

/// The first message of a handshake of TLS.
#[expect(deprecated, reason = "the provider with post-quantum algorithms needs a C library")]
fn client_hello() -> Result<Vec<u8>> {
    let provider = rustls::crypto::ring::default_provider().into();
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth();
    let mut client = rustls::ClientConnection::new(config.into(), "localhost".try_into()?)?;
    let mut message = Vec::new();
    client.write_tls(&mut message)?;
    Ok(message)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Hostile {
    /// Shows the noise of the measurement.
    Nobody,
    IdleConnections,
    HalfOpenConnections,
    /// Handshakes of TLS, while the server computes its answers to them.
    NewHandshakes,
    /// Handshakes of TLS that the server has answered, and the client does not continue.
    HalfHandshakes,
    HalfSentRequests,
    CancelledRequests,
    LongHeaders,
    /// Lists of all keys. Only in the group `bounded`, which has few.
    UnreadLists,
}

pub(super) async fn measure(
    loaded: &Loaded,
    tls_address: SocketAddr,
    options: &Options,
    report: &mut Report<'_>,
) -> Result<()> {
    let pace = options.pace();
    // A first run to fill caches, which is not counted.
    alone_us(loaded, pace).await?;
    for kind in options.attacks().filter(|kind| *kind != Hostile::UnreadLists) {
        let (mut ratios, mut growth_mib) = (Vec::new(), 0f64);
        let mut before_us = alone_us(loaded, pace).await?;
        for _ in 0..options.rounds {
            let before_mib = resident_mib(&loaded.server)?;
            let attack = Attack::start(kind, loaded.server.address, tls_address).await?;
            match kind {
                Hostile::NewHandshakes => {}
                Hostile::HalfHandshakes => wait_until_idle(loaded).await?,
                _ => tokio::time::sleep(SETTLE).await,
            }
            let beside_us = loaded.paced(pace).run().await?.p99_us();
            growth_mib = growth_mib.max(resident_mib(&loaded.server)? - before_mib);
            attack.stop()?;
            wait_until_idle(loaded).await?;
            let after_us = alone_us(loaded, pace).await?;
            // The lower one: a noisy baseline must not hide the effect of the attack.
            ratios.push(beside_us / before_us.min(after_us));
            before_us = after_us;
        }
        let what = format!("p99 of {} put/s during {}", options.rate, kind.name());
        let detail = format!("p99 {before_us:.0} µs alone; {growth_mib:.0} MiB for them");
        report.add(&Row::at_most(&what, median(ratios), P99_RATIO_MAX, "×", &detail))?;
        let mib_max = match kind {
            Hostile::IdleConnections => CONNECTIONS_MIB_MAX,
            _ => GROWTH_MIB_MAX,
        };
        let what = format!("memory for {}", kind.name());
        report.add(&Row::at_most(&what, growth_mib, mib_max, " MiB", "maximum"))?;
    }
    Ok(())
}

/// Waits until the server has opened or closed the connections of an attack.
async fn wait_until_idle(loaded: &Loaded) -> Result<()> {
    for _ in 0..SETTLE_COUNT_MAX {
        let before = loaded.server.processor_time()?;
        tokio::time::sleep(SETTLE).await;
        if loaded.server.processor_time()?.saturating_sub(before) < SETTLE / 10 {
            break;
        }
    }
    Ok(())
}

/// Clients on a thread of their own.
pub(super) struct Attack {
    thread: std::thread::JoinHandle<Result<()>>,
    stop: Arc<AtomicBool>,
}

impl Attack {
    /// Returns when all their connections and streams are open.
    pub(super) async fn start(
        kind: Hostile,
        address: SocketAddr,
        tls_address: SocketAddr,
    ) -> Result<Attack> {
        let limit = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: limit, maximum: limit })?;
        let address = match kind {
            Hostile::NewHandshakes | Hostile::HalfHandshakes => tls_address,
            _ => address,
        };
        let stop = Arc::new(AtomicBool::new(false));
        let (is_ready, ready) = oneshot::channel();
        let is_stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            // Real clients run on other machines. On Linux, this affects only the thread.
            #[cfg(target_os = "linux")]
            rustix::process::nice(10)?;
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(kind.run(address, &is_stopped, is_ready))
        });
        // An error of the thread is returned by `stop`.
        let _ = ready.await;
        Ok(Attack { thread, stop })
    }

    pub(super) fn stop(self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow::anyhow!("the hostile clients panicked"))?
    }
}

impl Hostile {
    pub(super) fn name(self) -> String {
        match self {
            Hostile::Nobody => "no attack".to_owned(),
            Hostile::IdleConnections => format!("{} idle connections", connection_count()),
            Hostile::HalfOpenConnections => {
                format!("{} connections that do not begin", connection_count())
            }
            Hostile::NewHandshakes => format!("{HANDSHAKES} TLS handshakes that begin at once"),
            Hostile::HalfHandshakes => {
                format!("{HANDSHAKES} TLS handshakes that have stopped half way")
            }
            Hostile::HalfSentRequests => format!("{STREAMS} streams with half a request"),
            Hostile::CancelledRequests => "requests that are cancelled at once".to_owned(),
            Hostile::LongHeaders => format!("requests with headers of {HEADER_BYTES} bytes"),
            Hostile::UnreadLists => format!("{STREAMS} lists that are not read"),
        }
    }

    async fn run(
        self,
        address: SocketAddr,
        stop: &AtomicBool,
        is_ready: oneshot::Sender<()>,
    ) -> Result<()> {
        let open = || testkit::grpc::Connection::open(address, 1 << 16);
        match self {
            Hostile::Nobody => wait(stop, is_ready).await,
            Hostile::IdleConnections => {
                let mut connections = Vec::new();
                for _ in 0..connection_count() {
                    connections.push(open().await?);
                }
                wait(stop, is_ready).await;
            }
            Hostile::HalfOpenConnections => {
                let _sockets = open_and_send(address, connection_count(), b"PRI * HTTP").await?;
                wait(stop, is_ready).await;
            }
            Hostile::NewHandshakes | Hostile::HalfHandshakes => {
                let count = HANDSHAKES.min(connection_count());
                let _sockets = open_and_send(address, count, &client_hello()?).await?;
                wait(stop, is_ready).await;
            }
            Hostile::HalfSentRequests | Hostile::UnreadLists => {
                let all =
                    RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
                let all = all.encode_to_vec();
                let mut streams = Vec::new();
                for _ in 0..STREAMS / STREAMS_PER_CONNECTION {
                    let connection = open().await?;
                    for _ in 0..STREAMS_PER_CONNECTION {
                        let is_list = self == Hostile::UnreadLists;
                        let method = if is_list { method::RANGE } else { method::PUT };
                        let mut stream = connection.begin(method, &[]).await?;
                        if is_list {
                            stream.send(&all);
                            stream.close();
                        } else {
                            let whole =
                                testkit::grpc::frame(1000, |frame| frame.resize(1005, b'x'));
                            stream.send_frame(whole.slice(..500), false);
                        }
                        streams.push(stream);
                    }
                }
                wait(stop, is_ready).await;
            }
            Hostile::CancelledRequests | Hostile::LongHeaders => {
                let header_bytes = if self == Hostile::LongHeaders { HEADER_BYTES } else { 0 };
                tokio::select! {
                    error = flood::cancelled_requests(address, header_bytes) => return Err(error),
                    () = wait(stop, is_ready) => {}
                }
            }
        }
        Ok(())
    }
}

/// Opens connections that send only this.
async fn open_and_send(address: SocketAddr, count: usize, bytes: &[u8]) -> Result<Vec<TcpStream>> {
    let mut sockets = Vec::new();
    for _ in 0..count {
        let mut socket = TcpStream::connect(address).await?;
        // The server may have closed it already.
        let _ = socket.write_all(bytes).await;
        sockets.push(socket);
    }
    Ok(sockets)
}

async fn wait(stop: &AtomicBool, is_ready: oneshot::Sender<()>) {
    // The receiver waits for it.
    let _ = is_ready.send(());
    while !stop.load(Ordering::Relaxed) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
