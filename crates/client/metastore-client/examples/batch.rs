//! Writes and reads many keys with few requests.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use metastore_client::{BatchDelete, BatchGet, BatchPut, Client, Error, Put};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let client = Client::connect(endpoints).await?;

    // Each key is written by itself, and has its own result.
    let stock = (1..=1000).map(|number| Put::new(format!("stock/{number}"), "7"));
    let answer = client.batch_put(BatchPut::new(stock)).await?;
    let refused = answer.results.iter().filter(|result| result.is_err()).count();
    println!("{} keys written, {refused} refused", answer.changed);

    // Nobody sees one of these prices without the other.
    let prices = [("tea", "3"), ("milk", "1")].map(|(name, price)| Put::new(name, price));
    let answer = client.batch_put(BatchPut::new(prices).atomic()).await?;
    let found = client.batch_get(BatchGet::new(["milk", "sugar", "tea"])).await?;
    for kv in found.kvs {
        let is_new = kv.mod_revision == answer.revision;
        println!("{} costs {}, new: {is_new}", kv.key_str(), kv.value_str());
    }
    let answer = client.batch_delete(BatchDelete::new(["tea", "milk"]).atomic()).await?;
    println!("{} keys deleted", answer.changed);
    Ok(())
}
