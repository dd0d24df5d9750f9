//! Lists the members of the cluster, and asks each of them for its state.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use metastore_client::{Client, Error};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let client = Client::connect(endpoints).await?;

    for member in client.cluster().members().await? {
        // A client of this member alone.
        let Some(url) = member.client_urls.first() else { continue };
        let status = Client::connect(url.as_str()).await?.maintenance().status().await?;
        let role = if status.leader == Some(member.id) { "leader" } else { "follower" };
        println!("{} {role}, {} errors", member.name, status.errors.len());
    }
    Ok(())
}
