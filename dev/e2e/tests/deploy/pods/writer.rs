//! A client that writes new keys through the Service, to each ready pod in turn. It does not log in with a password.

use std::net::ToSocketAddrs as _;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use metastore_proto::etcdserverpb::kv_client::KvClient;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use super::client::{Client, SERVICE};
use super::pod::NAMESPACE;
use super::release::Release;

const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// After this time a write is given up, and its outcome stays unknown.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Writer {
    new_keys: Receiver<String>,
    acknowledged: Vec<String>,
}

impl Writer {
    pub(super) fn start(client: Client) -> Writer {
        let (sender, new_keys) = channel();
        let write = async move {
            for index in 0..usize::MAX {
                let response = tokio::time::timeout(RESPONSE_TIMEOUT, put(client, index)).await;
                if response.ok().flatten().is_some_and(|key| sender.send(key).is_err()) {
                    return;
                }
                tokio::time::sleep(WRITE_INTERVAL).await;
            }
        };
        std::thread::spawn(move || testkit::block_on(write));
        Writer { new_keys, acknowledged: Vec::new() }
    }

    /// Waits for one more write, and checks that every pod has all acknowledged ones.
    #[track_caller]
    pub(super) fn check(&mut self, release: &mut Release) {
        self.wait_for_write(release);
        release.assert_has(&self.acknowledged);
    }

    #[track_caller]
    pub(super) fn wait_for_write(&mut self, release: &mut Release) {
        self.acknowledged.extend(self.new_keys.try_iter());
        // The next response may belong to a write from before this call.
        let wanted_count = self.acknowledged.len() + 2;
        release.controller.until("a write", |_| {
            self.acknowledged.extend(self.new_keys.try_iter());
            self.acknowledged.len() >= wanted_count
        });
    }
}

/// Returns the key if the write is acknowledged.
async fn put(client: Client, index: usize) -> Option<String> {
    let service = format!("{SERVICE}.{NAMESPACE}.svc");
    let pods: Vec<_> = (service.as_str(), 0).to_socket_addrs().ok()?.collect();
    let pod = pods[index.checked_rem(pods.len())?].ip().to_string();
    let mut endpoint = Endpoint::from_shared(client.url(&pod)).expect("a valid URL");
    if client == Client::Certificate {
        let read = |file| std::fs::read(file).expect("read PEM");
        let tls = ClientTlsConfig::new()
            .domain_name(service)
            .ca_certificate(Certificate::from_pem(read("clients-ca.pem")))
            .identity(Identity::from_pem(read("root.pem"), read("root.key")));
        endpoint = endpoint.tls_config(tls).expect("valid PEM");
    }
    let key = format!("key/{index}");
    KvClient::new(endpoint.connect().await.ok()?).put(testkit::client::put(&key, "")).await.ok()?;
    Some(key)
}
