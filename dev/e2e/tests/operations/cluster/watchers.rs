//! Watchers of all keys. One that loses its member continues at another.

use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::mvccpb::event::EventType;
use sim::checks::history::Change;
use sim::checks::watches::Response;
use testkit::PATIENCE;
use testkit::block_on;
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Status, Streaming};

use crate::cluster::members::Endpoints;

const WATCHERS: usize = 3;
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
/// A member that does not answer a ping for so long is left.
const SILENCE_MAX: Duration = Duration::from_millis(500);
/// Responses between two requests for progress.
const RESPONSES_PER_PROGRESS: usize = 20;

/// Running watchers.
pub(crate) struct Watchers {
    /// They end once they have everything up to this revision.
    last: watch::Sender<Option<i64>>,
    thread: JoinHandle<Vec<Vec<Response>>>,
}

impl Watchers {
    /// Watchers that begin at the revision `first`.
    pub(crate) fn start(endpoints: &Endpoints, seed: u64, first: i64) -> Watchers {
        let (last, receiver) = watch::channel(None);
        let endpoints = endpoints.clone();
        let run = move || {
            let watcher = |number| Watcher {
                endpoints: endpoints.clone(),
                rng: fastrand::Rng::with_seed(seed + number as u64),
                last: receiver.clone(),
                next: first,
                responses: Vec::new(),
            };
            block_on(join_all((0..WATCHERS).map(|number| watcher(number).run())))
        };
        Watchers { last, thread: std::thread::spawn(run) }
    }

    /// Waits until the watchers have everything up to this revision, and returns what each has received. It is incomplete
    /// if that takes too long.
    pub(crate) fn stop(self, last: i64) -> Vec<Vec<Response>> {
        self.last.send_replace(Some(last));
        self.thread.join().expect("a watcher does not panic")
    }
}

struct Watcher {
    endpoints: Endpoints,
    rng: fastrand::Rng,
    last: watch::Receiver<Option<i64>>,
    /// The first revision that it lacks.
    next: i64,
    responses: Vec<Response>,
}

impl Watcher {
    async fn run(mut self) -> Vec<Response> {
        let mut last = self.last.clone();
        let too_late = async {
            // An error means that the test has failed.
            let _ = last.wait_for(Option::is_some).await.map(drop);
            let _ = timeout(PATIENCE, std::future::pending::<()>()).await;
        };
        tokio::select! {
            () = self.watch() => {}
            () = too_late => {}
        }
        self.responses
    }

    async fn watch(&mut self) {
        let mut pause = interval(RECONNECT_PAUSE);
        pause.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !is_complete(*self.last.borrow(), self.next) {
            pause.tick().await;
            // After an error it goes on at another member.
            let _ = self.follow().await;
        }
    }

    /// Watches at one member until the connection breaks or everything has come.
    async fn follow(&mut self) -> Result<(), Status> {
        let address = {
            let addresses = self.endpoints.lock().expect("nobody panics with it");
            addresses[self.rng.usize(..addresses.len())]
        };
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("a valid URL");
        let endpoint = endpoint
            .connect_timeout(SILENCE_MAX)
            .http2_keep_alive_interval(SILENCE_MAX)
            .keep_alive_timeout(SILENCE_MAX)
            .keep_alive_while_idle(true);
        let channel = endpoint.connect().await.map_err(|error| Status::from_error(error.into()))?;
        let (requests, mut answers) = watch_all(channel, self.next).await?;
        let mut last = self.last.clone();
        loop {
            let next = self.next;
            let answer = tokio::select! {
                answer = answers.message() => answer?,
                _ = async { last.wait_for(|last| is_complete(*last, next)).await.map(drop) } => {
                    return Ok(());
                }
            };
            let Some(answer) = answer else { return Ok(()) };
            self.receive(answer);
            if self.responses.len().is_multiple_of(RESPONSES_PER_PROGRESS) {
                let progress = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
                // If the queue is full, the member has not read the last one.
                let _ = requests.try_send(pb::WatchRequest { request_union: Some(progress) });
            }
        }
    }

    fn receive(&mut self, answer: pb::WatchResponse) {
        let revision = answer.header.as_ref().expect("a header").revision;
        if answer.compact_revision > 0 {
            self.next = self.next.max(answer.compact_revision);
            self.responses.push(Response::Compacted(answer.compact_revision));
        } else if !answer.events.is_empty() {
            let changes: Vec<Change> = answer.events.into_iter().map(change).collect();
            self.next = changes.last().expect("not empty").revision + 1;
            self.responses.push(Response::Changes(changes));
        } else if !answer.created && !answer.canceled {
            self.responses.push(Response::Progress(revision));
        }
    }
}

fn is_complete(last: Option<i64>, next: i64) -> bool {
    last.is_some_and(|last| next > last)
}

/// Opens a watch of all keys.
async fn watch_all(
    channel: Channel,
    start_revision: i64,
) -> Result<(mpsc::Sender<pb::WatchRequest>, Streaming<pb::WatchResponse>), Status> {
    let all = Bytes::from_static(b"\0");
    let create = pb::WatchCreateRequest {
        key: all.clone(),
        range_end: all,
        start_revision,
        ..pb::WatchCreateRequest::default()
    };
    let create = RequestUnion::CreateRequest(create);
    let (requests, receiver) = mpsc::channel(2);
    let _ = requests.try_send(pb::WatchRequest { request_union: Some(create) });
    let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
    let answers = client.watch(ReceiverStream::new(receiver)).await?.into_inner();
    Ok((requests, answers))
}

/// All changes from one revision to another, as a member has them in its history.
pub(crate) async fn history(
    channel: Channel,
    first: i64,
    last: i64,
) -> Result<Vec<Change>, Status> {
    let (_requests, mut answers) = watch_all(channel, first).await?;
    let mut changes: Vec<Change> = Vec::new();
    while changes.last().is_none_or(|change| change.revision < last) {
        let answer = answers.message().await?;
        let answer = answer.ok_or_else(|| Status::unavailable("the stream has ended"))?;
        changes.extend(answer.events.into_iter().map(change));
    }
    Ok(changes)
}

fn change(event: metastore_proto::mvccpb::Event) -> Change {
    let is_put = event.r#type() == EventType::Put;
    let kv = event.kv.expect("an event has a key");
    Change { revision: kv.mod_revision, key: kv.key, value: is_put.then_some(kv.value) }
}
