//! `--max-connections-per-source`, `--max-header-bytes`, `--max-in-flight-bytes-per-connection`, `--max-watches`, `--max-leases`,
//! `--max-requests-per-second`.

use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use metastore_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, WatchCancelRequest, WatchCreateRequest, WatchRequest,
};
use prost::Message as _;
use testkit::Member;
use testkit::grpc::{Call, Connection};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Code;

use crate::knobs::member::{get, put, start};

#[tokio::test]
async fn an_address_has_a_limited_number_of_connections() {
    let member = start(&["--max-connections-per-source=2"]);
    let mut first = member.kv().await;
    let mut second = member.kv().await;
    first.put(put("a", "1")).await.unwrap();
    second.put(put("a", "1")).await.unwrap();
    let mut third = member.kv().await;
    third.put(put("a", "1")).await.expect_err("its connection is closed");
    drop(first);
    // The member notices soon that the connection has ended.
    let served = async {
        while member.kv().await.put(put("a", "1")).await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(testkit::PATIENCE, served).await.expect("there is space again");
}

async fn connect(member: &Member) -> Connection {
    Connection::open(([127, 0, 0, 1], member.client_port).into(), 1 << 20).await.unwrap()
}

#[tokio::test]
async fn the_headers_of_a_request_have_a_limited_size() {
    for (flag, status) in [("--max-header-bytes=8192", 431), ("--max-header-bytes=65536", 200)] {
        let member = start(&[flag]);
        let call = Call {
            path: "/etcdserverpb.KV/Range".to_owned(),
            requests: vec![get("a", 0).encode_to_vec().into()],
            headers: vec![("x-long".to_owned(), vec![b'x'; 20_000].into())],
            ..Call::default()
        };
        let reply = connect(&member).await.call(&call).await;
        assert_eq!(reply.http, status, "{flag}: {reply:?}");
    }
}

#[tokio::test]
async fn a_connection_has_a_limited_part_of_the_memory_for_requests() {
    let member = start(&["--max-in-flight-bytes-per-connection=16777216"]);
    let connection = connect(&member).await;
    let megabyte = put("a", vec![b'x'; 1 << 20]).encode_to_vec();
    let mut unfinished = Vec::new();
    for _ in 0..20 {
        let mut stream = connection.begin("/etcdserverpb.KV/Put", &[]).await.unwrap();
        stream.send(&megabyte);
        unfinished.push(stream);
    }
    // The streams are read side by side, so any of them can be the one that exceeds the limit.
    let answers = unfinished.iter_mut().map(|stream| Box::pin(stream.next()));
    let first_answer = futures_util::future::select_all(answers);
    let (_, index, _) =
        tokio::time::timeout(testkit::PATIENCE, first_answer).await.expect("one is refused");
    let reply = &unfinished[index].reply;
    assert_eq!(reply.text, "etcdserver: too many requests", "{reply:?}");
    member.kv().await.put(put("a", "1")).await.expect("another connection has its own part");
}

#[tokio::test]
async fn watches_are_limited_on_a_stream_and_in_all() {
    let member = start(&["--max-watches=3", "--max-watches-per-stream=2"]);
    let create = || {
        let create = WatchCreateRequest { key: "a".into(), ..WatchCreateRequest::default() };
        WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    };
    let mut streams = Vec::new();
    for expected in [[true, true, false], [true, false, false]] {
        let (requests, receiver) = mpsc::unbounded_channel();
        let mut client = WatchClient::new(member.channel().await);
        let watch = client.watch(UnboundedReceiverStream::new(receiver));
        requests.send(create()).unwrap();
        let mut responses = watch.await.unwrap().into_inner();
        for (number, is_accepted) in expected.into_iter().enumerate() {
            if number > 0 {
                requests.send(create()).unwrap();
            }
            let response = responses.message().await.unwrap().unwrap();
            assert!(response.created);
            assert_eq!(response.canceled, !is_accepted, "{response:?}");
            if !is_accepted {
                let reason =
                    "rpc error: code = ResourceExhausted desc = etcdserver: too many watches";
                assert_eq!(response.cancel_reason, reason);
            }
        }
        streams.push((requests, responses));
    }
    let (requests, responses) = &mut streams[0];
    let cancel = WatchCancelRequest { watch_id: 0 };
    requests
        .send(WatchRequest { request_union: Some(RequestUnion::CancelRequest(cancel)) })
        .unwrap();
    assert!(responses.message().await.unwrap().unwrap().canceled);
    requests.send(create()).unwrap();
    assert!(!responses.message().await.unwrap().unwrap().canceled, "one has made space");
}

#[tokio::test]
async fn leases_are_limited() {
    let member = start(&["--max-leases=2"]);
    let mut client = LeaseClient::new(member.channel().await);
    let grant = |id| LeaseGrantRequest { ttl: 100, id };
    for id in [1, 2] {
        client.lease_grant(grant(id)).await.unwrap();
    }
    let refused = client.lease_grant(grant(3)).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert_eq!(refused.message(), "etcdserver: too many leases");
}

#[tokio::test]
async fn leases_are_renewed_although_there_are_too_many_requests() {
    let member = start(&["--max-requests-per-second=5"]);
    let channel = member.channel().await;
    let mut leases = LeaseClient::new(channel);
    leases.lease_grant(LeaseGrantRequest { ttl: 100, id: 7 }).await.unwrap();
    let mut kv = member.kv().await;
    let refused = loop {
        if let Err(refused) = kv.range(get("a", 0)).await {
            break refused;
        }
    };
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert_eq!(refused.message(), "etcdserver: too many requests per second");
    let renewals = tokio_stream::iter(vec![LeaseKeepAliveRequest { id: 7 }; 20]);
    let mut renewed = leases.lease_keep_alive(renewals).await.unwrap().into_inner();
    let mut count = 0;
    while let Some(response) = renewed.message().await.unwrap() {
        assert_eq!(response.ttl, 100);
        count += 1;
    }
    assert_eq!(count, 20);
    let served = async { while kv.range(get("a", 0)).await.is_err() {} };
    tokio::time::timeout(testkit::PATIENCE, served).await.expect("the limit admits requests again");
}
