//! The peak memory of a member with data larger than memory, during writes, lists, a watch of the whole history, a
//! snapshot, a compaction and restarts.
//!
//! ```text
//! put 5 GB ─▶ list (stream, pages, count) ─▶ watch from 1 ─▶ snapshot ─▶ restart ─▶ kill, restart
//!       └──────── peak resident memory of each process, against one limit ────────────┘
//! ```
//!
//! Only the memory has a limit; the table contains durations as well. The file cache of the kernel does not count
//! and is not emptied.

use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    RangeRequest, RangeResponse, SnapshotRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use workload::Values;

use crate::activity::{all_keys, compact, list_pages};
use crate::client::{Connection, method};
use crate::load::{Data, in_order, put_all};
use crate::process::{Program, Server, folder};
use crate::report::{Report, Row, Table, units};

/// Single keys read after a start.
const GETS: u64 = 20_000;
/// The manual shows the peak memory after this step, which covers the steps before it.
const LAST_READS: &str = "a watch and a snapshot";

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    /// The binary of the server and its flags
    #[arg(long)]
    server: Program,
    /// Total size of the values
    #[arg(long, default_value_t = 5_000_000_000)]
    bytes: u64,
    /// Bytes of a value
    #[arg(long, default_value_t = 16 << 10, value_parser = clap::value_parser!(u32).range(8..))]
    value_bytes: u32,
    /// Maximum resident memory of the server in MiB
    #[arg(long, default_value_t = 1000)]
    limit_mib: u64,
    /// Folder for the data; the default is that for temporary files
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Exit with 0 even if the limit is exceeded
    #[arg(long)]
    report_only: bool,
}

/// Runs all measurements, and fails if the limit is exceeded.
pub(crate) async fn run(options: &Options, out: &mut dyn Write, table: &mut Table) -> Result<()> {
    let folder = folder(options.dir.as_deref())?;
    let values = Values::like_objects(usize::try_from(options.value_bytes)?);
    let keys = options.bytes.div_ceil(u64::from(options.value_bytes));
    let large =
        Large { options, data: Data::new(keys, 32, values), path: folder.path().join("data") };
    let mut report = Report::new(out, table)?;
    large.load_and_read(&mut report).await?;
    large.restart_and_compact(&mut report).await?;
    large.restart_after_kill(&mut report).await?;
    ensure!(
        report.missed() == 0 || options.report_only,
        "{} limits were exceeded",
        report.missed()
    );
    Ok(())
}

struct Large<'a> {
    options: &'a Options,
    data: Data,
    path: PathBuf,
}

