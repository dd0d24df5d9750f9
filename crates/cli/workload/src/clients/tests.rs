//! The leases of clients whose other requests fail.

use std::sync::Mutex;
use std::time::Duration;

use metastore_proto::etcdserverpb as pb;
use prost::Message;
use tokio::sync::Barrier;

use super::*;
use crate::{End, Method, Stream, Watchers, Wire};

/// Grants and revokes leases, and rejects all other calls.
#[derive(Clone, Default)]
struct Server {
    /// Whether each lease still exists. Its index is its id.
    leases: Arc<Mutex<Vec<bool>>>,
    /// A stream of keep-alives ends after this many responses.
    renewals: usize,
    /// A revocation waits here for the others.
    revocations: Option<Arc<Barrier>>,
}

struct Renewals(usize);

fn convert<R: Wire>(message: &impl Message) -> R {
    R::decode(&message.encode_to_vec()[..]).expect("the type of the method")
}

impl Server {
    fn respond<R: Wire>(&self, method: Method, request: &impl Message) -> Result<R, Error> {
        let mut leases = self.leases.lock().expect("no panic");

        match method {
            Method::LeaseGrant => {
                let id = i64::try_from(leases.len()).expect("a small number");
                leases.push(true);
                Ok(convert(&pb::LeaseGrantResponse { id, ..Default::default() }))
            }
            Method::LeaseRevoke => {
                let pb::LeaseRevokeRequest { id } = convert(request);
                let exists = &mut leases[usize::try_from(id).expect("an index")];
                std::mem::take(exists).then(R::default).ok_or_else(|| Error::new("not found"))
            }
            _ => Err(Error::new("rejected")),
        }
    }

    fn leases(&self) -> Vec<bool> {
        self.leases.lock().expect("no panic").clone()
    }
}

impl Connection for Server {
    type Stream<M: Wire, R: Wire> = Renewals;
    type Watchers = Renewals;

    async fn call<M: Wire, R: Wire>(&self, method: Method, request: M) -> Result<R, Error> {
        if let Some(barrier) = self.revocations.as_ref().filter(|_| method == Method::LeaseRevoke) {
            barrier.wait().await;
        }

        self.respond(method, &request)
    }

    async fn open<M: Wire, R: Wire>(&self, _: Method, _: M, _: bool) -> Result<Renewals, Error> {
        Ok(Renewals(self.renewals))
    }

    async fn watch(&self, _: Vec<pb::WatchCreateRequest>) -> Result<Renewals, Error> {
        Err(Error::new("rejected"))
    }

    async fn put_all(&self, _: Vec<pb::PutRequest>) -> Result<(), Error> {
        Err(Error::new("rejected"))
    }
}

impl<M, R: Wire> Stream<M, R> for Renewals {
    fn send(&mut self, _: M) {}

    async fn next(&mut self) -> Result<Option<R>, Error> {
        self.0 = self.0.checked_sub(1).ok_or_else(|| Error::new("rejected"))?;
        Ok(Some(convert(&pb::LeaseKeepAliveResponse { ttl: 1, ..Default::default() })))
    }
}

impl Watchers for Renewals {
    async fn events(&mut self) -> Result<usize, Error> {
        Err(Error::new("rejected"))
    }
}

async fn prepare(
    server: &Server,
    workload: Workload,
    clients: usize,
) -> Result<Clients<Server>, Error> {
    let load = Load {
        workload,
        clients,
        prefix: "bench/".into(),
        keys: 1,
        value_bytes: 1,
        watch_streams: 1,
        stream_watchers: 1,
        time: Duration::from_secs(3600),
    };

    Clients::prepare(&load, std::slice::from_ref(server)).await
}

#[tokio::test]
async fn a_preparation_that_fails_revokes_its_leases() {
    for workload in [Workload::Kubernetes, Workload::KeepAlive] {
        let server = Server::default();

        let error = prepare(&server, workload, 3).await.err().expect("a request is rejected");

        assert_eq!(error.to_string(), "rejected", "{workload:?}");
        assert_eq!(server.leases(), [false; 3], "{workload:?}");
    }
}

#[tokio::test]
async fn a_lease_that_is_replaced_after_an_error_is_revoked() {
    let server = Server { renewals: 1, ..Server::default() };
    let mut clients = prepare(&server, Workload::KeepAlive, 1).await.expect("one renewal");

    let answers = clients.run(Pace { rate: None, end: End::Requests(4) }).await;
    clients.finish().await.expect("the last lease exists");

    assert_eq!(answers.errors.len(), 2);
    assert_eq!(server.leases(), [false; 3]);
}

#[tokio::test]
async fn a_revocation_that_fails_does_not_keep_the_other_leases() {
    let server = Server { renewals: 1, ..Server::default() };
    let clients = prepare(&server, Workload::KeepAlive, 3).await.expect("one renewal each");
    server.leases.lock().expect("no panic")[0] = false;

    let error = clients.finish().await.expect_err("the first lease is gone");

    assert_eq!(error.to_string(), "not found");
    assert_eq!(server.leases(), [false; 3]);
}

#[tokio::test]
async fn no_revocation_waits_for_the_response_to_another() {
    let revocations = Some(Arc::new(Barrier::new(3)));
    let server = Server { renewals: 1, revocations, ..Server::default() };
    let clients = prepare(&server, Workload::KeepAlive, 3).await.expect("one renewal each");

    let finished = tokio::time::timeout(Duration::from_secs(60), clients.finish()).await;

    finished.expect("all are sent before the first response").expect("the leases exist");
    assert_eq!(server.leases(), [false; 3]);
}
