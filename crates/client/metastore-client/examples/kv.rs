//! Writes, reads and deletes keys, and reads their history.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use metastore_client::{Client, Error, Get, KeyRange};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let client = Client::connect(endpoints).await?;

    let first = client.put("users/alice", "admin").await?;
    client.put("users/alice", "guest").await?;
    client.put("users/bob", "guest").await?;

    for kv in client.get(KeyRange::prefix("users/")).await?.kvs {
        println!("{} = {}", kv.key_str(), kv.value_str());
    }
    // Every change has its revision, and old revisions can be read until they are compacted.
    let before = client.get(Get::key("users/alice").revision(first.revision)).await?;
    for kv in &before.kvs {
        println!("before: {} = {}", kv.key_str(), kv.value_str());
    }
    let deleted = client.delete(KeyRange::prefix("users/")).await?;
    println!("{} keys deleted", deleted.deleted);
    Ok(())
}
