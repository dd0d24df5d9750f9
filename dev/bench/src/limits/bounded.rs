//! Each flood against a member with little memory and default limits: it must stay below its limit, and remain alive.
//!
//! The probes with gRPC come from the address of the flood, on a connection that was open before it. The probe with HTTP
//! connects anew from another address, as a kubelet does. A client at that address also puts and watches.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use metastore_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    PutRequest, PutResponse, WatchCreateRequest,
};
use metastore_proto::grpc::health::v1::{HealthCheckRequest, HealthCheckResponse};
use testkit::PATIENCE;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;

use super::Options;
use super::hostile::{Attack, Hostile, free_address, with_tls};
use crate::client::{Connection, method};
use crate::load::{Data, in_order};
use crate::loaded::Loaded;
use crate::report::{Report, Row, units};

const LIMIT_MIB: u32 = 256;
/// With values of 1 KB, the data takes a tenth of the limit.
const KEYS_MAX: u64 = 20_000;
const PROBE_INTERVAL: Duration = Duration::from_millis(50);
const OTHER_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const LEASE: LeaseGrantRequest = LeaseGrantRequest { id: 1, ttl: 3600 };

pub(super) async fn measure(options: &Options, report: &mut Report<'_>) -> Result<()> {
    let mut failure_count = 0;
    for kind in options.attacks() {
        let tls_address = free_address();
        let limit = format!("--max-memory-bytes={}", LIMIT_MIB << 20);
        let mut program = options.server.clone().with_flag(&limit);
        let mut http_address = None;
        if matches!(kind, Hostile::NewHandshakes | Hostile::HalfHandshakes) {
            // With this address for HTTP, the one for clients serves only gRPC.
            let monitoring = *http_address.insert(free_address());
            program = with_tls(program, tls_address)
                .with_flag(&format!("--listen-metrics-urls=http://{monitoring}"));
        }
        let data = Data::new(options.keys.min(KEYS_MAX), 64, options.values());
        let loaded = Loaded::empty(&program, options.folder()?, data)?;
        loaded.put(loaded.data.keys, in_order).await?;
        let address = loaded.server.address;
        let http_address = http_address.unwrap_or(address);
        let connection = Connection::open(address).await?;
        connection.call::<LeaseGrantResponse>(method::LEASE_GRANT, &LEASE).await?;
        let other = Connection::open_from(OTHER_ADDRESS, address).await?;

        let attack = Attack::start(kind, address, tls_address).await?;
        let (end, mut probes, mut failures) =
            (Instant::now() + options.pace().lasting, 0, Vec::new());
        while probes == 0 || Instant::now() < end {
            let both =
                async { tokio::try_join!(probe(&connection, http_address), put_and_watch(&other)) };
            let probed = tokio::time::timeout(PATIENCE, both).await;
            failures.extend(probed.context("no response").and_then(|probed| probed).err());
            probes += 1;
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
        let peak_mib = u32::try_from(loaded.server.peak_resident_bytes()? >> 20)?;
        attack.stop()?;

        let what = format!("peak memory with {}", kind.name());
        let row = Row::at_most(&what, peak_mib.into(), LIMIT_MIB.into(), " MiB", "of the process");
        let is_shown =
            matches!(kind, Hostile::Nobody | Hostile::HalfSentRequests | Hostile::UnreadLists);
        report.add(&row.shown_if(is_shown, units::size(f64::from(peak_mib) * units::MIB)))?;
        let first = failures.first().map(|error| format!(", first {error:#}")).unwrap_or_default();
        let what =
            format!("failed health checks, keep-alives, puts and watches with {}", kind.name());
        let failed = u32::try_from(failures.len())?;
        report.add(&Row::at_most(&what, failed.into(), 0.0, "", &format!("of {probes}{first}")))?;
        failure_count += failures.len();
    }
    let what = "failed health checks and keep-alives in all floods";
    report.add(&Row::plain(what, failure_count.to_string()).shown(failure_count.to_string()))
}

async fn put_and_watch(connection: &Connection) -> Result<()> {
    let put =
        PutRequest { key: "probe".into(), value: vec![b'x'; 2000].into(), ..Default::default() };
    let watcher = WatchCreateRequest { key: put.key.clone(), ..Default::default() };

    let mut events =
        workload::Connection::watch(connection, vec![watcher]).await.context("watch")?;
    connection.call::<PutResponse>(method::PUT, &put).await.context("put")?;
    ensure!(events.watch_response().await.context("event")?.events.len() == 1, "no event");
    Ok(())
}

async fn probe(connection: &Connection, http_address: SocketAddr) -> Result<()> {
    let check = HealthCheckRequest::default();
    connection
        .call::<HealthCheckResponse>(method::HEALTH_CHECK, &check)
        .await
        .context("gRPC health check")?;
    let renewal = LeaseKeepAliveRequest { id: LEASE.id };
    let renewed = connection.call::<LeaseKeepAliveResponse>(method::LEASE_KEEP_ALIVE, &renewal);
    ensure!(renewed.await.context("keep-alive")?.ttl == LEASE.ttl, "the lease has ended");

    let socket = TcpSocket::new_v4()?;
    socket.bind((OTHER_ADDRESS, 0).into())?;
    let mut socket = socket.connect(http_address).await?;
    socket.write_all(b"GET /health HTTP/1.0\r\n\r\n").await?;
    let mut response = String::new();
    socket.read_to_string(&mut response).await.context("/health")?;
    ensure!(response.starts_with("HTTP/1.0 200"), "/health: {response}");
    Ok(())
}
