//! Every method for every kind of caller: what is allowed is the same as in a short reference.
//!
//! ```text
//! methods × requests × callers ──┬──▶ a member ──▶ served, or refused with a text ─┐
//!                                └──▶ Caller::refusal(needs) ──────────────────────┴─▶ equal
//! ```
//!
//! A method without requests in [`requests`] fails the test, so that nobody forgets the permissions of a new one.

mod callers;
mod closed;
mod keyspaces;
mod requests;

use bytes::Bytes;
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use prost::Message as _;
use testkit::Member;
use testkit::grpc::{Call, Connection, Reply};

use callers::{CALLERS, Caller, Refusal};
use requests::{Case, requests};

/// The refusal in a reply; `None` if the request was served, or failed for another reason.
fn refusal_in(path: &str, reply: &Reply) -> Option<Refusal> {
    let mut text = reply.text.clone();
    if path == "/etcdserverpb.Watch/Watch"
        && let Some(message) = reply.messages.first()
    {
        text = pb::WatchResponse::decode(message.clone()).expect("a response").cancel_reason;
    }
    [Refusal::InvalidToken, Refusal::NoUser, Refusal::Denied]
        .into_iter()
        .find(|refusal| text.ends_with(refusal.text()))
}

async fn send(connection: &Connection, path: &str, case: &Case, token: Option<&Bytes>) -> Reply {
    let headers = token.map(|token| ("token".to_owned(), token.clone()));
    let call = Call {
        path: path.to_owned(),
        requests: vec![case.request.clone()],
        headers: headers.into_iter().collect(),
        responses_max: 1,
        ..Call::default()
    };
    connection.call(&call).await
}

/// Sends all requests of one caller. Returns how many there were.
async fn check(port: u16, caller: &'static Caller, token: Option<Bytes>) -> usize {
    let connection = Connection::open(([127, 0, 0, 1], port).into(), 1 << 20).await;
    let connection = connection.expect("connect");
    let mut count = 0;
    for path in methods() {
        for case in requests(&path).unwrap_or_else(|| panic!("{path} has no requests in this test"))
        {
            let expected = caller.refusal(&case.needs);
            if expected.is_none() && !case.is_harmless {
                continue;
            }
            let reply = send(&connection, &path, &case, token.as_ref()).await;
            let refusal = refusal_in(&path, &reply);
            assert_eq!(refusal, expected, "{} calls {path}: {case:?}: {reply:?}", caller.name);
            count += 1;
        }
    }
    count
}

/// The paths of all methods.
fn methods() -> Vec<String> {
    Method::ALL.iter().map(|method| method.path().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_method_refuses_what_a_caller_may_not_do() {
    let member = Member::start(&["--unsafe-no-fsync", "--bcrypt-cost=4"]);
    let tokens = callers::set_up(&member).await;
    let mut running = tokio::task::JoinSet::new();
    for (caller, token) in CALLERS.iter().zip(tokens) {
        running.spawn(check(member.client_port, caller, token));
    }
    let count: usize = running.join_all().await.into_iter().sum();
    assert!(count >= 10_000, "only {count} requests");
}

#[test]
fn the_reference_refuses_a_caller_without_permission() {
    let read = requests("/etcdserverpb.KV/Range").expect("it has requests");
    let by = |name| CALLERS.iter().find(|caller| caller.name == name).expect("a caller");
    let refused = |name| read.iter().filter(|case| by(name).refusal(&case.needs).is_some()).count();
    assert_eq!(refused("root"), 0);
    assert_eq!(refused("nobody"), read.len());
    assert!((1..read.len()).contains(&refused("reader")));
}
