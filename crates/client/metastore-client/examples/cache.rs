//! A cache in this program that a watch keeps fresh: reads cost no request.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use std::collections::HashMap;

use metastore_client::{Client, Error, EventKind, KeyRange, Update};
use tokio::sync::watch;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let client = Client::connect(endpoints).await?;
    client.put("prices/tea", "3").await?;

    let (sender, mut cache) = watch::channel(Cache::default());
    let refreshing = tokio::spawn(refresh(client.clone(), sender));
    let is_loaded = |cache: &Cache| cache.revision > 0;
    if let Ok(cache) = cache.wait_for(is_loaded).await {
        println!("tea costs {:?}", cache.values.get("prices/tea"));
    }

    let written = client.put("prices/tea", "4").await?.revision;
    // The cache is behind for a moment. Who needs its own write waits for its revision.
    if let Ok(cache) = cache.wait_for(|cache| cache.revision >= written).await {
        println!("tea costs {:?}", cache.values.get("prices/tea"));
    }
    refreshing.abort();
    Ok(())
}

#[derive(Default)]
struct Cache {
    /// All changes up to this revision are included.
    revision: i64,
    values: HashMap<String, String>,
}

async fn refresh(client: Client, cache: watch::Sender<Cache>) -> Result<(), Error> {
    let mut mirror = client.mirror(KeyRange::prefix("prices/"));
    loop {
        let update = mirror.next().await?;
        cache.send_modify(|cache| cache.apply(update));
    }
}

impl Cache {
    fn apply(&mut self, update: Update) {
        match update {
            Update::State { revision, kvs } => {
                self.revision = revision;
                let entry = |kv: &metastore_client::KeyValue| {
                    (kv.key_str().into_owned(), kv.value_str().into_owned())
                };
                self.values = kvs.iter().map(entry).collect();
            }
            Update::Changes(events) => {
                for event in events {
                    self.revision = event.kv.mod_revision;
                    let key = event.kv.key_str().into_owned();
                    match event.kind {
                        EventKind::Put => {
                            self.values.insert(key, event.kv.value_str().into_owned())
                        }
                        EventKind::Delete => self.values.remove(&key),
                    };
                }
            }
        }
    }
}
