//! `metastore preflight`: the checks of a takeover that are possible while etcd runs.
//!
//! ```text
//! read etcd's files ─▶ memory, disk, alarms, v2 keys ─▶ reach every listed peer URL ─▶ compare hashes ─▶ verdict
//! ```
//!
//! It writes no file and binds no port. So it does not convert the data, and cannot try raft's transport: a swapped member does that.

use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use config::{Config, Url};
use conventions::size;
use futures_util::future::join_all;
use member::capacity::DataSize;
use member::peer::etcd::{accepts_http2, identify};
use member::startup;
use peer_dial::Dialer;
use state::ClusterId;
use state::members::Member;
use storage::data_dir::DataDir;
use storage::etcd::{EtcdDir, EtcdDirError, EtcdHashes};
use thread_group::task;
use tokio::time::timeout;

use super::adopt::reject_adopted;
use super::checks::{self, Comparison};
use crate::snapshot::etcd_member::{self, EtcdMember, EtcdSettings};
use crate::snapshot::opened::Opened;

/// An estimate of the pause of a swap for each GB of data. A slow machine takes twice as long.
const PAUSE_MS_PER_GB: u64 = 12_000;
/// A version takes about as long as so many bytes.
const VERSION_BYTES: u64 = 200;

/// The memory of a process that holds a file of etcd's log. A container with less is killed before it fences etcd.
const READING_BYTES: u64 = 128 << 20;

/// How often the database of a running etcd is read while compactions disturb its hash.
const READ_ATTEMPTS: usize = 3;

/// The findings about one member. `Display` prints them with the verdict.
#[derive(Debug, Default)]
pub struct Preflight {
    facts: Vec<String>,
    warnings: Vec<String>,
    objections: Vec<String>,
}

/// What etcd's files contain.
struct Files {
    opened: Opened,
    member: EtcdMember,
    /// `None` if etcd was compacting.
    hashes: Option<EtcdHashes>,
    is_running: bool,
}

/// A peer URL at which a member of the cluster responds.
struct Reached {
    url: Url,
    /// The name of a proxy in between, and whether it accepts HTTP/2.
    proxy: Option<(String, bool)>,
}

impl Preflight {
    /// Checks the etcd that has this configuration.
    pub fn run(config: &Config) -> Preflight {
        let mut preflight = Preflight::default();
        if let Err(error) = preflight.check(config) {
            preflight.objections.push(format!("{error:#}"));
        }
        preflight
    }

    /// The result for settings that no member starts with.
    pub fn of_bad_settings(reason: &str) -> Preflight {
        let objection =
            format!("{reason}: correct this setting, because MetaStore does not start with it");
        Preflight { objections: vec![objection], ..Preflight::default() }
    }

    pub fn has_passed(&self) -> bool {
        self.objections.is_empty()
    }

    fn check(&mut self, config: &Config) -> Result<()> {
        let etcd = EtcdDir(startup::location(config));
        check_is_of_etcd(etcd)?;
        let files = read(config, etcd)?;
        let Files { opened, member, .. } = &files;
        let is_own_removal = |row: &Member| row.id == member.status.member.0 && row.is_removed;
        ensure!(
            !member.members.rows.iter().any(is_own_removal),
            "this member was removed from its cluster: do not swap it"
        );
        let checked = checks::local(config, etcd, opened, member)?;
        let (data, memory) = (DataSize::of(&*opened.view()), checked.memory);
        let limit = memory.limit_bytes.map_or("unknown".to_owned(), size);
        let needed_mb = memory.needed_bytes.div_ceil(1_000_000);
        self.facts = vec![
            format!(
                "data: {} in {} versions, at revision {}",
                size(data.bytes),
                data.versions,
                member.committed_revision
            ),
            format!("engine: {}", checked.engine.name()),
            format!("memory: {needed_mb} MB needed, and the limit is {limit}"),
            format!("disk: {} needed alongside etcd's files", size(checked.disk_bytes)),
            format!("pause: about {} s", pause(config, data).as_millis().div_ceil(1000)),
        ];
        (self.objections, self.warnings) = (checked.objections, checked.warnings);
        if memory.limit_bytes.is_some_and(|limit| limit < READING_BYTES) {
            let needed = size(READING_BYTES);
            self.warnings.push(format!(
                "reading etcd's log takes about {needed} for a moment: raise a container's limit for the swap"
            ));
        }
        let dialer = Dialer::new(config).context("TLS for other members")?;
        task::block_on(&thread_group::runtime().enable_all().build()?, async {
            let (own, others) = self.check_urls(config, &dialer, &files).await;
            self.compare(&dialer, &files, own, others).await;
        });
        Ok(())
    }

