//! `restore --from`: the earlier state from a snapshot or a backup store.
//!
//! Only the server's program reads those formats, so this runs `metastore snapshot keys`.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::SystemTime;

use clap::Args;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::{Exit, Failure};
use ctl_core::output::say;
use futures_util::{StreamExt as _, stream};
use key_tools::json_line::JsonLine;
use key_tools::store::{Listed, Selection, Store as _};
use metastore_proto::etcdserverpb as pb;
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::net::unix::pipe;

const SERVER: &str = "metastore";

#[derive(Args, Debug)]
pub(super) struct Backup {
    /// Take the earlier state from this snapshot or backup store: its newest state, unless --rev or --time selects another.
    #[arg(long, value_name = "FILE|STORE")]
    from: Option<OsString>,
    /// The keyspace in that backup, if it has several. The default is that of --keyspace.
    #[arg(long, value_name = "NAME", requires = "from")]
    from_keyspace: Option<String>,
    /// The id of the cluster, if the store has the backups of several.
    #[arg(long, value_name = "ID", requires = "from")]
    from_cluster: Option<String>,
    /// The branch of the backups, if the store has several histories.
    #[arg(long, value_name = "N", requires = "from")]
    branch: Option<String>,
    /// The file with the keys of an encrypted backup.
    #[arg(long, value_name = "FILE", requires = "from")]
    encryption_key_file: Option<PathBuf>,
    /// The command that prints these keys.
    #[arg(long, value_name = "COMMAND", requires = "from")]
    encryption_key_command: Option<OsString>,
    /// Accept a file without a hash, such as a copy of member/snap/db.
    #[arg(long, requires = "from")]
    skip_hash_check: bool,
}

/// The first line of the server's output.
#[derive(Deserialize)]
struct Head {
    revision: i64,
    cluster_id: Option<String>,
}

/// The state that a restore goes back to.
pub(super) struct Earlier<'a> {
    pub(super) revision: i64,
    pub(super) kvs: Listed<'a, Failure>,
    pub(super) origin: Origin,
}

/// Whose keys the earlier state has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Own,
    Other,
    /// A file in etcd's format says it only if it is a tenant's, and an old one may not.
    Unknown,
}

struct Reader {
    child: Child,
    lines: Lines<BufReader<pipe::Receiver>>,
}

impl Backup {
    pub(super) fn is_given(&self) -> bool {
        self.from.is_some()
    }

    pub(super) async fn read(
        &self,
        context: &Context,
        cluster: &Cluster,
        keys: &Selection,
        revision: Option<i64>,
        time: Option<SystemTime>,
    ) -> Result<Earlier<'static>, Failure> {
        let first = pb::RangeRequest { count_only: true, ..keys.range() };
        let cluster_id = cluster.range(first).await?.header.map_or(0, |header| header.cluster_id);
        let mut reader = Reader::start(self.command(context, keys, revision, time))?;
        let head = reader.line().await?.unwrap_or_default();
        let head: Head = serde_json::from_str(&head).map_err(|why| unreadable(why.to_string()))?;
        let origin = match &head.cluster_id {
            Some(id) if u64::from_str_radix(id, 16) == Ok(cluster_id) => Origin::Own,
            Some(_) => Origin::Other,
            None => Origin::Unknown,
        };
        if let (Origin::Other, Some(id)) = (origin, &head.cluster_id) {
            let message = format!(
                "the backup is of the cluster or keyspace {id}, and this one is {cluster_id:x}"
            );
            // A port or a certificate may have selected a tenant, which must not get the keys of `default`.
            if self.from_keyspace.is_none() && context.options.keyspace.is_none() {
                let advice = "Name the keyspace of the backup with `--from-keyspace`, also if that is `default`.";
                return Err(Failure::error(message).advise(advice));
            }
            say(format_args!("Warning: {message}."));
        }
        let kvs = stream::try_unfold(reader, |mut reader| async move {
            let kv = reader.line().await?.map(|line| JsonLine::parse(&line).map_err(unreadable));
            Ok(kv.transpose()?.map(|kv| (kv, reader)))
        });
        Ok(Earlier { revision: head.revision, kvs: kvs.boxed(), origin })
    }

    fn command(
        &self,
        context: &Context,
        keys: &Selection,
        revision: Option<i64>,
        time: Option<SystemTime>,
    ) -> Command {
        let mut command = Command::new(server(context));
        command.arg0(SERVER).args(["snapshot", "keys"]);
        let mut add = |name: &str, value: Option<&OsStr>| {
            command.args(value.map(|value| [OsStr::new(name), value].join(OsStr::new("="))));
        };
        match keys {
            Selection::Key(key) => add("--key", Some(OsStr::from_bytes(key))),
            Selection::Prefix(prefix) => add("--prefix", Some(OsStr::from_bytes(prefix))),
            Selection::Range { .. } => unreachable!("`restore` takes a key or a prefix"),
        }
        let keyspace = self.from_keyspace.as_ref().or(context.options.keyspace.as_ref());
        add("--keyspace", keyspace.map(OsStr::new));
        add("--revision", revision.map(|it| it.to_string()).as_ref().map(OsStr::new));
        add("--time", time.map(key_tools::time::text).as_ref().map(OsStr::new));
        add("--from-cluster", self.from_cluster.as_ref().map(OsStr::new));
        add("--branch", self.branch.as_ref().map(OsStr::new));
        add("--encryption-key-file", self.encryption_key_file.as_ref().map(|it| it.as_os_str()));
        add("--encryption-key-command", self.encryption_key_command.as_deref());
        command.args(self.skip_hash_check.then_some("--skip-hash-check"));
        let source = self.from.clone().unwrap_or_default();
        // It must not look like a flag.
        let directory = if source.as_bytes().starts_with(b"-") { "./" } else { "" };
        command.arg([directory.as_ref(), &*source].join(OsStr::new("")));
        command
    }
}

/// The server's program: this one, or the one alongside it, or the one in `PATH`.
fn server(context: &Context) -> PathBuf {
    let own = std::env::current_exe().unwrap_or_default();
    let alongside = if context.is_server { own } else { own.with_file_name(SERVER) };
    if alongside.is_file() { alongside } else { SERVER.into() }
}

impl Reader {
    fn start(mut command: Command) -> Result<Reader, Failure> {
        let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
        let mut child = child.map_err(|error| {
            Failure::io(&format!("run {SERVER}"), &error)
                .advise("`--from` needs the server's program, alongside this one or in PATH.")
        })?;

        let output =
            pipe::Receiver::from_owned_fd(child.stdout.take().expect("it is piped").into());
        let output = output.map_err(|error| Failure::io("read the backup", &error))?;
        Ok(Reader { child, lines: BufReader::new(output).lines() })
    }

    /// A list that ends early would delete the other keys, so the end counts only if the program succeeds.
    async fn line(&mut self) -> Result<Option<String>, Failure> {
        let failed = |error| Failure::io("read the backup", &error);
        let line = self.lines.next_line().await.map_err(failed)?;
        // Its output ends when it exits, so the wait is short.
        if line.is_none() && !self.child.wait().map_err(failed)?.success() {
            return Err(Failure::new(Exit::Io, "the backup cannot be read; nothing was changed"));
        }
        Ok(line)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        // It has usually ended.
        let _ = self.child.kill();
    }
}

fn unreadable(why: String) -> Failure {
    Failure::new(Exit::Io, format!("read the output of `{SERVER} snapshot keys`: {why}"))
}
