//! A lock between programs that protects a service outside the cluster, with fencing.
//!
//! A program that pauses for longer than its session lives has lost the lock without knowing it. The service therefore
//! remembers the greatest fencing revision and refuses requests with a smaller one.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use metastore_client::concurrency::{Mutex, Session};
use metastore_client::{Client, Error};

/// For example a file server.
#[derive(Default)]
struct Storage {
    fencing_revision: i64,
}

impl Storage {
    fn write(&mut self, text: &str, fencing_revision: i64) {
        if fencing_revision < self.fencing_revision {
            println!("refused: {text}");
            return;
        }
        self.fencing_revision = fencing_revision;
        println!("written: {text}");
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let client = Client::connect(endpoints).await?;
    let mut storage = Storage::default();

    let slow = Session::start(&client).await?;
    let lost = Mutex::new(&slow, "locks/storage").lock().await?;
    storage.write("by the first owner", lost.revision());
    // The first owner pauses, and its session expires.
    client.revoke(slow.lease()).await?;

    let session = Session::start(&client).await?;
    let lock = Mutex::new(&session, "locks/storage").lock().await?;
    storage.write("by the second owner", lock.revision());
    storage.write("by the first owner, too late", lost.revision());
    lock.unlock().await
}
