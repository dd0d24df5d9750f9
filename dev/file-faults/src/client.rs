//! Blocking requests to a member, each on a new connection.

use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::request_op::Request;
use testkit::{PATIENCE, http1};
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use crate::history::{self, Keys};

/// The timeout of a request that its caller repeats. A fenced member lets connections wait.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// Four writes with this padding lead to a snapshot, and to a new log file.
pub(crate) const PADDING_BYTES: usize = 270_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Client {
    pub(crate) port: u16,
}

impl Client {
    /// The padding is the deletion of a long key, which enlarges the log but not the state.
    pub(crate) fn write(self, revision: i64, padding_bytes: usize) -> Result<(), Status> {
        let put = |(key, value): (String, String)| testkit::client::put(&key, &value);
        let puts = history::puts(revision).map(put).map(Request::RequestPut);
        let requests =
            puts.into_iter().chain([Request::RequestDeleteRange(deletion(padding_bytes))]);
        let success = requests.map(|request| pb::RequestOp { request: Some(request) }).collect();

        let txn = pb::TxnRequest { success, ..Default::default() };
        self.call(PATIENCE, async |mut kv| kv.txn(txn).await).map(drop)
    }

    /// Commits an entry that changes no key.
    pub(crate) fn commit(self) -> Result<(), Status> {
        self.call(ATTEMPT_TIMEOUT, async |mut kv| kv.delete_range(deletion(0)).await).map(drop)
    }

    pub(crate) fn compact(self, revision: i64) -> Result<(), Status> {
        let request = pb::CompactionRequest { revision, physical: true };
        self.call(PATIENCE, async |mut kv| kv.compact(request).await).map(drop)
    }

    /// The read is linearizable.
    pub(crate) fn read(self) -> Result<Keys, Status> {
        let all =
            pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let response = self.call(ATTEMPT_TIMEOUT, async |mut kv| kv.range(all).await)?.into_inner();

        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Ok(Keys {
            revision: response.header.unwrap_or_default().revision,
            values: response.kvs.iter().map(|kv| (text(&kv.key), text(&kv.value))).collect(),
        })
    }

    /// The reason to wait that `/readyz` names. The mere lack of a leader is none.
    pub(crate) fn reason(self) -> Option<String> {
        let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).ok()?;
        socket.set_read_timeout(Some(ATTEMPT_TIMEOUT)).ok()?;
        let request = http1::request("GET /readyz?exclude=linearizable_read", "", "");
        let body = http1::exchange(socket, &request).ok()?.body;

        let is_reason = |line: &&str| line.starts_with("[-]repair") || line.starts_with("[-]place");
        body.lines().find(is_reason).map(str::to_owned)
    }

    fn call<T>(
        self,
        timeout: Duration,
        request: impl AsyncFnOnce(KvClient<Channel>) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let endpoint = Endpoint::from_shared(url(self.port)).expect("it is a URL");

        testkit::block_on(async {
            let response = request(KvClient::new(endpoint.connect_lazy()));
            let response = tokio::time::timeout(timeout, response).await;
            response.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")))
        })
    }
}

pub(crate) fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

fn deletion(padding_bytes: usize) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { key: vec![b'x'; padding_bytes + 1].into(), ..Default::default() }
}
