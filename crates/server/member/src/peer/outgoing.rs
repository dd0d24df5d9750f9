//! The connections on which this member sends to another one.
//!
//! ```text
//! send ─▶ queue, limited in bytes ─▶ task: connect, then one request whose body never ends ─▶ other member
//!                                      ├ broken: report it, drop the queue, wait a little, connect again
//!                                      └ outdated: send what is queued, then go on with its successor
//! ```
//!
//! Messages that are sent between two attempts wait for the next one. Otherwise a write that a member forwards right after
//! its startup would be lost, and its client would wait for the timeout.

use std::cell::OnceCell;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use axum::body::Body;
use bytes::Bytes;
use config::Url;
use http::{Request, Response, StatusCode};
use http_body_util::Either;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use peer_dial::Dialer;
use replication::messages::{ConsensusInput, PeerLane};
use state::MemberId;
use telemetry::metrics::METRICS;
use telemetry::metrics::peers::label;
use telemetry::supervised;
use thread_group::task;
use tokio::io::BufWriter;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::headers::{CLUSTER, FROM, REMOVAL, RUN, TO};
use super::lane_connection::LaneConnection;
use super::lane_log::LaneLog;
use super::lane_queue::{self, LaneBody, LaneQueue};
use super::reports::{self, MEMBERS_PATH, read_report};
use super::round_trips::{RoundTrips, timeout_advice};
use super::sender::own_run;
use super::silence_limit::SilenceLimit;
use super::urls::MemberUrls;
use super::{Peers, parse};

/// Bytes that are written to the socket together. HTTP/2 writes the head of a frame apart from its data, and each write would
/// be a record of TLS, a system call, and a wake-up of the other member.
const PEER_WRITE_BYTES: usize = 64 << 10;

/// The library's own limit must not end a busy connection. [`SilenceLimit`] decides.
const PING_TIMEOUT: Duration = Duration::from_hours(24);

/// The pause before a broken connection to another member is opened again. It doubles up to [`PEER_RECONNECT_MAX`].
const PEER_RECONNECT_MIN: Duration = Duration::from_millis(20);
/// See [`PEER_RECONNECT_MIN`]: short, because a member that comes back has to be found soon.
const PEER_RECONNECT_MAX: Duration = Duration::from_millis(500);

/// The longest pause while the machine of that member refuses connections. Such an attempt costs little.
pub(crate) const PEER_RECONNECT_DOWN_MAX: Duration = Duration::from_millis(100);

/// How often another member is asked for its report. Each request also measures the round trip, and the alert on it needs dozens of samples in five minutes.
const PEER_ROUND_TRIP_INTERVAL: Duration = Duration::from_secs(5);
/// The same on a new connection, until its round trip is known.
const FIRST_ROUND_TRIPS_INTERVAL: Duration = Duration::from_secs(1);

/// The connections to a member. Dropping it closes them.
pub(super) struct Link {
    target: Arc<Target>,
    control: Arc<Mutex<Lane>>,
    log: Arc<Mutex<Lane>>,
    /// Most members never send a large reply, so the first one opens it.
    reply: OnceCell<Arc<Mutex<Lane>>>,
    /// The member is in another region, so entries, large replies and snapshots are compressed.
    is_remote: Arc<AtomicBool>,
    closed: DropGuard,
}

/// The member at the other end of a link.
pub(super) struct Target {
    pub(super) id: MemberId,
    pub(super) urls: Mutex<MemberUrls>,
    /// The count in its last handshake.
    pub(super) certificate_changes: watch::Sender<u64>,
}

struct Lane {
    /// Of the open connection, or of the next attempt.
    queue: LaneQueue,
    connected_since: Option<Instant>,
    /// A response has come on this connection. The kernel also accepts connections for a frozen process.
    has_responded: bool,
    /// Another cluster has rejected the last connection, and the member has not responded since.
    is_other_cluster: bool,
    round_trips: RoundTrips,
}

impl Lane {
    fn new(queue: LaneQueue) -> Lane {
        Lane {
            queue,
            connected_since: None,
            has_responded: false,
            is_other_cluster: false,
            round_trips: RoundTrips::default(),
        }
    }
}

