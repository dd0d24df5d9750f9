//! The other members: messages and snapshots to and from them.
//!
//! ```text
//!              ┌─ connection: control ─▶ heartbeats, votes, acknowledgements
//! core thread ─┼─ connection: log ─────▶ entries, forwarded commands          ─▶ HTTP/2 ─▶ other member
//!              └─ connection: reply ───▶ large replies; opened for the first one
//! peers thread ── connection: snapshot ▶ one at a time
//! ```
//!
//! Each member opens the connections on which it sends, so that two members have four of them, and more while a snapshot
//! travels. A small message never waits behind a large one: they share neither a connection nor a queue.
//!
//! A message is sent once or not at all. When a connection breaks, what was queued is dropped, and the consensus is told: it
//! sends entries again, and must not send commands again.
//!
//! The messages are opaque here; [`replication::peer`] describes them.
//!
//! | file | job |
//! |---|---|
//! | `urls` | where a member is reached while its listed URLs do not work |
//! | `outgoing`, `lane_queue`, `lane_log` | the connections on which this member sends, their queues and their failures |
//! | `lane_connection` | opens the next connection when a URL or a certificate has changed |
//! | `silence_limit` | ends a connection without a sign of life |
//! | `incoming`, `peer_inbox` | receives, and charges the messages that wait |
//! | `sender` | the headers that name a process |
//! | `callers` | calls a member back before its messages count |
//! | `frames`, `compression`, `headers` | the bytes on the wire |
//! | `snapshots` | sends and receives snapshots |
//! | `requests`, `reports`, `hashes`, [`takeover`] | single requests, and what members ask each other with them |
//! | [`etcd`] | asks the peer port of an etcd |
//! | `releases` | rejects the members whose release is too old |
//! | `remaining_etcd` | stops the members of etcd after a takeover |
//! | `round_trips` | measures the distance to a member |

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use admission::Admission;
use anyhow::Context as _;
use bytes::Bytes;
use config::{Config, Url};
use parking_lot::Mutex;
use peer_dial::Dialer;
use replication::messages::{ConsensusInput, EntryId, Fatal, PeerLane};
use replication::peer::PeerMessage;
use replication::roster::Roster;
use state::engine::{EngineError, EngineView};
use state::members::Members;
use state::memory_planner::FreeMemory;
use state::view::{Reader, Tables};
use state::{ClusterId, FormatLevel, LogIndex, MemberId};
use storage::data_dir::{DataDir, Stamp};
use storage::snapshots::SnapshotFiles;
use telemetry::metrics::METRICS;
use thread_group::task;
use tls::ClientTls;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

mod callers;
mod compression;
pub mod etcd;
mod frames;
mod free_memory;
mod hashes;
pub(crate) mod headers;
pub(crate) mod incoming;
mod lane_connection;
mod lane_log;
mod lane_queue;
pub(crate) mod outgoing;
mod peer_inbox;
mod releases;
pub(crate) mod remaining_etcd;
pub(crate) mod reports;
pub(crate) mod requests;
mod round_trips;
pub(crate) mod sender;
mod silence_limit;
mod snapshots;
pub mod takeover;
mod urls;

use crate::catch_up_meter::CatchUpMeter;
use crate::requests::inbox::CoreSender;
use crate::requests::messages::CoreInput;
pub use hashes::{HashError, digest_up_to};
use outgoing::Link;
use peer_inbox::PeerInbox;
pub use releases::OlderPeer;
pub use reports::{MEMBERS_PATH, ReceivedReport, encode_report, read_report};
pub(crate) use requests::get_once;
pub use round_trips::timeout_advice;
use snapshots::{OutgoingSnapshot, Receiving};
use urls::OwnUrls;

/// The path of all requests between members, with the version of their protocol.
pub(crate) const PATH: &str = "/metastore/peer/v1";

/// The other members. Clones share everything.
#[derive(Clone)]
pub struct Peers(Arc<Shared>);

