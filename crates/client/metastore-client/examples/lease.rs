//! A key that exists as long as its program.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use std::time::Duration;

use metastore_client::{Client, Error, Put};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let client = Client::connect(endpoints).await?;

    let lease = client.grant(Duration::from_secs(5)).await?;
    client.put_with(Put::new("online/alice", "").lease(lease.id)).await?;
    // The lease is renewed in the background until this value is dropped.
    let alive = client.keep_alive(lease.id).await?;
    println!("online: {}", client.get("online/alice").await?.count);

    // If the program fails here, the key disappears after five seconds. A program that ends in order does not wait.
    client.revoke(lease.id).await?;
    alive.ended().await;
    println!("online: {}", client.get("online/alice").await?.count);
    Ok(())
}
