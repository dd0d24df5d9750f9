//! A blocking client of one machine. It logs in when the member asks for that, and never turns to another member.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tokio::runtime::{Builder, Runtime};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};
use tonic::{Request, Response, Status};

use super::verdicts::{Contents, Stored};

pub(super) const DEFAULT: &str = "default";
/// The prefix of the keys that the checks read.
pub(super) const KEYS: &str = "key/";
/// After this time a request is given up, and its outcome stays unknown.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
const LOGIN_ERRORS: [&str; 3] = ["user name is empty", "invalid auth token", "auth store is old"];

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("build a runtime")
});

#[derive(Clone)]
pub(super) struct Client {
    pub(super) number: u16,
    pub(super) url: String,
    channel: Channel,
    /// By keyspace.
    tokens: Arc<Mutex<BTreeMap<String, String>>>,
}

/// The password of `root` in a keyspace.
pub(super) fn password(keyspace: &str) -> String {
    format!("secret-of-{keyspace}")
}

impl Client {
    pub(super) fn new(number: u16, address: SocketAddr, ca: Option<&Path>) -> Client {
        let url = format!("{}://{address}", if ca.is_some() { "https" } else { "http" });
        let mut endpoint = Endpoint::from_shared(url.clone()).expect("a valid URL");
        if let Some(ca) = ca {
            let ca = Certificate::from_pem(std::fs::read(ca).expect("read the CA"));
            endpoint = endpoint.tls_config(ClientTlsConfig::new().ca_certificate(ca)).expect("PEM");
        }
        let _runtime = RUNTIME.enter();
        Client { number, url, channel: endpoint.connect_lazy(), tokens: Arc::default() }
    }

    /// Returns the revision of the write.
    pub(super) fn put(&self, keyspace: &str, key: &str, value: &str) -> Result<i64, String> {
        let put = testkit::client::put(key, value);
        let response = self.call(keyspace, put, async |it| self.kv().put(it).await)?;
        Ok(response.header.expect("a header").revision)
    }

    /// A linearizable read of the keys with this prefix.
    pub(super) fn read(&self, keyspace: &str, prefix: &str) -> Result<Contents, String> {
        let response = self.call(keyspace, range(prefix), async |it| self.kv().range(it).await)?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let keys = response.kvs.iter().map(|kv| {
            (text(&kv.key), Stored { value: text(&kv.value), revision: kv.mod_revision })
        });
        Ok(Contents {
            machine: self.number,
            keyspace: keyspace.to_owned(),
            keys: keys.collect(),
            revision: response.header.expect("a header").revision,
        })
    }

    pub(super) fn can_read_with(&self, keyspace: &str, token: &str) -> bool {
        self.wait(self.kv().range(request(keyspace, Some(token), range(KEYS)))).is_ok()
    }

    pub(super) fn can_write_with(&self, keyspace: &str, token: &str) -> bool {
        let put = pb::PutRequest { key: "intruder".into(), ..Default::default() };
        self.wait(self.kv().put(request(keyspace, Some(token), put))).is_ok()
    }

    pub(super) fn members(&self) -> Result<Vec<pb::Member>, String> {
        let send = async |it| ClusterClient::new(self.channel.clone()).member_list(it).await;
        Ok(self.call(DEFAULT, pb::MemberListRequest { linearizable: true }, send)?.members)
    }

    pub(super) fn status(&self) -> Result<pb::StatusResponse, String> {
        let send = async |it| MaintenanceClient::new(self.channel.clone()).status(it).await;
        self.call(DEFAULT, pb::StatusRequest {}, send)
    }

    /// Returns a new token of `root`.
    pub(super) fn log_in(&self, keyspace: &str) -> Result<String, String> {
        let login = pb::AuthenticateRequest { name: "root".into(), password: password(keyspace) };
        let mut auth = AuthClient::new(self.channel.clone());
        Ok(self.wait(auth.authenticate(request(keyspace, None, login)))?.token)
    }

    fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone())
    }

    fn call<M: Clone, R>(
        &self,
        keyspace: &str,
        message: M,
        send: impl AsyncFn(Request<M>) -> Result<Response<R>, Status>,
    ) -> Result<R, String> {
        let tokens = || self.tokens.lock().expect("nobody panics with it");
        let token = tokens().get(keyspace).cloned();
        match self.wait(send(request(keyspace, token.as_deref(), message.clone()))) {
            Err(error) if LOGIN_ERRORS.iter().any(|text| error.contains(text)) => {
                tokens().remove(keyspace);
                let token = self.log_in(keyspace)?;
                tokens().insert(keyspace.to_owned(), token.clone());
                self.wait(send(request(keyspace, Some(&token), message)))
            }
            result => result,
        }
    }

    fn wait<R>(
        &self,
        call: impl Future<Output = Result<Response<R>, Status>>,
    ) -> Result<R, String> {
        match RUNTIME.block_on(async { tokio::time::timeout(RESPONSE_TIMEOUT, call).await }) {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(format!("m{}: {}", self.number, status.message())),
            Err(_) => Err(format!("m{} does not respond", self.number)),
        }
    }
}

fn range(prefix: &str) -> pb::RangeRequest {
    let (key, range_end) = (prefix.to_owned().into(), format!("{prefix}~").into());
    pb::RangeRequest { key, range_end, ..pb::RangeRequest::default() }
}

fn request<M>(keyspace: &str, token: Option<&str>, message: M) -> Request<M> {
    let mut request = Request::new(message);
    let tenant = Some(keyspace).filter(|name| *name != DEFAULT);
    for (name, value) in [("x-metastore-keyspace", tenant), ("token", token)] {
        if let Some(value) = value {
            request.metadata_mut().insert(name, value.parse().expect("a header"));
        }
    }
    request
}
