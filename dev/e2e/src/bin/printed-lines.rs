//! Writes a key with the lines of Rust that `metastore setup client` prints. The tests compare them
//! with this file, so they are not formatted.

use std::error::Error;
use std::fs;

use metastore_client::{Client, Config, Tls};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    connect().await?.put("/app/rust", "rust").await?;
    Ok(())
}

#[rustfmt::skip]
async fn connect() -> Result<Client, Box<dyn Error>> {
    let tls = Tls::new().authority(fs::read("ca.crt")?).identity(fs::read("client.crt")?, fs::read("client.key")?);

    if let Ok(file) = fs::read_to_string("password") {
        let password = file.trim();
        let client = Client::connect(Config::new(["https://10.0.0.1:2379", "https://10.0.0.2:2379", "https://10.0.0.3:2379"]).tls(tls).user("with-password", password)).await?;
        return Ok(client);
    }

    let client = Client::connect(Config::new(["https://10.0.0.1:2379", "https://10.0.0.2:2379", "https://10.0.0.3:2379"]).tls(tls)).await?;
    Ok(client)
}
