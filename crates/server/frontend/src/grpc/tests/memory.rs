//! Answers that their clients do not read.

use std::sync::Arc;

use api::caller::{Caller, Connection, RemoteAddress};
use api::limits::memory_budget::MemoryBudget;
use api::{ClusterApi, PIECE_BYTES};
use http::HeaderMap;
use http_body_util::BodyExt as _;
use metastore_proto::calls::Method;
use prost::Message;
use state::apply_memory::Prices;
use state::memory_planner::{ApplyLimits, MemoryStatus};

use super::*;
use crate::grpc::body::{GrpcBody, PREFIX_BYTES, frame};
use crate::grpc::{RequestBody, Services};

/// More than a message that is encoded at once.
const LARGE_BYTES: usize = 600 << 10;
const VALUES_COUNT: u8 = 30;

fn services(member: &TestServer) -> Services {
    let api = Arc::new(ClusterApi::new(member.handle.clone(), None).expect("threads"));
    Services::new(api, member.shutdown.clone())
}

/// Calls a method on a connection with this memory.
async fn call(
    services: &Services,
    memory: &MemoryBudget,
    method: Method,
    request: &impl Message,
) -> Result<GrpcBody, (Code, String)> {
    let call = http::Request::post(method.path()).body(RequestBody::Handler(frame(request).into()));
    let connection = Connection::new(RemoteAddress::Local, None, memory.clone());
    let caller = Caller::new(Arc::new(connection), &HeaderMap::new());

    let answer = services.call(Some(method), call.expect("valid"), caller).await;
    match Status::from_header_map(answer.headers()) {
        Some(status) => Err((status.code(), status.message().to_owned())),
        None => Ok(answer.into_body()),
    }
}

fn little_memory() -> MemoryBudget {
    let memory = MemoryBudget::default();
    memory.admission().lists.set_max(20 << 20);
    memory
}

fn value(number: u8) -> Vec<u8> {
    vec![number; 50_000]
}

/// A member of each engine, with keys between `k` and `l`.
async fn filled_members() -> Vec<TestServer> {
    let mut members = Vec::new();
    for engine in ["memory", "rocksdb"].into_iter().filter_map(config::Engine::named) {
        let member = TestServer::with(|config| config.engine = engine).await;
        let mut kv = KvClient::new(member.channel().await);
        for number in 0..VALUES_COUNT {
            let key = vec![b'k', number].into();
            kv.put(pb::PutRequest { key, ..put("", value(number)) }).await.expect("put");
        }
        members.push(member);
    }
    members
}

fn txn(steps: Vec<request_op::Request>) -> pb::TxnRequest {
    let success = steps.into_iter().map(|step| pb::RequestOp { request: Some(step) }).collect();
    pb::TxnRequest { success, ..Default::default() }
}

fn delete_all() -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true }
}

async fn next_piece(body: &mut GrpcBody) -> Vec<u8> {
    body.frame().await.expect("no end").expect("no failure").into_data().expect("data").to_vec()
}

/// Stops reading after the beginning of a message, until all old values are swept.
async fn read_across_a_compaction<M: Message + Default>(
    member: &TestServer,
    memory: &MemoryBudget,
    mut body: GrpcBody,
) -> M {
    let mut framed = next_piece(&mut body).await;
    let reserved = memory.admission().traffic_bytes();
    assert!((1..4 * PIECE_BYTES as u64).contains(&reserved), "{reserved} bytes");

    let mut kv = KvClient::new(member.channel().await);
    kv.delete_range(delete_all()).await.expect("delete");
    let header = kv.put(put("z", "1")).await.expect("put").into_inner().header;
    let revision = header.expect("a header").revision;
    kv.compact(pb::CompactionRequest { revision, physical: true }).await.expect("compact");

    let length = u32::from_be_bytes(framed[1..PREFIX_BYTES].try_into().expect("a prefix"));
    while framed.len() < PREFIX_BYTES + length as usize {
        let piece = next_piece(&mut body).await;
        assert!(piece.len() < PIECE_BYTES + 100, "a piece of {} bytes", piece.len());
        framed.extend(piece);
    }
    drop(body);
    assert_eq!(memory.admission().traffic_bytes(), 0);

    let message = M::decode(&framed[PREFIX_BYTES..]).expect("one message");
    assert!(frame(&message) == framed, "it has the usual encoding");
    message
}

