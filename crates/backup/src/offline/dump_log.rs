//! `metastore dump-log`: the entries of a log, one command a line.
//!
//! ```text
//! 12 term=2 time=2675ms from=10.0.0.7:41320 header:<ID:8 > put:<key:"a" value_size:6 >
//! ```
//!
//! The time is that of the cluster: it stands still during an outage.

use std::io::{BufWriter, Write};

use anyhow::{Context as _, Result};
use node::wal::{Entry, EntryKind};
use prost::Message as _;
use state::LogIndex;
use state::command::client_info::ClientInfo;
use state::command::decode_batch;
use telemetry::slow;

use super::StoppedMember;
use crate::arguments::Arguments;

pub(super) fn run(arguments: &Arguments) -> Result<String> {
    arguments.refuse_files()?;
    let from: u64 = arguments.number("from", "the number of an entry")?;
    let member = StoppedMember::open(arguments)?;
    let log = member.check_log(member.log_files()).context("read the log")?;
    let Some(log) = log else { return Ok(String::new()) };
    let mut replay = log.replay(LogIndex(from), 0);
    let mut output = BufWriter::new(std::io::stdout().lock());
    let mut next = 0;
    while let Some(indexed) = replay.next_committed().context("read the log")? {
        next = indexed.index.0 + 1;
        if indexed.index.0 >= from && print(&mut output, indexed.index.0, &indexed.entry).is_err() {
            // The reader has closed the output.
            return Ok(String::new());
        }
    }
    let rest = replay.finish().context("read the log")?;
    for (index, entry) in (rest.first_index..).zip(&rest.entries) {
        if index >= next.max(from) && print(&mut output, index, entry).is_err() {
            return Ok(String::new());
        }
    }
    // As above.
    let _ = output.flush();
    Ok(String::new())
}

fn print(output: &mut impl Write, index: u64, entry: &Entry) -> std::io::Result<()> {
    let term = entry.term;
    if entry.kind != EntryKind::Normal {
        return writeln!(output, "{index} term={term} member change");
    }
    if entry.data.is_empty() {
        return writeln!(output, "{index} term={term} new leader");
    }
    let (time, commands) = match decode_batch(entry.data.clone()) {
        Ok(batch) => batch,
        Err(error) => return writeln!(output, "{index} term={term} cannot be read: {error}"),
    };
    commands.iter().try_for_each(|command| {
        let client_info = ClientInfo::decode(&command.client_info[..]).unwrap_or_default();
        let user =
            command.user.as_ref().map(|user| format!(" user={:?}", user.name)).unwrap_or_default();
        let (time, command) = (time.0, slow::describe(command));
        writeln!(output, "{index} term={term} time={time}ms{user}{client_info} {command}")
    })
}
