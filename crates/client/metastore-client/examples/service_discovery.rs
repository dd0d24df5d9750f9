//! Services register their addresses, and clients always know those that are running.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use std::collections::BTreeMap;
use std::time::Duration;

use metastore_client::{
    Client, Error, EventKind, KeepAlive, KeyRange, LeaseId, Mirror, Put, Update,
};

const SERVICE: &str = "services/mail/";

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let client = Client::connect(endpoints).await?;
    let mut addresses = Addresses::new(&client);

    let first = register(&client, "1", "10.0.0.1:25").await?;
    addresses.wait_for(1).await?;
    let second = register(&client, "2", "10.0.0.2:25").await?;
    addresses.wait_for(2).await?;
    // The first one stops. If it failed instead, its address would disappear after five seconds.
    client.revoke(first.lease).await?;
    addresses.wait_for(1).await?;
    client.revoke(second.lease).await
}

/// An instance of the service. Its address is listed as long as this value exists. A service that runs for long also waits for
/// `KeepAlive::ended`, which returns after the cluster could not be reached for too long, and registers again.
struct Registration {
    lease: LeaseId,
    _alive: KeepAlive,
}

async fn register(client: &Client, instance: &str, address: &str) -> Result<Registration, Error> {
    let lease = client.grant(Duration::from_secs(5)).await?.id;
    let alive = client.keep_alive(lease).await?;
    client.put_with(Put::new(format!("{SERVICE}{instance}"), address).lease(lease)).await?;
    Ok(Registration { lease, _alive: alive })
}

/// The addresses of all running instances.
struct Addresses {
    mirror: Mirror,
    known: BTreeMap<Vec<u8>, String>,
}

impl Addresses {
    fn new(client: &Client) -> Addresses {
        Addresses { mirror: client.mirror(KeyRange::prefix(SERVICE)), known: BTreeMap::new() }
    }

    async fn wait_for(&mut self, count: usize) -> Result<(), Error> {
        while self.known.len() != count {
            match self.mirror.next().await? {
                Update::State { kvs, .. } => {
                    let address = |kv: &metastore_client::KeyValue| kv.value_str().into_owned();
                    self.known = kvs.iter().map(|kv| (kv.key.to_vec(), address(kv))).collect();
                }
                Update::Changes(events) => {
                    for event in events {
                        let (key, address) = (event.kv.key.to_vec(), event.kv.value_str());
                        match event.kind {
                            EventKind::Put => self.known.insert(key, address.into_owned()),
                            EventKind::Delete => self.known.remove(&key),
                        };
                    }
                }
            }
        }
        println!("running: {:?}", self.known.values().collect::<Vec<_>>());
        Ok(())
    }
}