impl Large<'_> {
    fn start(&self) -> Result<Server> {
        Server::start(&self.options.server, &self.path)
    }

    /// Writes all keys and reads them in all ways.
    async fn load_and_read(&self, report: &mut Report<'_>) -> Result<()> {
        let (server, data) = (self.start()?, &self.data);
        let begin = Instant::now();
        put_all(server.address, data, data.keys, in_order).await?;
        let what = format!("{} puts of {} bytes", data.keys, self.options.value_bytes);
        report.add(&shown_duration(&what, begin.elapsed()))?;
        self.memory(report, &server, "loading")?;

        let connection = Connection::open(server.address).await?;
        let begin = Instant::now();
        let mut bytes = 0;
        let list = connection.begin(method::RANGE_STREAM, &all_keys(data), true).await?;
        list.drain(&mut bytes).await?;
        self.complete(bytes, "the streamed list")?;
        add_duration(report, "a streamed list of everything", begin)?;
        let begin = Instant::now();
        let mut bytes = 0;
        list_pages(&connection, data, &mut bytes).await?;
        self.complete(bytes, "the paginated list")?;
        add_duration(report, "a list in pages of 500", begin)?;
        self.count(&connection, report).await?;
        self.memory(report, &server, "listing")?;

        let begin = Instant::now();
        self.watch(&connection).await?;
        add_duration(report, "a watch of everything that was written", begin)?;
        let begin = Instant::now();
        let mut bytes = 0;
        let snapshot = SnapshotRequest::default();
        let snapshot = connection.begin(method::SNAPSHOT, &snapshot, true).await?;
        snapshot.drain(&mut bytes).await?;
        self.complete(bytes, "the snapshot")?;
        report.add(&shown_duration("a snapshot", begin.elapsed()))?;
        self.memory(report, &server, LAST_READS)?;
        server.stop()
    }

    /// Starts after a clean stop, reads random keys, overwrites a tenth of them and compacts.
    async fn restart_and_compact(&self, report: &mut Report<'_>) -> Result<()> {
        let (server, data) = (self.start()?, &self.data);
        report.add(&Row::plain("start after a stop", format!("{:.2?}", server.started_in)))?;
        let connection = Connection::open(server.address).await?;
        let begin = Instant::now();
        for turn in 0..GETS {
            let key = data.key(data.scattered(turn));
            let get = RangeRequest { key, ..RangeRequest::default() };
            let found: RangeResponse = connection.call(method::RANGE, &get).await?;
            ensure!(found.count == 1, "key {turn} is not there");
        }
        let each = begin.elapsed() / u32::try_from(GETS)?;
        report.add(&Row::plain("a get of a random key, one at a time", format!("{each:.1?}")))?;
        put_all(server.address, data, data.keys / 10, Data::scattered).await?;
        let took = compact(&connection, data).await?;
        report.add(&Row::plain("compaction of a tenth", format!("{took:.2?}")))?;
        self.memory(report, &server, "a start, gets, a tenth written anew and compacted")?;
        // This kills the process.
        drop(server);
        Ok(())
    }

    /// Starts after a kill, which replays the log after the last flush.
    async fn restart_after_kill(&self, report: &mut Report<'_>) -> Result<()> {
        let server = self.start()?;
        report.add(&shown_duration("restart after a kill", server.started_in))?;
        let connection = Connection::open(server.address).await?;
        self.count(&connection, report).await?;
        self.memory(report, &server, "a start after a kill")?;
        server.stop()
    }

    async fn count(&self, connection: &Connection, report: &mut Report<'_>) -> Result<()> {
        let begin = Instant::now();
        let count = RangeRequest { count_only: true, ..all_keys(&self.data) };
        let counted: RangeResponse = connection.call(method::RANGE, &count).await?;
        ensure!(counted.count == i64::try_from(self.data.keys)?, "{} keys", counted.count);
        add_duration(report, "counting all keys", begin)
    }

    /// Watches from the first revision. Each key was written once.
    async fn watch(&self, connection: &Connection) -> Result<()> {
        let all = all_keys(&self.data);
        let create = WatchCreateRequest {
            key: all.key,
            range_end: all.range_end,
            start_revision: 1,
            ..WatchCreateRequest::default()
        };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut responses = connection.begin(method::WATCH, &create, false).await?;
        let mut events = 0;
        while events < self.data.keys {
            let response: WatchResponse = responses.message().await?.context("the watch ended")?;
            ensure!(!response.canceled, "the watch was canceled: {}", response.cancel_reason);
            events += response.events.len() as u64;
        }
        Ok(())
    }

    fn complete(&self, bytes: u64, what: &str) -> Result<()> {
        let least = self.data.keys * u64::from(self.options.value_bytes);
        ensure!(bytes >= least, "{what} has {bytes} bytes, and the values alone {least}");
        Ok(())
    }

    #[expect(clippy::cast_precision_loss, reason = "for people")]
    fn memory(&self, report: &mut Report<'_>, server: &Server, after: &str) -> Result<()> {
        let peak = server.peak_resident_bytes()? as f64 / f64::from(1 << 20);
        let now = server.resident_bytes()? / (1 << 20);
        let what = format!("peak resident memory after {after}");
        let detail = format!("{now} MiB now");
        let row = Row::at_most(&what, peak, self.options.limit_mib as f64, " MiB", &detail);
        report.add(&row.shown_if(after == LAST_READS, units::size(peak * units::MIB)))
    }
}

fn add_duration(report: &mut Report<'_>, what: &str, begin: Instant) -> Result<()> {
    let took: Duration = begin.elapsed();
    report.add(&Row::plain(what, format!("{took:.2?}")))
}

fn shown_duration(what: &str, took: Duration) -> Row {
    Row::plain(what, format!("{took:.2?}")).shown(units::time(took.as_secs_f64()))
}
