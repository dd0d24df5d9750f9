//! Creates a user who may read some keys, and logs in. It needs a cluster without users, and removes them at the end.

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use metastore_client::{Access, Client, Config, Error, KeyRange, Permission};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let endpoints = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let client = Client::connect(endpoints.as_str()).await?;
    client.put("public/motd", "hello").await?;

    let auth = client.auth();
    auth.add_user("root", "root's secret").await?;
    auth.grant_role("root", "root").await?;
    auth.add_role("reader").await?;
    let permission = Permission::new(Access::Read, KeyRange::prefix("public/"));
    auth.grant_permission("reader", permission).await?;
    auth.add_user("alice", "alice's secret").await?;
    auth.grant_role("alice", "reader").await?;
    auth.enable().await?;

    let alice = Config::from(endpoints.as_str()).user("alice", "alice's secret");
    let alice = Client::connect(alice).await?;
    println!("alice reads {} key", alice.get("public/motd").await?.count);
    if let Err(error) = alice.put("public/motd", "bye").await {
        println!("alice writes: {error}");
    }

    let root = Config::from(endpoints).user("root", "root's secret");
    let auth = Client::connect(root).await?.auth();
    auth.disable().await?;
    for user in ["alice", "root"] {
        auth.delete_user(user).await?;
    }
    auth.delete_role("reader").await
}
