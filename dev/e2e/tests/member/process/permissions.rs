//! Every method for every kind of caller: what is allowed is the same as in a short reference.
//!
//! ```text
//! methods × requests × callers ──┬──▶ a member ──▶ served, or refused with a text ─┐
//!                                └──▶ Caller::refusal(needs) ──────────────────────┴─▶ equal
//! ```
//!
//! A method without requests in [`requests`] does not compile, so that nobody forgets the permissions of a new one.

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
fn refusal_in(method: Method, reply: &Reply) -> Option<Refusal> {
    let mut text = reply.text.clone();
    if method == Method::Watch
        && let Some(message) = reply.messages.first()
    {
        text = pb::WatchResponse::decode(message.clone()).expect("a response").cancel_reason;
    }
    [Refusal::InvalidToken, Refusal::NoUser, Refusal::Denied]
        .into_iter()
        .find(|refusal| text.ends_with(refusal.text()))
}

async fn send(
    connection: &Connection,
    method: Method,
    case: &Case,
    token: Option<&Bytes>,
) -> Reply {
    let headers = token.map(|token| ("token".to_owned(), token.clone()));
    let call = Call {
        path: method.path().to_owned(),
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
    for &method in Method::ALL {
        for case in requests(method) {
            let expected = caller.refusal(&case.needs);
            if expected.is_none() && !case.is_harmless {
                continue;
            }
            let reply = send(&connection, method, &case, token.as_ref()).await;
            let refusal = refusal_in(method, &reply);
            assert_eq!(refusal, expected, "{} calls {method:?}: {case:?}: {reply:?}", caller.name);
            count += 1;
        }
    }
    count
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
    let read = requests(Method::Range);
    let by = |name| CALLERS.iter().find(|caller| caller.name == name).expect("a caller");
    let refused = |name| read.iter().filter(|case| by(name).refusal(&case.needs).is_some()).count();
    assert_eq!(refused("root"), 0);
    assert_eq!(refused("nobody"), read.len());
    assert!((1..read.len()).contains(&refused("reader")));
}
