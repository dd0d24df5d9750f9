//! Backups, restores, and the files of members that do not run.
//!
//! | folder | job |
//! |---|---|
//! | [`archive`] | the scheduled backups of a running member |
//! | `stopped` | reads the state and the log of a stopped member |
//! | [`offline`] | the commands for the data directory of a stopped member |
//! | `takeover` | starts a member with etcd's data directory: [`Takeover`]. [`Preflight`] checks that beforehand |
//! | `snapshot` | the commands that read a backup, which are these: |
//!
//! ```text
//! metastore snapshot status  FILE                     what is in it
//! metastore hashkv           FILE                     the hash of `metastorectl endpoint hashkv`
//! metastore snapshot restore FILE --data-dir DIR …    the first data directory of a member of a new cluster
//! metastore snapshot list    STORE                    the scheduled backups in a directory or bucket
//! metastore snapshot restore STORE --revision N …     the same from them, at any revision
//! metastore snapshot export  FILE|STORE OUT …         one keyspace as a file of etcd
//! metastore snapshot keys    FILE|STORE …             the keys of one keyspace as lines of JSON
//! metastore import --from-snapshot FILE …             the same, with progress
//! metastore import --from-data-dir DIR  …             the same from the directory of an etcd that does not run
//! ```
//!
//! Flags, output and exit codes are those of `etcdutl`, and the program can be called by this name. Files may come from etcd 3.4 to 3.7 or from MetaStore.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests have threads of their own"))]

pub mod archive;
mod arguments;
mod etcdutl_log;
pub mod offline;
mod snapshot;
mod stopped;
mod takeover;

use std::ffi::OsString;
use std::io::Write as _;

use config::ETCD_VERSION;

use arguments::{Arguments, BadArguments, asks_for_help};
use snapshot::write_out::UnsupportedFormat;

pub use arguments::command_first;
pub use snapshot::progress::Reporter;
pub use takeover::Takeover;
pub use takeover::adopt::adopt_etcd_data;
pub use takeover::preflight::Preflight;

/// The exit codes of a command that was called in a wrong way, as in etcd's tools.
const BAD_ARGUMENTS: u8 = 128;
const UNSUPPORTED_FORMAT: u8 = 4;

/// Runs the command with these words, prints its results, and returns the exit code.
pub fn run(words: &[OsString]) -> u8 {
    finish(run_command(words).inspect(|_| etcdutl_log::succeeded(&texts(words))))
}

fn texts(words: &[OsString]) -> Vec<String> {
    words.iter().map(|word| word.to_string_lossy().into_owned()).collect()
}

/// Prints the result of a command, and returns the exit code.
pub(crate) fn finish(result: anyhow::Result<String>) -> u8 {
    let (text, code) = match result {
        Ok(output) => {
            // An error means that the reader has closed the output.
            let _ = std::io::stdout().write_all(output.as_bytes());
            return 0;
        }
        Err(error) => {
            let code = if error.is::<BadArguments>() {
                BAD_ARGUMENTS
            } else if error.is::<UnsupportedFormat>() {
                UNSUPPORTED_FORMAT
            } else {
                1
            };
            (format!("Error: {error:#}\n"), code)
        }
    };
    let _ = std::io::stderr().write_all(text.as_bytes());
    code
}

fn run_command(words: &[OsString]) -> anyhow::Result<String> {
    let texts = texts(words);
    let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
    if texts.first().is_none_or(|word| *word == "help") || asks_for_help(&texts) {
        return Ok(USAGE.to_owned());
    }
    let command = match &texts[..] {
        ["snapshot", "status", ..] => snapshot::status::run,
        ["snapshot", "restore", ..] => snapshot::restore::restore_snapshot,
        ["snapshot", "list", ..] => snapshot::archived::list::run,
        ["snapshot", "export", ..] => snapshot::export::run,
        ["snapshot", "keys", ..] => snapshot::keys::run,
        ["hashkv", ..] => snapshot::hash::run,
        ["import", ..] => snapshot::restore::import,
        // Only `etcdutl` has these.
        ["version"] => {
            let api_version = ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(api, _)| api);
            return Ok(format!("etcdutl version: {ETCD_VERSION}\nAPI version: {api_version}\n"));
        }
        ["migrate", ..] => offline::migrate::run,
        ["completion", ..] => arguments::completion,
        _ => return Err(BadArguments(format!("unknown command\n{USAGE}")).into()),
    };
    command(&Arguments::parse(words)?)
}