struct Shared {
    cluster: ClusterId,
    member: MemberId,
    /// `--name`.
    name: String,
    dialer: Dialer,
    /// A connection is closed after this time without a sign of life.
    silence: Duration,
    election: Duration,
    /// Of the core thread, for messages.
    core_runtime: Handle,
    /// For snapshots.
    runtime: Handle,
    thread: Mutex<Option<JoinHandle<()>>>,
    core: CoreSender,
    inbox: PeerInbox,
    /// The members as applied here.
    members: Mutex<Members>,
    links: Mutex<BTreeMap<MemberId, Link>>,
    /// The URLs that other members have named when they connected. This member may not have applied their last move yet.
    announced: Mutex<BTreeMap<MemberId, Vec<Url>>>,
    /// Each call back shares it until the consensus has the handshake of its caller.
    call_backs: tokio::sync::RwLock<()>,
    own_urls: Mutex<OwnUrls>,
    roster: Mutex<Roster>,
    /// Cancelled and replaced when a member is expelled: open streams look whether it is theirs.
    expelling: Mutex<CancellationToken>,
    outgoing_snapshot: Mutex<Option<OutgoingSnapshot>>,
    exporter: Mutex<snapshots::engine_files::Exporter>,
    receiving: Receiving,
    snapshot_room: snapshots::room::Room,
    /// The memory of messages that have arrived in part.
    pending_bytes: admission::Budget,
    /// Each outgoing queue may be as large as this budget.
    queue_budget: admission::Budget,
    releases: Mutex<releases::Releases>,
    free_memory: Mutex<free_memory::PeerMemory>,
    snapshot_rate: Option<NonZeroU64>,
    /// For hashes of the data, and for reports.
    reader: Reader,
    catch_up: Arc<CatchUpMeter>,
    /// Ends all streams.
    closed: CancellationToken,
}

impl Peers {
    /// Starts the thread for snapshots. No connection is opened before [`Peers::set_members`].
    ///
    /// # Errors
    /// A certificate cannot be used, or the thread cannot be started.
    pub(crate) fn start(
        config: &Config,
        data_dir: &DataDir,
        core: &CoreSender,
        core_runtime: &Handle,
        reader: &Reader,
        admission: &Admission,
    ) -> anyhow::Result<Peers> {
        const CONTEXT: &str = "start the thread for other members";
        let Stamp { cluster, member, .. } = *data_dir.stamp();
        let (dialer, snapshots) = (Dialer::new(config)?, SnapshotFiles::of(data_dir)?);
        let runtime = thread_group::runtime().enable_all().build().context(CONTEXT)?;
        let (closed, handle) = (CancellationToken::new(), runtime.handle().clone());
        let end = closed.clone();
        let run = move || {
            task::block_on(&runtime, end.cancelled());
            runtime.shutdown_background();
        };
        let thread = thread_group::spawn("peers", run);
        let peers = Peers(Arc::new(Shared {
            cluster,
            member,
            name: config.name.clone(),
            dialer,
            silence: config.raft.outgoing_silence,
            election: config.raft.election,
            core_runtime: core_runtime.clone(),
            runtime: handle,
            thread: Mutex::new(Some(thread.context(CONTEXT)?)),
            core: core.clone(),
            inbox: PeerInbox::new(admission),
            members: Mutex::default(),
            links: Mutex::default(),
            announced: Mutex::default(),
            call_backs: tokio::sync::RwLock::default(),
            own_urls: Mutex::new(OwnUrls::new(config)),
            roster: Mutex::new(Roster::new(cluster, member, FormatLevel::HIGHEST)),
            expelling: Mutex::default(),
            exporter: Mutex::default(),
            outgoing_snapshot: Mutex::default(),
            receiving: Receiving::new(snapshots),
            snapshot_room: snapshots::room::Room::new(config, data_dir),
            pending_bytes: admission::Budget::new(frames::PENDING_BYTES_MAX),
            queue_budget: admission.peers.clone(),
            releases: Mutex::default(),
            free_memory: Mutex::default(),
            snapshot_rate: config.log.snapshot_rate,
            reader: reader.clone(),
            catch_up: Arc::default(),
            closed,
        }));
        task::spawn_on(&peers.0.runtime, snapshots::leftovers::remove(peers.clone()));
        Ok(peers)
    }

