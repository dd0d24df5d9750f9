//! Sees every change of a range, in order. The watch continues if a member fails.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use metastore_client::{Client, Error, EventKind, KeyRange, Watch};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let client = Client::connect(endpoints).await?;

    let range = KeyRange::prefix("sensors/");
    let mut watcher = client.watch(Watch::range(range).return_previous()).await?;
    client.put("sensors/kitchen", "19").await?;
    client.put("sensors/kitchen", "20").await?;
    client.delete("sensors/kitchen").await?;

    let mut events_left = 3;
    while events_left > 0 {
        for event in watcher.next().await? {
            let key = event.kv.key_str();
            let before = event.previous.map(|kv| kv.value_str().into_owned());
            match event.kind {
                EventKind::Put => println!("{key}: {before:?} -> {}", event.kv.value_str()),
                EventKind::Delete => println!("{key}: {before:?} was deleted"),
            }
            events_left -= 1;
        }
    }
    Ok(())
}
