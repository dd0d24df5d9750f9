//! Counts what a serializable get writes to memory that the gets of other threads write too.
//!
//! Such a write moves a cache line between cores, which two cores hardly feel. So this follows two
//! threads through every instruction, from their wake-up until they sleep again, and compares the
//! addresses. That includes the polls of their connections. Both clients have one address, and read
//! different keys.

#[cfg(target_arch = "x86_64")]
mod tracer;

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use metastore_proto::etcdserverpb as pb;

use crate::client::{Connection, Header, method};
use crate::keyspaces::puts::create_keyspaces;
use crate::process::{Program, folder};
use crate::report::{Report, Row, Table};
use crate::security::{log_in, restrict};

const WRITES_MAX: f64 = 8.0;
/// The first requests of a thread or a connection fill its caches.
const WARM_UP_GETS: usize = 20;
/// Of each thread. A timer of the member can add a write to one of them.
const TRACED_GETS: usize = 3;

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    /// The binary, which may be followed by flags
    #[arg(long)]
    server: Program,
    /// Also lists the function of each shared write; needs addr2line
    #[arg(long)]
    list: bool,
    /// Exit with 0 even if a limit is exceeded
    #[arg(long)]
    report_only: bool,
}

/// One instruction that has written to memory.
#[derive(Clone, Copy, Debug)]
struct MemoryWrite {
    instruction: u64,
    /// The address, rounded down to 8 bytes.
    word: u64,
    /// Every lock is taken with a compare-and-swap.
    may_lock: bool,
}

struct Reader {
    connection: Connection,
    headers: Vec<Header>,
    key: &'static str,
}

/// # Errors
/// A limit is exceeded, or a measurement has failed.
pub(crate) async fn run(options: &Options, out: &mut dyn Write, table: &mut Table) -> Result<()> {
    let folder = folder(None)?;
    // A traced request is slow, and must not be logged for that.
    let flags = "--engine=memory --client-threads=2 --warning-unary-request-duration=1h --warning-apply-duration=1h";
    let member =
        options.server.setup(&folder.path().join("data")).flags(flags.split(' ')).try_start()?;
    let process = member.process().id();

    let measure = async |header: Option<Header>| {
        let first =
            Reader::new(Connection::open(member.client).await?, header.clone(), "/k/a").await?;
        let second = Reader::new(Connection::open(member.client).await?, header, "/k/b").await?;
        shared_writes(process, &[first, second]).await
    };

    let anonymous = measure(None).await?;
    let of_tenant = measure(create_keyspaces(member.client, 1).await?.remove(0).0).await?;

    let admin = Connection::open(member.client).await?;
    restrict(&admin, "reader", &["/k".to_owned()]).await?;
    let of_user =
        measure(Some(("token".to_owned(), log_in(&admin, "reader").await?.into()))).await?;

    let gets = [
        ("a get", anonymous, Some(WRITES_MAX)),
        ("a get by a user", of_user, Some(WRITES_MAX)),
        ("a get in a tenant", of_tenant, None),
    ];
    let mut report = Report::new(out, table)?;
    for (what, writes, writes_max) in &gets {
        let locks = locks(writes);
        report.add(&row(&format!("shared writes of {what}"), writes.len(), *writes_max)?)?;
        report.add(&row(&format!("shared locks of {what}"), locks, Some(0.0))?)?;
    }

    let missed = report.missed();
    for (what, writes, _) in gets.iter().filter(|_| options.list) {
        writeln!(out, "\n{what}:\n{}", functions(process, writes)?)?;
    }
    ensure!(missed == 0 || options.report_only, "limits missed: {missed}");
    Ok(())
}

/// A lock is taken, and later released at the same address. A rate limit writes only once.
fn locks(writes: &[MemoryWrite]) -> usize {
    let mut held = BTreeSet::new();
    let mut released = 0;
    for write in writes {
        if held.remove(&write.word) {
            released += 1;
        } else if write.may_lock {
            held.insert(write.word);
        }
    }
    released
}