    /// Returns the URL of this member, and the names and URLs of the others, as far as they respond.
    async fn check_urls(
        &mut self,
        config: &Config,
        dialer: &Dialer,
        files: &Files,
    ) -> (Option<Url>, Vec<(String, Url)>) {
        let status = &files.member.status;
        let patience = config.raft.request_timeout();
        let results =
            join_all(status.members.iter().map(|row| reach(dialer, status.cluster, row, patience)))
                .await;
        let (mut own, mut others, mut voters) = (None, Vec::new(), 0);
        for (row, result) in status.members.iter().zip(results) {
            let is_own = row.member_id() == status.member;
            let name =
                if row.name.is_empty() { row.member_id().to_string() } else { row.name.clone() };
            voters += usize::from(!row.is_learner && (is_own || result.is_ok()));
            match result {
                Ok(Reached { url, proxy }) => {
                    if let Some((proxy, has_http2)) = proxy {
                        self.report(!has_http2 && status.members.len() > 1, format!(
                            "the peer URL {url} of {name} leads through the HTTP proxy {proxy:?}, and members need HTTP/2 from end \
                             to end: let the proxy forward TCP, or set a direct URL with `etcdctl member update`"
                        ));
                    }
                    if is_own { own = Some(url) } else { others.push((name, url)) }
                }
                Err(_) if is_own && !files.is_running => self.warnings.push("etcd does not run here, so its peer URL was not checked".to_owned()),
                Err(error) if is_own => self.report(status.members.len() > 1, format!(
                    "this member is not reached at its listed peer URL ({error:#}): correct the certificate, or the URL with \
                     `etcdctl member update {:x} --peer-urls=URL`",
                    row.id
                )),
                Err(error) => self.warnings.push(format!("{name} does not respond ({error:#}), so clients may pause from the first swapped member on")),
            }
        }
        if config.force_new_cluster && !others.is_empty() {
            self.objections.push("--force-new-cluster is set, but other members still run: remove the flag, or stop them for good".to_owned());
        }
        if !config.force_new_cluster && files.is_running && !status.is_majority(voters) {
            self.objections.push("this member reaches no majority: start the other members, or correct their peer URLs or certificates".to_owned());
        }
        (own, others)
    }

    /// Asks one member at a time, so that the others go on writing.
    async fn compare(
        &mut self,
        dialer: &Dialer,
        files: &Files,
        own: Option<Url>,
        others: Vec<(String, Url)>,
    ) {
        let (mut same, mut differing) = (Vec::new(), Vec::new());
        let (cluster, committed) = (files.member.status.cluster, files.member.committed_revision);
        let mut newest = committed;
        for (name, url) in others {
            let comparison = match &files.hashes {
                Some(hashes) => {
                    checks::compare_with_etcd(dialer, &url, &files.member, hashes, &mut newest)
                        .await
                }
                None => Comparison::Incomparable("etcd is compacting".to_owned()),
            };
            match comparison {
                Comparison::Same => same.push(name),
                Comparison::SameInPart => {
                    match checks::standstill(dialer, &url, cluster, committed).await {
                        Some(line) => self.objections.push(format!("{name} {line}")),
                        None => same.push(name),
                    }
                }
                Comparison::Different { revision } => {
                    self.facts
                        .push(format!("hash: differs from that of {name} at revision {revision}"));
                    differing.push(name);
                }
                Comparison::Incomparable(reason) | Comparison::Failed(reason) => self
                    .warnings
                    .push(format!("the data was not compared with that of {name}: {reason}")),
            }
        }
        // An etcd that has stopped applying its log has the right hash for all revisions that it has.
        if let Some(url) = own.filter(|_| newest > committed)
            && let Some(line) = checks::standstill(dialer, &url, cluster, newest).await
        {
            self.objections.push(format!("this member {line}"));
            same.clear();
        }
        same.sort();
        if !same.is_empty() {
            self.facts.push(format!("hash: the same as on {}", same.join(", ")));
        }
        if !differing.is_empty() {
            self.objections.push(checks::difference(&differing, &same));
        }
    }

