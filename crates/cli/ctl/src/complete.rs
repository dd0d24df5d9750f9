//! What a shell completes: commands and flags from their definition, keys and other names from the cluster.
//!
//! The script of `completion bash` starts the program for each completion, with the words of the line as arguments.

use std::ffi::{OsStr, OsString};
use std::pin::{Pin, pin};
use std::time::Duration;

use clap_complete::CompleteEnv;
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate};
use conventions::prefix_end;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::options::Options;
use metastore_client::{Client, Get, KeyRange};
use metastore_proto::etcdserverpb as pb;
use tokio::time::timeout;

use crate::{cli, contexts, discovery, environment};

/// Its value is the shell that asks.
pub(crate) const VARIABLE: &str = "METASTORECTL_COMPLETE";

/// A person waits for the answer.
const PATIENCE: Duration = Duration::from_secs(1);

/// More than a screen shows.
const KEYS_MAX: usize = 100;

/// Answers a shell. `false` if this call comes from none.
pub(crate) fn answer(definition: &clap::Command, arguments: &[OsString]) -> Result<bool, Failure> {
    let folder = std::env::current_dir().ok();
    CompleteEnv::with_factory(|| definition.clone())
        .var(VARIABLE)
        .try_complete(arguments, folder.as_deref())
        .map_err(|error| Failure::arguments(error.to_string()))
}

/// Keys, up to the next `/`.
pub(crate) fn keys() -> ArgValueCompleter {
    ArgValueCompleter::new(|current: &OsStr| {
        let beginning = current.as_encoded_bytes().to_vec();
        ask(current, async move |cluster| keys_below(&cluster.client, beginning).await)
    })
}

/// The ids of members.
pub(crate) fn members() -> ArgValueCompleter {
    ArgValueCompleter::new(|current: &OsStr| {
        ask(current, async |cluster| {
            let members =
                cluster.call(pb::MemberListRequest { linearizable: false }).await?.members;
            Ok(members.iter().map(|member| format!("{:x}", member.id)).collect())
        })
    })
}

pub(crate) fn users() -> ArgValueCompleter {
    ArgValueCompleter::new(|current: &OsStr| {
        ask(current, async |cluster| Ok(cluster.call(pb::AuthUserListRequest {}).await?.users))
    })
}

pub(crate) fn roles() -> ArgValueCompleter {
    ArgValueCompleter::new(|current: &OsStr| {
        ask(current, async |cluster| Ok(cluster.call(pb::AuthRoleListRequest {}).await?.roles))
    })
}

pub(crate) fn keyspaces() -> ArgValueCompleter {
    ArgValueCompleter::new(|current: &OsStr| {
        ask(current, async |cluster| {
            let keyspaces = ctl_core::keyspaces::list(&cluster.client).await?;
            Ok(keyspaces.into_iter().map(|keyspace| keyspace.name).collect())
        })
    })
}

/// The names of saved options.
pub(crate) fn contexts() -> ArgValueCompleter {
    ArgValueCompleter::new(|current: &OsStr| candidates(current, contexts::names()))
}

fn candidates(current: &OsStr, names: Vec<String>) -> Vec<CompletionCandidate> {
    let current = current.to_string_lossy();
    // The shell prints them, and its terminal would execute control characters.
    let names = names
        .into_iter()
        .filter(|name| name.starts_with(&*current) && !name.contains(char::is_control));
    names.map(CompletionCandidate::new).collect()
}

/// Asks the cluster that the line names. Without an answer there are no candidates: a message would disturb the line.
fn ask(
    current: &OsStr,
    names: impl AsyncFnOnce(&Cluster) -> Result<Vec<String>, Failure>,
) -> Vec<CompletionCandidate> {
    wait_for_names(current, pin!(async { names(&connect().await?).await.ok() }))
}

async fn connect() -> Option<Cluster> {
    let definition = cli::with_any_values(Options::definition()).args_override_self(true);
    let parsed = environment::parse(&definition, &options_on_line(&definition)).ok()??;
    let options = discovery::resolve(parsed.cli).await.ok()?.with_password_read().ok()?;
    let has_secret = options.user.contains(':')
        || !options.password.is_empty()
        || !options.auth_jwt_token.is_empty();
    if !options.user.is_empty() && !has_secret {
        // The question would disturb the line as well.
        return None;
    }
    let program = "metastorectl".to_owned();
    let context = Context { program, is_server: false, options, given: parsed.given };
    context.connect().await.ok()
}

fn wait_for_names(
    current: &OsStr,
    asking: Pin<&mut dyn Future<Output = Option<Vec<String>>>>,
) -> Vec<CompletionCandidate> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let Ok(runtime) = runtime else { return Vec::new() };
    let names = runtime.block_on(async { timeout(PATIENCE, asking).await.ok().flatten() });
    candidates(current, names.unwrap_or_default())
}

/// A command line with the options of all commands that the unfinished line contains.
fn options_on_line(definition: &clap::Command) -> Vec<OsString> {
    let mut options = vec!["metastorectl".into()];
    let mut words = std::env::args_os().skip_while(|word| word != "--").skip(1);
    while let Some(word) = words.next() {
        let text = word.to_string_lossy();
        let Some(option) = text.strip_prefix("--") else { continue };
        let name = option.split('=').next().unwrap_or_default();
        let known = definition.get_arguments().find(|known| known.get_long() == Some(name));
        let Some(known) = known else { continue };
        options.push(word.clone());
        if name == option && cli::takes_next_word(known) {
            options.extend(words.next());
        }
    }
    options
}

/// The keys that begin like this, each cut after the next `/`.
async fn keys_below(client: &Client, beginning: Vec<u8>) -> Result<Vec<String>, Failure> {
    let end = prefix_end(&beginning);
    let (mut from, mut found) = (beginning.clone(), Vec::new());
    while found.len() < KEYS_MAX {
        // An empty key would be refused.
        let first = if from.is_empty() { vec![0] } else { from };
        let range = KeyRange::between(first, end.clone());
        let answer = client.get(Get::range(range).limit(1).keys_only()).await?;
        let Some(kv) = answer.first() else { break };
        let rest = &kv.key[beginning.len()..];
        let part = match rest.iter().position(|byte| *byte == b'/') {
            Some(slash) => {
                let part = &kv.key[..beginning.len() + slash + 1];
                from = prefix_end(part);
                part
            }
            None => {
                from = [&kv.key[..], &[0]].concat();
                &kv.key[..]
            }
        };
        // A shell passes on only text.
        found.extend(String::from_utf8(part.to_vec()));
    }
    Ok(found)
}