fn row(what: &str, count: usize, limit: Option<f64>) -> Result<Row> {
    let row = Row::plain(what, count.to_string()).shown(count.to_string());
    Ok(match limit {
        Some(limit) => row.limited(u32::try_from(count)?.into(), limit, &format!("≤ {limit}")),
        None => row,
    })
}

impl Reader {
    async fn new(
        connection: Connection,
        header: Option<Header>,
        key: &'static str,
    ) -> Result<Reader> {
        let reader = Reader { connection, headers: header.into_iter().collect(), key };
        let put =
            pb::PutRequest { key: key.into(), value: vec![0; 1000].into(), ..Default::default() };
        reader.connection.call_with::<pb::PutResponse>(method::PUT, &reader.headers, &put).await?;

        for _ in 0..WARM_UP_GETS {
            reader.get().await?;
        }
        Ok(reader)
    }

    async fn get(&self) -> Result<()> {
        let get =
            pb::RangeRequest { key: self.key.into(), serializable: true, ..Default::default() };
        let found: pb::RangeResponse =
            self.connection.call_with(method::RANGE, &self.headers, &get).await?;

        ensure!(found.kvs.len() == 1, "a key is missing");
        Ok(())
    }
}

/// The writes of the median get of one thread to words that any get of the other has written.
async fn shared_writes(process: u32, readers: &[Reader; 2]) -> Result<Vec<MemoryWrite>> {
    let mut gets = Vec::new();
    let mut others = BTreeSet::new();
    for _ in 0..TRACED_GETS {
        gets.push(trace_get(thread_named(process, "client-0")?, readers).await?);
        let other = trace_get(thread_named(process, "client-1")?, readers).await?;
        others.extend(other.iter().map(|write| write.word));
    }

    for writes in &mut gets {
        writes.retain(|write| others.contains(&write.word));
    }
    gets.sort_by_key(Vec::len);
    Ok(gets.swap_remove(TRACED_GETS / 2))
}

/// One of the `readers` has its connection on this thread.
#[cfg(target_arch = "x86_64")]
async fn trace_get(thread: i32, readers: &[Reader; 2]) -> Result<Vec<MemoryWrite>> {
    let (attached, has_attached) = tokio::sync::oneshot::channel();
    let traced = tokio::task::spawn_blocking(move || tracer::trace_response(thread, attached));

    if has_attached.await.is_ok() {
        for reader in readers {
            reader.get().await?;
        }
    }
    tokio::time::timeout(testkit::PATIENCE, traced)
        .await
        .context("the thread has served no get")??
}

#[cfg(not(target_arch = "x86_64"))]
fn trace_get(_: i32, _: &[Reader; 2]) -> impl Future<Output = Result<Vec<MemoryWrite>>> {
    std::future::ready(Err(anyhow::anyhow!("it decodes only the instructions of x86-64")))
}

fn thread_named(process: u32, name: &str) -> Result<i32> {
    let has_name =
        |task: &Path| fs::read_to_string(task.join("comm")).is_ok_and(|it| it.trim() == name);
    let task =
        fs::read_dir(format!("/proc/{process}/task"))?.flatten().find(|it| has_name(&it.path()));

    Ok(task
        .with_context(|| format!("there is no thread {name}"))?
        .file_name()
        .to_string_lossy()
        .parse()?)
}

fn functions(process: u32, writes: &[MemoryWrite]) -> Result<String> {
    let maps = fs::read_to_string(format!("/proc/{process}/maps"))?;
    let program = maps.lines().find(|line| line.contains('/')).context("no file is mapped")?;
    let base = u64::from_str_radix(program.split('-').next().unwrap_or_default(), 16)?;

    let mut command = Command::new("addr2line");
    command.args([
        "--functions",
        "--demangle",
        "--pretty-print",
        &format!("--exe=/proc/{process}/exe"),
    ]);
    command.args(writes.iter().map(|write| format!("{:x}", write.instruction - base)));
    Ok(String::from_utf8(command.output().context("run addr2line")?.stdout)?)
}