#[tokio::test]
async fn a_stalled_list_keeps_a_few_pieces_and_delays_no_compaction() {
    for member in filled_members().await {
        let memory = little_memory();
        let services = services(&member);
        let body = call(&services, &memory, Method::Range, &get("k", "l")).await;

        let list: pb::RangeResponse =
            read_across_a_compaction(&member, &memory, body.expect("begun")).await;
        assert!(list.kvs.into_iter().map(|kv| kv.value).eq((0..VALUES_COUNT).map(value)));
    }
}

#[tokio::test]
async fn a_stalled_transaction_keeps_a_few_pieces_and_delays_no_compaction() {
    use pb::response_op::Response;

    let request = txn(vec![
        request_op::Request::RequestRange(pb::RangeRequest {
            sort_order: 2,
            sort_target: 4,
            ..get("k", "l")
        }),
        request_op::Request::RequestDeleteRange(delete_all()),
        request_op::Request::RequestTxn(txn(vec![request_op::Request::RequestPut(put("a", "1"))])),
    ]);
    for member in filled_members().await {
        let memory = little_memory();
        let services = services(&member);
        let body = call(&services, &memory, Method::Txn, &request).await.expect("begun");

        let response: pb::TxnResponse = read_across_a_compaction(&member, &memory, body).await;
        let steps: Vec<_> = response.responses.into_iter().filter_map(|it| it.response).collect();
        let [
            Response::ResponseRange(list),
            Response::ResponseDeleteRange(deleted),
            Response::ResponseTxn(_),
        ] = &steps[..]
        else {
            panic!("other steps");
        };
        assert!(list.kvs.iter().rev().eq(&deleted.prev_kvs));
        assert!(
            deleted.prev_kvs.iter().map(|kv| kv.value.clone()).eq((0..VALUES_COUNT).map(value))
        );
    }
}

#[tokio::test]
async fn a_stalled_watcher_keeps_a_few_pieces_and_delays_no_compaction() {
    let pb::DeleteRangeRequest { key, range_end, prev_kv } = delete_all();
    let create = pb::WatchCreateRequest { key, range_end, prev_kv, ..Default::default() };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let request = pb::WatchRequest { request_union };

    for member in filled_members().await {
        let memory = little_memory();
        let services = services(&member);
        let mut body = call(&services, &memory, Method::Watch, &request).await.expect("open");
        next_piece(&mut body).await;
        KvClient::new(member.channel().await).delete_range(delete_all()).await.expect("delete");

        let response: pb::WatchResponse = read_across_a_compaction(&member, &memory, body).await;
        let previous = response.events.into_iter().filter_map(|event| event.prev_kv);
        assert!(previous.map(|kv| kv.value).eq((0..VALUES_COUNT).map(value)));
    }
}

#[tokio::test]
async fn a_watcher_gets_its_event_although_the_budget_for_streams_is_full() {
    let create = pb::WatchCreateRequest { key: "a".into(), ..Default::default() };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let request = pb::WatchRequest { request_union };
    let memory = little_memory();
    let mut of_others = memory.admission().streams.empty();
    of_others.force(1 << 40);

    let member = TestServer::start().await;
    let services = services(&member);
    let mut body = call(&services, &memory, Method::Watch, &request).await.expect("open");
    next_piece(&mut body).await;
    KvClient::new(member.channel().await).put(put("a", value(7))).await.expect("put");

    let framed = [next_piece(&mut body).await, next_piece(&mut body).await].concat();
    let response = pb::WatchResponse::decode(&framed[PREFIX_BYTES..]).expect("one message");
    assert!(response.events[0].kv.as_ref().is_some_and(|kv| kv.value == value(7)));
}

#[tokio::test]
async fn only_a_large_answer_needs_memory_and_a_change_is_not_reported_as_refused() {
    let memory = MemoryBudget::default();
    memory.admission().set_memory(0, MemoryStatus::Enough);
    memory.admission().lists.set_max(0);
    let page = request_op::Request::RequestRange(pb::RangeRequest { limit: 5, ..get("k", "l") });
    let all = request_op::Request::RequestRange(get("k", "l"));
    let write = request_op::Request::RequestPut(put("b", "1"));

    for member in filled_members().await {
        let services = services(&member);
        let failure = async |steps| call(&services, &memory, Method::Txn, &txn(steps)).await.err();
        assert_eq!(failure(vec![page.clone()]).await, None);
        assert_eq!(failure(vec![all.clone()]).await, Some(is(EtcdError::TooLargeForMemory)));
        assert_eq!(failure(vec![all.clone(), write.clone()]).await, Some(is(EtcdError::Timeout)));

        let mut kv = KvClient::new(member.channel().await);
        assert_eq!(kv.range(get("b", "")).await.expect("read").into_inner().count, 1);
    }
}