    /// Keeps connections to these members, and to those that this one has not learned of.
    pub fn set_members(&self, members: &Members) {
        let before = std::mem::replace(&mut *self.0.members.lock(), members.clone());
        // A member that has named its old URLs has left them now.
        let urls = |members: &Members, id| members.get(id).map(|member| parse(&member.peer_urls));
        self.0.announced.lock().retain(|id, named| {
            let old = urls(&before, *id);
            old.as_ref() != Some(named) || old == urls(members, *id)
        });
        self.0.own_urls.lock().set_listed(urls(members, self.0.member).unwrap_or_default());
        let mut links = self.0.links.lock();
        let is_removed = |id: &MemberId| members.get(*id).is_none() && members.was_removed(*id);
        for id in links.keys().copied().filter(is_removed).collect::<Vec<_>>() {
            links.remove(&id);
            METRICS.peers.remove(self.0.member, id);
        }
        let own_region = members.get(self.0.member).map_or("", |own| &own.region);
        for member in members.iter().filter(|member| member.member_id() != self.0.member) {
            let id = member.member_id();
            let link = links.entry(id).or_insert_with(|| Link::start(self, id, &member.peer_urls));
            link.set_listed(&member.peer_urls);
            // A region in the table proves the format level that compression needs. A new member has none before its snapshot.
            link.set_remote(!own_region.is_empty() && member.region != own_region);
        }
    }

    /// A member has connected. If this one has not learned of it yet, it connects to the URLs that the other has named:
    /// without an answer, a leader sends nothing from which it could learn.
    pub(crate) fn learn_urls(&self, from: MemberId, urls: &[String]) {
        let members = self.0.members.lock();
        let is_known = members.get(from).is_some() || members.was_removed(from);
        let parsed = parse(urls);
        if parsed.is_empty() {
            return;
        }
        self.0.announced.lock().insert(from, parsed);
        if is_known {
            return;
        }
        let mut links = self.0.links.lock();
        links.entry(from).or_insert_with(|| Link::start(self, from, urls)).set_listed(urls);
    }

    /// Tells the other members how much memory this one has left.
    pub(crate) fn share_free_memory(&self, own: FreeMemory) {
        let is_due = self.0.free_memory.lock().take_own(Instant::now(), own);
        if is_due {
            self.send_to_all(PeerLane::Control, &PeerMessage::FreeMemory(own).encode());
        }
    }

    /// The least free memory of the other voters. A learner must not stop the cluster.
    pub(crate) fn free_memory_of_others(&self) -> Option<FreeMemory> {
        let members = self.0.members.lock();
        let is_voter = |member| members.get(member).is_some_and(|it| !it.is_learner);
        self.0.free_memory.lock().least(Instant::now(), is_voter)
    }

    /// The URLs of the members that have called this one.
    pub(crate) fn announced_urls(&self) -> Vec<Url> {
        self.0.announced.lock().values().flatten().cloned().collect()
    }

    /// The URLs at which another member may be reached, the most promising first.
    fn urls_of(&self, member: MemberId) -> Vec<Url> {
        let announced = self.0.announced.lock().get(&member).cloned().unwrap_or_default();
        self.0.links.lock().get(&member).map(|link| link.urls(&announced)).unwrap_or_default()
    }

    /// Sends a message if there is space in its queue, and the connection is open or its next attempt succeeds.
    pub fn send(&self, to: MemberId, lane: PeerLane, message: Bytes) {
        let is_sent =
            self.0.links.lock().get(&to).is_some_and(|link| link.send(self, lane, message));
        if !is_sent {
            tracing::trace!(%to, ?lane, "dropped a message to another member");
        }
    }

    /// Sends a message to all other members.
    pub fn send_to_all(&self, lane: PeerLane, message: &Bytes) {
        for link in self.0.links.lock().values() {
            link.send(self, lane, message.clone());
        }
    }

    /// Since when the member can be reached; `None` if it cannot.
    pub fn connected_since(&self, member: MemberId) -> Option<Instant> {
        self.0.links.lock().get(&member)?.connected_since()
    }

    /// The members at whose peer URLs another cluster responds.
    pub fn in_other_clusters(&self) -> Vec<MemberId> {
        let links = self.0.links.lock();
        links.iter().filter(|(_, link)| link.is_other_cluster()).map(|(id, _)| *id).collect()
    }

