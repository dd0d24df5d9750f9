//! A service that follows its configuration without a restart.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use metastore_client::{Client, Error, Update};
use tokio::sync::watch;

const KEY: &str = "config/log-level";

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let client = Client::connect(endpoints).await?;
    client.put(KEY, "info").await?;

    // All parts of the service hold a clone of the receiver.
    let (sender, mut log_level) = watch::channel(String::new());
    let following = tokio::spawn(follow(client.clone(), sender));

    for change in [None, Some("debug"), Some("warn")] {
        if let Some(level) = change {
            client.put(KEY, level).await?;
        }
        if log_level.changed().await.is_err() {
            break;
        }
        println!("the log level is {}", log_level.borrow_and_update().as_str());
    }
    following.abort();
    Ok(())
}

/// Passes each value on. It continues over failed members and pauses of any length.
async fn follow(client: Client, log_level: watch::Sender<String>) -> Result<(), Error> {
    let mut mirror = client.mirror(KEY);
    loop {
        let newest = match mirror.next().await? {
            Update::State { kvs, .. } => kvs.into_iter().next(),
            Update::Changes(events) => events.into_iter().next_back().map(|event| event.kv),
        };
        // Without the key, or with a deleted one, the default applies.
        let level = newest.map(|kv| kv.value_str().into_owned()).filter(|level| !level.is_empty());
        log_level.send_replace(level.unwrap_or_else(|| "info".to_owned()));
    }
}