    fn report(&mut self, is_objection: bool, line: String) {
        if is_objection { self.objections.push(line) } else { self.warnings.push(line) }
    }
}

impl fmt::Display for Preflight {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (label, lines) in
            [("", &self.facts), ("warning: ", &self.warnings), ("objection: ", &self.objections)]
        {
            lines.iter().try_for_each(|line| writeln!(out, "{label}{line}"))?;
        }
        let verdict = if self.has_passed() { "this member can be swapped" } else { "do not swap" };
        writeln!(out, "verdict: {verdict}")
    }
}

fn check_is_of_etcd(etcd: EtcdDir<'_>) -> Result<()> {
    let (path, database) = (etcd.0.path, etcd.database());
    if !etcd.has_database() {
        let is_ours = DataDir::stamp_of(path).is_ok_and(|stamp| stamp.is_some());
        ensure!(
            !is_ours,
            "{} belongs to MetaStore already: there is nothing to swap",
            path.display()
        );
        let reason =
            database.metadata().err().map_or("no file".to_owned(), |error| error.to_string());
        bail!(
            "there is no database of etcd at {} ({reason}): run this command as etcd's user or as root, with etcd's flags, variables \
             or file",
            database.display()
        );
    }
    ensure!(
        etcd.has_log()?,
        "{} has no log of etcd: set --wal-dir as for etcd",
        etcd.log().display()
    );
    reject_adopted(etcd)
}

fn read(config: &Config, etcd: EtcdDir<'_>) -> Result<Files> {
    let files = match etcd.lock_shared() {
        Ok(_lock) => read_stopped(config, etcd),
        Err(EtcdDirError::InUse { .. }) => read_running(config, etcd),
        Err(error) => bail!("{:#}: run this command as etcd's user or as root", anyhow!(error)),
    };
    files.map_err(|error| {
        anyhow!("{error:#}: replace this member in etcd's cluster, or restore a snapshot")
    })
}

fn read_stopped(config: &Config, etcd: EtcdDir<'_>) -> Result<Files> {
    let (opened, member) = etcd_member::open(etcd, EtcdSettings::of(config), &mut |_| {})?;
    let hashes = Some(EtcdHashes::read(&*opened.view())?);
    Ok(Files { opened, member, hashes, is_running: false })
}

fn read_running(config: &Config, etcd: EtcdDir<'_>) -> Result<Files> {
    let mut attempts = 1..READ_ATTEMPTS;
    loop {
        let (opened, member) = etcd_member::open_live(etcd, EtcdSettings::of(config))?;
        let hashes = EtcdHashes::read_live(opened.backup.etcd.as_deref().expect("it is etcd's"))?;
        if hashes.is_some() || attempts.next().is_none() {
            return Ok(Files { opened, member, hashes, is_running: true });
        }
    }
}

/// Tries the URLs of a member. One without a proxy is enough.
async fn reach(
    dialer: &Dialer,
    cluster: ClusterId,
    row: &Member,
    patience: Duration,
) -> Result<Reached> {
    let mut best = Err(anyhow!("it has no valid URL"));
    for url in row.peer_urls.iter().filter_map(|url| Url::parse(url).ok()) {
        let attempt = async {
            let responder = identify(dialer, &url).await?;
            ensure!(responder.cluster == cluster, "a member of another cluster responds");
            let Some(name) = responder.proxy else { return Ok(None) };
            anyhow::Ok(Some((name, accepts_http2(dialer, &url).await?)))
        };
        let result = timeout(patience, attempt).await.unwrap_or_else(|late| Err(late.into()));
        match result {
            Ok(None) => return Ok(Reached { url, proxy: None }),
            Ok(proxy) => best = Ok(Reached { url, proxy }),
            Err(error) => best = best.map_err(|_| error.context(url.to_string())),
        }
    }
    best
}

/// The member that completes the majority reads, converts and loads its data, and then there is an election.
fn pause(config: &Config, data: DataSize) -> Duration {
    let megabytes = (data.bytes + data.versions * VERSION_BYTES) / 1_000_000;
    2 * config.raft.election + Duration::from_millis(megabytes * PAUSE_MS_PER_GB / 1000)
}
