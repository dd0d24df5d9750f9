//! The generated gRPC clients for a member, and requests that several tests send.

use std::time::{Duration, Instant};

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tonic::transport::{Channel, Endpoint};

use crate::{Member, PATIENCE};

/// The pause before a request is repeated.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl Member {
    /// A new connection without TLS.
    pub async fn channel(&self) -> Channel {
        channel(self.client_port).await
    }

    pub async fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel().await)
    }

    pub async fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel().await)
    }
}

/// A new connection without TLS to a port of this machine.
pub async fn channel(port: u16) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}")).expect("a URL");
    endpoint.connect_timeout(PATIENCE).connect().await.expect("the member listens")
}

pub fn put(key: &str, value: &str) -> pb::PutRequest {
    pb::PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..pb::PutRequest::default()
    }
}

/// Writes 600 versions that a compaction removes, and returns the request for it.
pub async fn supersede_versions(channel: Channel) -> pb::CompactionRequest {
    let write = |key| pb::request_op::Request::RequestPut(put(&format!("{key}"), "1"));
    let success = (0..100).map(|key| pb::RequestOp { request: Some(write(key)) }).collect();
    let txn = pb::TxnRequest { success, ..pb::TxnRequest::default() };
    let mut kv = KvClient::new(channel);
    for _ in 0..7 {
        kv.txn(txn.clone()).await.expect("written");
    }
    pb::CompactionRequest { revision: 8, physical: true }
}

/// Repeats a call while the cluster is unavailable: with short timeouts, a busy machine causes elections.
pub async fn despite_elections<T>(mut call: impl AsyncFnMut() -> Result<T, tonic::Status>) {
    let deadline = Instant::now() + PATIENCE;
    while let Err(status) = call().await {
        let is_unavailable = status.code() == tonic::Code::Unavailable;
        assert!(is_unavailable && Instant::now() < deadline, "{status:?}");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