#[tokio::test]
async fn a_put_returns_a_large_previous_value() {
    for member in filled_members().await {
        let mut kv = KvClient::new(member.channel().await);
        let mut previous = None;
        for value in [vec![1], vec![2; LARGE_BYTES], vec![3; LARGE_BYTES]] {
            let swap = pb::PutRequest { prev_kv: true, ..put("a", value.clone()) };
            let response = kv.put(swap).await.expect("put").into_inner();
            assert_eq!(response.prev_kv.map(|kv| kv.value.to_vec()), previous.replace(value));
        }
    }
}

#[tokio::test]
async fn a_small_command_that_would_exceed_the_memory_stays_out_of_the_log() {
    let put_of = |key: Vec<u8>, ignore_value| {
        request_op::Request::RequestPut(pb::PutRequest {
            key: key.into(),
            ignore_value,
            ..Default::default()
        })
    };
    let copy_all = txn((0..VALUES_COUNT).map(|number| put_of(vec![b'k', number], true)).collect());
    let delete = txn(vec![request_op::Request::RequestDeleteRange(delete_all())]);

    for member in filled_members().await {
        let mut kv = KvClient::new(member.channel().await);
        for part in 0..50 {
            let puts = (0..100).map(|number| put_of(vec![b'k', part, number], false));
            kv.txn(txn(puts.collect())).await.expect("written");
        }

        let set_free = |free_bytes| {
            let prices = Prices::of(member.handle.reader().keeps_values_resident());
            let limits = ApplyLimits { free_bytes, leased_bytes: 0, overdraft_bytes: 0, prices };
            // The second sample contains all commands so far.
            (0..2).for_each(|_| member.handle.admission().applying.set_limits(limits));
        };

        for (request, ending) in [(&copy_all, "than is free"), (&delete, " keys would fit")] {
            let revision = member.handle.reader().revision();
            set_free(100 << 10);
            let refused = kv.txn(request.clone()).await.expect_err("it does not fit");
            let (code, text) = EtcdError::TooLargeForMemory.row();
            let message = refused.message();
            assert!(message.starts_with(text) && message.ends_with(ending), "{message}");
            assert_eq!(refused.code(), code);
            assert_eq!(member.handle.reader().revision(), revision);

            set_free(u64::MAX);
            kv.txn(request.clone()).await.expect("it fits");
        }
    }
}

#[tokio::test]
async fn a_deletion_is_served_while_large_commands_fill_their_budget() {
    let member = TestServer::start().await;
    let mut kv = KvClient::new(member.channel().await);
    kv.put(put("a", "1")).await.expect("put");
    let _waiting = member.handle.admission().commands.take(1 << 30).expect("nothing waits");
    let rejected = kv.put(put("b", vec![b'x'; LARGE_BYTES])).await.expect_err("there is no memory");
    assert_eq!((rejected.code(), rejected.message()), EtcdError::TooManyRequests.row());
    let delete = pb::DeleteRangeRequest { key: "a".into(), ..Default::default() };
    assert_eq!(kv.delete_range(delete).await.expect("deleted").into_inner().deleted, 1);
}

#[tokio::test]
async fn a_watch_stream_counts_as_memory_after_its_last_request() {
    let member = TestServer::start().await;
    let services = services(&member);
    let progress = pb::watch_request::RequestUnion::ProgressRequest(Default::default());
    let request = frame(&pb::WatchRequest { request_union: Some(progress) });
    let call = http::Request::post(Method::Watch.path()).body(RequestBody::Handler(request.into()));
    let memory = MemoryBudget::default();
    let connection = Connection::new(RemoteAddress::Local, None, memory.clone());
    let caller = Caller::new(Arc::new(connection), &HeaderMap::new());
    let answer = services.call(Some(Method::Watch), call.expect("valid"), caller);
    let mut body = answer.await.into_body();
    // The first poll reads both the request and the end of the requests.
    let _ = futures_util::poll!(http_body_util::BodyExt::frame(&mut body));
    assert!(memory.admission().requests.taken() > 0);
    drop(body);
    assert_eq!(memory.admission().requests.taken(), 0);
}
