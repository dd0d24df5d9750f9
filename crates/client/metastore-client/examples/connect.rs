//! Connects to a cluster. The client needs one endpoint that works, and uses all of them.
//!
//! ```text
//! cargo run --example connect -- 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379
//! ```

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use std::time::Duration;

use metastore_client::{Client, Config, Error};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let config = Config::from(endpoints).request_timeout(Duration::from_secs(5));
    // This fails after five seconds if no member answers.
    let client = Client::connect(config).await?;

    let status = client.maintenance().status().await?;
    println!("connected to version {}", status.version);
    println!("there is a leader: {}", status.leader.is_some());
    Ok(())
}