const USAGE: &str = "\
Usage:

  metastore snapshot status FILE
    Print hash, revision, keys and size of a snapshot.
      --keyspace                  The keyspace to describe (default \"default\")
      -w, --write-out simple|json|table|fields

  metastore hashkv FILE
    Print the hash of the keys in a snapshot, its revision, and the last compaction in it.
    A member with the same data has the same hash: see `metastorectl endpoint hashkv`.
      --rev                       Hash the history up to this revision
      --keyspace                  The keyspace to hash (default \"default\")
      -w, --write-out simple|json|table|fields

  metastore snapshot restore FILE --data-dir DIR
    Create the data directory of a member of a new cluster. Each member needs the same file.

  metastore snapshot list STORE
    Print what the scheduled backups in a directory or in s3://bucket/path can restore.

  metastore snapshot restore STORE --data-dir DIR
    Restore their newest state with all keyspaces, or another one:
      --revision       The state at this revision of the keyspace default
      --time           The last backup at or before this time, such as 2026-12-22T05:07:33Z
      --branch         The branch from `snapshot list`, such as 0, or 0,shop=1 to name that of a tenant too.
                       This or --time is required if an older branch has a higher revision
      --from-cluster   Id of the cluster, if there are several
      --backup-request-timeout, --backup-retry-timeout
                       Timeouts of S3, as for a member

  metastore snapshot export FILE|STORE OUT
    Save one keyspace as a snapshot of etcd, for `metastorectl keyspace restore`. A store takes the flags above, and also has
    deleted keyspaces.
      --keyspace       Its name (default \"default\"). --revision is one of this keyspace

  metastore snapshot keys FILE|STORE
    Print the keys of one keyspace as lines of JSON, after a line with their revision. It takes the flags of export.
      --key            Only this key
      --prefix         Only the keys with this prefix
      --revision       The keys at this revision, also from the history in a FILE

All commands above read encrypted backups with --encryption-key-file or --encryption-key-command, and print JSON with -w json.

  metastore import --from-snapshot FILE --data-dir DIR
  metastore import --from-data-dir ETCD_DIR --data-dir DIR
    The same from etcd, with progress. ETCD_DIR is the directory of an etcd that was stopped or has crashed. It is
    not changed.

Flags of restore and import:

  --data-dir                      Directory to create, empty or missing (default NAME.etcd)
  --name                          Name of the member (default \"default\")
  --initial-cluster               All members, as name=url (default NAME=PEER_URLS)
  --initial-cluster-token         Text that makes the ids of the cluster unique (default \"etcd-cluster\")
  --initial-cluster-token-file    A file with that text
  --initial-advertise-peer-urls   URLs of this member for other members (default http://localhost:2380)
  --engine                        memory or rocksdb (default memory, or rocksdb if the quota or the data exceeds the memory)
  --max-memory-bytes              The memory limit of the member (default that of this container or machine)
  --encryption-key-file           Encrypt the directory with this key, which also decrypts the backup
  --encryption-key-command        The same with a command that prints the key
  --wal-dir                       Directory for the log, if the member has one of its own
  --from-wal-dir                  The --wal-dir of etcd, if it had one
  --dry-run                       Read and check every keyspace, and create nothing
  --skip-hash-check               Accept a file without its SHA-256, or with a wrong one
  --skip-keyspace                 Tenants to leave out, separated by commas, for example because their backups are damaged
  --skip-existing                 Succeed without reading the backup if the directory already has a member
  --bump-revision                 Revisions to leave out after the newest one; for a FILE with --mark-compacted.
                                  The default is 0 for a FILE, and 1000000000 for a STORE without --follow
  --mark-compacted                Compact everything before the new revision
  --follow                        Refuse changes until `metastorectl migrate --cutover`

With the name etcdutl, the program has these as well:

  etcdutl migrate --data-dir DIR --target-version X.Y
    Check that a data directory fits this version of etcd. Those of MetaStore always do.

  etcdutl completion SHELL
    Print a script that completes commands and flags in bash, zsh, fish, powershell or elvish.
";
