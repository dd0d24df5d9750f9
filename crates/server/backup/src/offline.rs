//! The commands for the data directory of a member that does not run.
//!
//! ```text
//! metastore check    --data-dir DIR         is it sound, and what is in it?
//! metastore dump-log --data-dir DIR         the entries of its log
//! metastore repair   --data-dir DIR FILE    a backup of everything that can still be read
//! metastore defrag   --data-dir DIR         gives the space of deleted data back to the disk
//! metastore lost-writes --data-dir DIR      what a recovery without it has lost
//! ```
//!
//! None of them repairs a member in its place: one that has forgotten what it acknowledged would be a danger for the others. The
//! backup begins a new cluster instead.

mod check;
mod defrag;
mod dump_log;
mod lost_writes;
pub(crate) mod migrate;
mod repair;

use anyhow::{Context as _, Result};

use crate::arguments::Arguments;

const USAGE: &str = "\
Usage, for a member that does not run:

  metastore check --data-dir DIR
    Read everything in a data directory, and tell whether it is sound.

  metastore dump-log --data-dir DIR [--from INDEX]
    Print the entries of the log, without values.

  metastore repair --data-dir DIR FILE
    Save everything that can still be read as a backup, for `metastore snapshot restore`.
    The data directory keeps its content.

  metastore defrag --data-dir DIR
    Give the space of deleted data back to the disk. A running member does it with `metastorectl defrag`.

  metastore lost-writes --data-dir DIR
    Print the changes of keys that the cluster may lack after a recovery without this member, as lines of JSON.

Flags of all of them:

  --encryption-key-file       The key of an encrypted directory
  --encryption-key-command    The same with a command that prints the key
  -w, --write-out json        Print JSON
";

/// Runs the command with these words, prints its results, and returns the exit code.
pub fn run(words: &[String]) -> u8 {
    crate::finish(run_command(words).inspect(|_| crate::etcdutl_log::succeeded(words)))
}

fn run_command(words: &[String]) -> Result<String> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    if words.iter().any(|word| ["-h", "--help"].contains(word)) {
        return Ok(USAGE.to_owned());
    }
    let arguments = Arguments::parse(&words)?;
    match *words.first().context("a command")? {
        "check" => check::run(&arguments),
        "dump-log" => dump_log::run(&arguments),
        "lost-writes" => lost_writes::run(&arguments),
        "defrag" => defrag::run(&arguments),
        _ => repair::run(&arguments),
    }
}
