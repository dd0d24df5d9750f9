//! Limits the requests of a user in all instances of a service together.
//!
//! The first request of a user creates a counter with a lease. When the lease ends, so does the counter, and the user can
//! send requests again.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use std::time::Duration;

use metastore_client::concurrency::Isolation;
use metastore_client::{Client, Error, Put};

const REQUESTS_MAX: u32 = 3;
const WINDOW: Duration = Duration::from_secs(60);

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let client = Client::connect(endpoints).await?;
    client.delete("limits/alice").await?;

    for request in 1..=4 {
        println!("request {request} is allowed: {}", is_allowed(&client, "alice").await?);
    }
    Ok(())
}

async fn is_allowed(client: &Client, user: &str) -> Result<bool, Error> {
    let key = format!("limits/{user}");
    let mut stm = client.stm(Isolation::default());
    loop {
        let counter = stm.get(key.as_str()).await?;
        let text = String::from_utf8_lossy(counter.as_deref().unwrap_or_default());
        let count: u32 = text.parse().unwrap_or(0);
        if count >= REQUESTS_MAX {
            return Ok(false);
        }
        let put = Put::new(key.as_str(), (count + 1).to_string());
        let put = match counter {
            Some(_) => put.keep_lease(),
            // If another instance is faster, this lease ends without keys.
            None => put.lease(client.grant(WINDOW).await?.id),
        };
        stm.put_with(put);
        if stm.commit().await? {
            return Ok(true);
        }
    }
}
