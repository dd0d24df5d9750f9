//! Changes several keys together, and only if nobody else has changed them.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use metastore_client::concurrency::Isolation;
use metastore_client::{Client, Compare, Error, Get, Put, Txn};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let client = Client::connect(endpoints).await?;
    client.delete("stock/tea").await?;

    // One request: if the key does not exist, create it, otherwise read it.
    let create = Txn::new()
        .when(Compare::version("stock/tea").equals(0))
        .then(Put::new("stock/tea", "10"))
        .otherwise(Get::key("stock/tea"));
    println!("created: {}", client.txn(create.clone()).await?.succeeded);
    println!("created again: {}", client.txn(create).await?.succeeded);

    // Reads, decides and writes. It runs again if another program was faster.
    for order in [4, 7] {
        println!("sold {order}: {}", sell(&client, order).await?);
    }
    Ok(())
}

async fn sell(client: &Client, order: u32) -> Result<bool, Error> {
    let mut stm = client.stm(Isolation::default());
    loop {
        let stock = stm.get("stock/tea").await?.unwrap_or_default();
        let stock: u32 = String::from_utf8_lossy(&stock).parse().unwrap_or(0);
        let Some(rest) = stock.checked_sub(order) else { return Ok(false) };
        stm.put("stock/tea", rest.to_string());
        if stm.commit().await? {
            return Ok(true);
        }
    }
}