/// Why a stream of messages ended.
#[derive(Debug, thiserror::Error)]
enum LaneError {
    #[error("connect")]
    Connect(#[from] io::Error),
    #[error("send")]
    Http(#[from] hyper::Error),
    #[error("the other member answers {0}")]
    Refused(StatusCode),
    #[error("the URL belongs to another cluster, or to a member with another id")]
    OtherIdentity,
    #[error("the URL belongs to another cluster")]
    OtherCluster,
    #[error("the other member says that this one was removed")]
    Expelled { is_recorded: bool },
    #[error("the other member does not find this one at its peer URL")]
    NotFound,
    #[error("the member has no valid URL")]
    NoUrl,
    #[error("the task has panicked")]
    Panic,
}

impl LaneError {
    /// Whether the other machine runs, but not the member.
    fn is_connection_refused(&self) -> bool {
        matches!(self, LaneError::Connect(error) if error.kind() == io::ErrorKind::ConnectionRefused)
    }
}

impl Link {
    pub(super) fn start(peers: &Peers, to: MemberId, urls: &[String]) -> Link {
        let closed = peers.0.closed.child_token();
        let target = Arc::new(Target {
            id: to,
            urls: Mutex::new(MemberUrls { listed: parse(urls), reached: None }),
            certificate_changes: watch::Sender::default(),
        });

        let is_remote = Arc::default();
        let control = LaneTask::start(peers, &target, PeerLane::Control, &Arc::default(), &closed);
        let log = LaneTask::start(peers, &target, PeerLane::Log, &is_remote, &closed);
        let reply = OnceCell::new();
        Link { target, control, log, reply, is_remote, closed: closed.drop_guard() }
    }

    /// Another count than before makes the open connections outdated.
    pub(super) fn set_certificate_changes(&self, count: u64) {
        let changes = &self.target.certificate_changes;
        changes.send_if_modified(|known| std::mem::replace(known, count) != count);
    }

    /// Open connections stay until a listed URL works: the member may need a restart to listen there.
    pub(super) fn set_listed(&self, urls: &[String]) {
        self.target.urls.lock().listed = parse(urls);
    }

    /// The member has responded to a call back, perhaps before the first round trip.
    pub(super) fn set_reached_once(&self, url: &Url) {
        self.target.urls.lock().reached.get_or_insert_with(|| url.clone());
    }

    pub(super) fn urls(&self, announced: &[Url]) -> Vec<Url> {
        self.target.urls.lock().candidates(announced)
    }

    /// Queues a message; `false` if it is dropped.
    pub(super) fn send(&self, peers: &Peers, lane: PeerLane, message: Bytes) -> bool {
        let lane = match lane {
            PeerLane::Control => &self.control,
            PeerLane::Log => &self.log,
            PeerLane::Reply => self.reply.get_or_init(|| {
                let closed = self.closed.token();
                LaneTask::start(peers, &self.target, lane, &self.is_remote, closed)
            }),
        };
        lane.lock().queue.push(message)
    }

    pub(super) fn connected_since(&self) -> Option<Instant> {
        let lane = self.control.lock();
        lane.connected_since.filter(|_| lane.has_responded)
    }

    pub(super) fn is_other_cluster(&self) -> bool {
        self.control.lock().is_other_cluster
    }

    pub(super) fn round_trip(&self) -> Option<Duration> {
        self.control.lock().round_trips.confirmed()
    }

    pub(super) fn set_remote(&self, is_remote: bool) {
        self.is_remote.store(is_remote, Ordering::Relaxed);
    }

    pub(super) fn is_remote(&self) -> bool {
        self.is_remote.load(Ordering::Relaxed)
    }
}

fn new_queue(
    peers: &Peers,
    to: MemberId,
    is_compressed: &Arc<AtomicBool>,
) -> (LaneQueue, LaneBody) {
    lane_queue::new(
        METRICS.peers.sent_bytes.with_label_values(&[&label(to)]),
        Arc::clone(is_compressed),
        peers.0.queue_budget.clone(),
    )
}

/// Keeps one connection.
struct LaneTask {
    peers: Peers,
    target: Arc<Target>,
    lane: PeerLane,
    state: Arc<Mutex<Lane>>,
    is_compressed: Arc<AtomicBool>,
}

impl LaneTask {
    /// Spawns the task, which runs until `closed` is cancelled.
    fn start(
        peers: &Peers,
        target: &Arc<Target>,
        lane: PeerLane,
        is_compressed: &Arc<AtomicBool>,
        closed: &CancellationToken,
    ) -> Arc<Mutex<Lane>> {
        let (queue, body) = new_queue(peers, target.id, is_compressed);
        let state = Arc::new(Mutex::new(Lane::new(queue)));
        let task = LaneTask {
            peers: peers.clone(),
            target: Arc::clone(target),
            lane,
            state: Arc::clone(&state),
            is_compressed: Arc::clone(is_compressed),
        };

        let task = closed.clone().run_until_cancelled_owned(task.run(body));
        peers.0.core_runtime.spawn(supervised::vital("peer", task));
        state
    }

    async fn run(self, mut body: LaneBody) {
        let to = self.target.id;
        let mut pause = PEER_RECONNECT_MIN;
        let mut attempt = 0;
        let mut log = LaneLog::new(self.peers.0.member, to, self.lane);
        let mut was_connected = false;
        let failures = METRICS.peers.failures.with_label_values(&[&label(to)]);
        loop {
            let url = self.url(attempt);
            attempt += 1;
            let begun = Instant::now();
            let ended = match url {
                Some(url) => supervised::contain("connection to a member", self.stream(&url, body))
                    .await
                    .unwrap_or(Err(LaneError::Panic)),
                None => Err(LaneError::NoUrl),
            };
            let is_down = ended.as_ref().is_err_and(LaneError::is_connection_refused);
            if was_connected && is_down {
                self.peers.report(ConsensusInput::Stopped(to));
            }
            let queue;
            (queue, body) = new_queue(&self.peers, to, &self.is_compressed);
            let is_other_cluster = matches!(ended, Err(LaneError::OtherCluster));
            let next = Lane { is_other_cluster, ..Lane::new(queue) };
            let old = std::mem::replace(&mut *self.state.lock(), next);
            was_connected = old.connected_since.is_some();
            drop(old);
            if let Err(LaneError::Expelled { is_recorded }) = ended {
                self.peers.report(ConsensusInput::Expelled { by: to, is_recorded });
            }
            if was_connected || ended.is_err() {
                failures.inc();
            }
            // A lost reply does not concern the consensus.
            if was_connected && self.lane != PeerLane::Reply {
                self.peers.report(ConsensusInput::Unreachable(to));
            }
            // A proxy accepts connections although nobody is behind it.
            if was_connected && begun.elapsed() > PEER_RECONNECT_MAX {
                pause = PEER_RECONNECT_MIN;
                log.lost();
            }
            match ended {
                Ok(()) => {}
                Err(error @ LaneError::OtherCluster) => {
                    log.failed(error.into(), Some("cluster ID mismatch"))
                }
                Err(error) => log.failed(error.into(), None),
            }
            if is_down {
                pause = pause.min(PEER_RECONNECT_DOWN_MAX);
            }
            tokio::time::sleep(pause.saturating_sub(begun.elapsed())).await;
            pause = (pause * 2).min(PEER_RECONNECT_MAX);
        }
    }

    /// The URLs of the member take turns.
    fn url(&self, attempt: usize) -> Option<Url> {
        let urls = self.peers.urls_of(self.target.id);
        urls.get(attempt % urls.len().max(1)).cloned()
    }

    /// Connects and sends until a connection breaks.
    async fn stream(&self, url: &Url, mut body: LaneBody) -> Result<(), LaneError> {
        let LaneTask { peers, target, .. } = self;
        let lane = match self.lane {
            PeerLane::Control => "control",
            PeerLane::Log => "log",
            PeerLane::Reply => "reply",
        };

        let mut connection = LaneConnection::open(peers, target, url).await?;
        self.state.lock().connected_since = Some(Instant::now());

        loop {
            let request = connection.stream_request(peers, target, lane, Either::Left(body));
            let mut answer = pin!(connection.sender.send_request(request));

            // As a task of its own, it could record a late response for the next connection.
            let measured = (self.lane == PeerLane::Control)
                .then(|| (connection.url.clone(), connection.sender.clone()));
            let round_trips = async {
                if let Some((url, sender)) = measured {
                    self.measure_round_trips(&url, sender).await;
                }

                // The stream of messages ends with the connection, and reports it.
                std::future::pending().await
            };

            let successor = tokio::select! {
                biased;
                never = round_trips => never,
                answer = &mut answer => return self.ended(&answer?),
                successor = connection.successor(peers, target) => successor,
            };

            // The end of the old queue ends its request. The response proves that all its messages
            // have arrived, so the later ones keep their order.
            (self.state.lock().queue, body) = new_queue(peers, target.id, &self.is_compressed);
            self.ended(&answer.await?)?;
            connection = successor;
        }
    }

    /// The other member has answered, and takes no more messages of this stream.
    fn ended<B>(&self, response: &Response<B>) -> Result<(), LaneError> {
        let headers = response.headers();
        match response.status() {
            // The body has ended, or the other member is stopping.
            status if status.is_success() => Ok(()),
            StatusCode::GONE => {
                Err(LaneError::Expelled { is_recorded: headers.contains_key(REMOVAL) })
            }
            StatusCode::PRECONDITION_FAILED => match reports::id(headers, CLUSTER) {
                Some(cluster) if cluster != self.peers.0.cluster.0 => Err(LaneError::OtherCluster),
                _ => Err(LaneError::OtherIdentity),
            },
            StatusCode::MISDIRECTED_REQUEST => Err(LaneError::NotFound),
            status => Err(LaneError::Refused(status)),
        }
    }

    /// Asks the other member for its report from time to time, and measures how long that takes.
    /// Returns when the connection breaks.
    async fn measure_round_trips(&self, url: &Url, mut sender: http2::SendRequest<PeerBody>) {
        let LaneTask { peers, target, state, .. } = self;
        let Target { id: to, urls, .. } = &**target;
        let seconds = METRICS.peers.round_trip.with_label_values(&[&label(*to)]);
        let mut has_warned = false;

        loop {
            let request = request(peers, *to, url, "GET", MEMBERS_PATH);
            let request = request.body(Either::Right(Body::empty()));
            let begun = Instant::now();
            let answer = sender.send_request(request.expect("all parts are valid")).await;
            let Ok(answer) = answer else { return };

            let is_first = !std::mem::replace(&mut state.lock().has_responded, true);
            seconds.observe(begun.elapsed().as_secs_f64());
            state.lock().round_trips.push(begun.elapsed());
            let round_trip = state.lock().round_trips.confirmed().filter(|_| !has_warned);
            if let Some(advice) = round_trip.and_then(|it| timeout_advice(peers.0.election, it)) {
                tracing::warn!(%to, "{advice}");
                has_warned = true;
            }

            let received = read_report(answer).await.ok();
            if let Some(report) = received.and_then(|it| it.of(peers.0.cluster, *to)) {
                if is_first {
                    urls.lock().reached = Some(url.clone());
                }
                state.lock().is_other_cluster = false;
                peers.take_report(*to, &report);
            }

            let is_known = state.lock().round_trips.confirmed().is_some();
            let pause =
                if is_known { PEER_ROUND_TRIP_INTERVAL } else { FIRST_ROUND_TRIPS_INTERVAL };
            tokio::time::sleep(pause).await;
        }
    }
}

/// The body of every request over HTTP/2. Each further type would compile the client again.
pub(super) type PeerBody = Either<LaneBody, Body>;

/// A request to another member, without its body.
pub(super) fn request(
    peers: &Peers,
    to: MemberId,
    url: &Url,
    method: &str,
    path: &str,
) -> http::request::Builder {
    Request::builder()
        .method(method)
        .uri(uri(url, path))
        .header(CLUSTER, format!("{:x}", peers.0.cluster.0))
        .header(FROM, format!("{:x}", peers.0.member.0))
        .header(TO, format!("{:x}", to.0))
        .header(RUN, own_run())
}

/// Nobody reads the host, and that of a member may contain characters that HTTP refuses.
pub(super) fn uri(url: &Url, path: &str) -> String {
    let scheme = if url.is_tls() { "https" } else { "http" };
    format!("{scheme}://localhost{path}")
}

/// Opens an HTTP/2 connection, which runs until the guard is dropped. Its requests learn of its errors.
pub(super) async fn connect(
    peers: &Peers,
    url: &Url,
) -> Result<(http2::SendRequest<PeerBody>, DropGuard), ConnectError> {
    connect_with(&peers.0.dialer, peers.0.silence, url).await
}

/// The same before this member runs. The connection ends if the other side is silent for `silence`.
pub(super) async fn connect_with(
    dialer: &Dialer,
    silence: Duration,
    url: &Url,
) -> Result<(http2::SendRequest<PeerBody>, DropGuard), ConnectError> {
    let socket = SilenceLimit::new(dialer.dial(url).await?, silence);
    let socket = BufWriter::with_capacity(PEER_WRITE_BYTES, socket);

    let mut protocol = http2::Builder::new(TokioExecutor::new());
    protocol
        .timer(TokioTimer::new())
        .keep_alive_interval(silence / 2)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true);
    let (sender, connection) = protocol.handshake(TokioIo::new(socket)).await?;

    let ended = CancellationToken::new();
    task::spawn(ended.clone().run_until_cancelled_owned(connection));
    Ok((sender, ended.drop_guard()))
}

/// No HTTP/2 connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error("connect")]
    Dial(#[from] std::io::Error),
    #[error("begin HTTP/2")]
    Http(#[from] hyper::Error),
}

impl From<ConnectError> for LaneError {
    fn from(error: ConnectError) -> LaneError {
        match error {
            ConnectError::Dial(error) => LaneError::Connect(error),
            ConnectError::Http(error) => LaneError::Http(error),
        }
    }
}

const _: () = assert!(PEER_RECONNECT_MIN.as_nanos() < PEER_RECONNECT_MAX.as_nanos());