    /// The round trips to the members that are connected.
    pub fn round_trips(&self) -> BTreeMap<MemberId, Duration> {
        let links = self.0.links.lock();
        links.iter().filter_map(|(id, link)| Some((*id, link.round_trip()?))).collect()
    }

    /// The other members, with those that have connected before this one has learned of them.
    pub fn others(&self) -> Vec<MemberId> {
        self.0.links.lock().keys().copied().collect()
    }

    pub(crate) fn older_peer(&self) -> Option<OlderPeer> {
        self.0.releases.lock().older_peer()
    }

    /// Tells a removed member that nobody needs it, now or when it connects.
    pub fn expel(&self, member: MemberId) {
        if self.0.roster.lock().expel(member) {
            std::mem::take(&mut *self.0.expelling.lock()).cancel();
        }
    }

    /// See [`Roster::note_lost_state`].
    pub(crate) fn note_lost_state(&self, index: LogIndex, tables: Arc<Tables>) {
        self.0.roster.lock().note_lost_state(index, tables);
    }

    /// See [`Roster::note_acknowledged`].
    pub fn note_acknowledged(&self, entries: impl Iterator<Item = (MemberId, LogIndex)>) {
        self.0.roster.lock().note_acknowledged(entries);
    }

    /// Keeps a state for members that are far behind, until [`Peers::drop_snapshot`].
    pub fn offer_snapshot(&self, entry: EntryId, view: Arc<dyn EngineView>) {
        self.set_snapshot(Some(OutgoingSnapshot::new(entry, view)));
    }

    /// Nobody needs the state any more. Transfers under way keep it to their end.
    pub fn drop_snapshot(&self) {
        self.set_snapshot(None);
    }

    /// Sends the state at `entry` to a member, and `message` after it. A member that cannot read its state stops: another
    /// one can lead and send its own.
    pub fn send_snapshot(&self, to: MemberId, entry: EntryId, message: Bytes) {
        let snapshot =
            self.0.outgoing_snapshot.lock().clone().filter(|snapshot| snapshot.entry == entry);
        let urls = self.urls_of(to);
        let peers = self.clone();
        task::spawn_on(&self.0.runtime, async move {
            let mut failure = None;
            let transfer = async {
                let Some(snapshot) = snapshot else { return false };
                let sent = snapshots::send(&peers, to, &urls, snapshot).await;
                sent.map_err(|error| failure = Some(error)).unwrap_or(false)
            };
            let is_complete = METRICS.peers.send_snapshot(to, transfer).await;
            // After the end of its hold, the consensus asks for a new snapshot.
            if let Some(error) = failure.filter(|it| !matches!(it, EngineError::HoldEnded)) {
                return peers.tell_core(CoreInput::Failed(Fatal::Engine(error).into()));
            }
            if is_complete {
                peers.send(to, PeerLane::Log, message);
            }
            peers.report(ConsensusInput::SnapshotSent { to, is_complete });
        });
    }

    pub(crate) fn catch_up(&self) -> &Arc<CatchUpMeter> {
        &self.0.catch_up
    }

    /// TLS of the connections that this member opens.
    pub fn tls(&self) -> &ClientTls {
        self.0.dialer.tls()
    }

    /// Ends all connections, and waits for the transfers of snapshots: they keep the engine open.
    pub fn close(&self) {
        self.0.closed.cancel();
        self.0.links.lock().clear();
        if let Some(thread) = self.0.thread.lock().take() {
            // A panic was logged when it happened.
            let _ = thread.join();
        }
        self.close_files();
    }

    fn report(&self, input: ConsensusInput) {
        self.tell_core(CoreInput::Consensus([input].into()));
    }

    fn tell_core(&self, input: CoreInput) {
        // The core thread may have ended.
        let _ = self.0.core.send(input);
    }
}

/// The URLs of a member that can be used. Others were refused when the member was added.
pub(crate) fn parse(urls: &[String]) -> Vec<Url> {
    urls.iter().filter_map(|url| Url::parse(url).ok()).collect()
}
