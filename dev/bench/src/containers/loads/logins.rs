//! Logs in while another client writes and compacts, so that logins share batches with writes.

use std::cell::Cell;

use anyhow::{Context as _, Result};
use metastore_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
    AuthenticateRequest, AuthenticateResponse,
};

use super::{Run, put_all};
use crate::client::method;
use crate::containers::retrying::Client;

const PREFIX: &str = "settings/";
const ROOT: &str = "root";
const PASSWORD: &str = "password";
/// Each login takes about 0.1 s of CPU time with the default cost of bcrypt.
const LOGINS: usize = 24;
const KEYS: usize = 512;
/// The writes continue beyond these rounds until the last login.
const ROUNDS_MIN: usize = 16;

pub(super) async fn run(run: &Run<'_>, client: &Client<'_>) -> Result<()> {
    let is_logging_in = Cell::new(true);
    let logins = async {
        let mut tokens = Vec::new();
        for index in 0..LOGINS {
            tokens.push(log_in(&run.target.connect(index).await?).await?);
        }
        is_logging_in.set(false);
        anyhow::Ok(tokens)
    };
    let writes = async {
        let mut rounds = 0;
        loop {
            let revision_before = client.revision().await?;
            let pairs = run.small_pairs(PREFIX, KEYS);
            tokio::try_join!(put_all(client, &pairs), client.compact(revision_before))?;
            rounds += 1;
            if rounds >= ROUNDS_MIN && !is_logging_in.get() {
                return Ok(pairs);
            }
        }
    };
    let (tokens, pairs) = tokio::try_join!(logins, writes)?;

    for token in tokens {
        let connection = client.connection.clone().with_token(&token)?;
        Client { target: run.target, connection }.revision().await.context("use a token")?;
    }
    run.verify(PREFIX, &pairs).await
}

pub(super) async fn enable_authentication(run: &Run<'_>) -> Result<()> {
    let client = run.target.connect(0).await?;
    let user =
        AuthUserAddRequest { name: ROOT.into(), password: PASSWORD.into(), ..Default::default() };
    let grant = AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() };
    client.call::<()>(method::USER_ADD, &user).await?;
    client.call::<()>(method::ROLE_ADD, &AuthRoleAddRequest { name: ROOT.into() }).await?;
    client.call::<()>(method::USER_GRANT_ROLE, &grant).await?;
    client.call::<()>(method::AUTH_ENABLE, &AuthEnableRequest {}).await?;

    let token = log_in(&client).await?;
    run.target.token.set(token).expect("a cell enables authentication once");
    Ok(())
}

async fn log_in(client: &Client<'_>) -> Result<String> {
    let request = AuthenticateRequest { name: ROOT.into(), password: PASSWORD.into() };
    let response = client.call::<AuthenticateResponse>(method::AUTHENTICATE, &request).await;
    Ok(response.context("log in")?.token)
}
