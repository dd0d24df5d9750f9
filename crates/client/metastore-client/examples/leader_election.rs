//! One of several programs does the work. If it fails, another one continues.
//!
//! Here both candidates are in one program. Each has its own session, as if it were a program.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use metastore_client::concurrency::{Election, Session};
use metastore_client::{Client, Compare, Error, Put, Txn};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let client = Client::connect(endpoints).await?;
    // Everybody can follow the leaders, for example to send them requests.
    let mut observer = Election::observe(&client, "scheduler");

    let first = Session::start(&client).await?;
    let leadership = Election::new(&first, "scheduler").campaign("first").await?;
    println!("the leader is {}", observer.next().await?.value_str());
    let second = Session::start(&client).await?;
    let waiting =
        tokio::spawn(async move { Election::new(&second, "scheduler").campaign("second").await });

    tokio::select! {
        is_written = work(&client, leadership.is_held()) => println!("written: {}", is_written?),
        () = leadership.lost() => println!("the session has expired, and another candidate leads"),
    }
    leadership.resign().await?;
    println!("the leader is {}", observer.next().await?.value_str());
    waiting.await.expect("the task does not panic")?.resign().await
}

/// The condition protects the data from a former leader that has paused and does not know that it was replaced.
async fn work(client: &Client, is_leader: Compare) -> Result<bool, Error> {
    let write = Txn::new().when(is_leader).then(Put::new("last-run", "first"));
    Ok(client.txn(write).await?.succeeded)
}
