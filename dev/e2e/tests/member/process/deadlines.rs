//! A deadline that passes while a response is on its way.

use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use prost::Message as _;
use testkit::Member;
use testkit::client::put;
use testkit::grpc::{Call, Connection};
use tonic::Code;

/// A call whose client waits for a second.
fn call(path: &str, request: Vec<u8>) -> Call {
    let headers = vec![("grpc-timeout".to_owned(), Bytes::from("1S"))];
    let (path, requests) = (format!("/etcdserverpb.{path}"), vec![request.into()]);
    Call { path, requests, headers, ..Call::default() }
}

#[tokio::test]
async fn no_response_ends_inside_a_message() {
    let member = Member::start(&[]);
    let mut kv = member.kv().await;
    for number in 0..12 {
        kv.put(put(&format!("k{number}"), &"v".repeat(256 << 10))).await.expect("put");
    }
    let range = pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let request = Some(pb::request_op::Request::RequestRange(range.clone()));
    let txn = pb::TxnRequest { success: vec![pb::RequestOp { request }], ..Default::default() };
    let address = ([127, 0, 0, 1], member.client_port).into();
    let connection = Connection::open(address, 1 << 16).await.expect("connect");
    let mut unread = Vec::new();
    for call in [call("KV/Range", range.encode_to_vec()), call("KV/Txn", txn.encode_to_vec())] {
        let mut stream = connection.begin(&call.path, &call.headers).await.expect("a stream");
        stream.send(&call.requests[0]);
        stream.close();
        stream.answered().await;
        // On a busy machine the deadline may pass before the response begins.
        if stream.reply.code.is_none() {
            unread.push((call.path, stream));
        }
    }
    // This stream has the latest deadline, and ends only by it.
    let watch = connection.call(&call("Watch/Watch", Vec::new())).await;
    assert_eq!(watch.code, Some(Code::DeadlineExceeded as i32), "{watch:?}");
    for (path, stream) in unread {
        assert_eq!(stream.collect(0).await.messages.len(), 1, "{path}");
    }
}
