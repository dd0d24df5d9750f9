//! A service with three embedded members loses one with its disk, and keeps its data.
//!
//! A real service would run one member on each of three machines, with `https://` URLs instead of socket files.

#![allow(clippy::disallowed_methods, reason = "this program has threads of its own")]

use std::io::{Write as _, stdout};
use std::path::Path;

use metastore::{Error, Member};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    // None of them serves before it has a quorum.
    let (a, b, c) = tokio::try_join!(start(folder, "a"), start(folder, "b"), start(folder, "c"))?;
    a.client().await?.put("orders/1", "paid").await?;

    drop(a);
    std::fs::remove_dir_all(folder.join("a"))?;
    let client = b.client().await?;
    assert_eq!(client.get("orders/1").await?.kvs[0].value_str(), "paid");
    client.put("orders/2", "open").await?;
    writeln!(stdout(), "two members have the data, and take writes")?;

    let a = start(folder, "a").await?;
    assert_eq!(a.client().await?.get("orders/2").await?.kvs[0].value_str(), "open");
    writeln!(stdout(), "the lost member has repaired itself")?;

    for member in [a, b, c] {
        member.stop().await?;
    }
    Ok(())
}

async fn start(folder: &Path, name: &str) -> Result<Member, Error> {
    let url = |name: &str| format!("unix://{}/{name}.sock", folder.display());
    Member::start([
        format!("--name={name}"),
        format!("--data-dir={}/{name}", folder.display()),
        "--listen-client-urls=http://127.0.0.1:0".to_owned(),
        format!("--listen-peer-urls={}", url(name)),
        format!("--initial-cluster=a={},b={},c={}", url("a"), url("b"), url("c")),
    ])
    .await
}
