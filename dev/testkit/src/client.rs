//! Requests that several tests send.

use metastore_proto::etcdserverpb as pb;

pub fn put(key: &str, value: &str) -> pb::PutRequest {
    pb::PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..pb::PutRequest::default()
    }
}

/// Writes 600 versions that a compaction removes, and returns the request for it.
pub async fn supersede_versions(channel: tonic::transport::Channel) -> pb::CompactionRequest {
    let write = |key| pb::request_op::Request::RequestPut(put(&format!("{key}"), "1"));
    let success = (0..100).map(|key| pb::RequestOp { request: Some(write(key)) }).collect();
    let txn = pb::TxnRequest { success, ..pb::TxnRequest::default() };
    let mut kv = pb::kv_client::KvClient::new(channel);
    for _ in 0..7 {
        kv.txn(txn.clone()).await.expect("written");
    }
    pb::CompactionRequest { revision: 8, physical: true }
}
