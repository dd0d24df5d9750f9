//! `metastore dump-log`: the entries of a log, one command a line.
//!
//! ```text
//! 12 term=2 time=2675ms from=10.0.0.7:41320 header:<ID:8 > put:<key:"a" value_size:6 >
//! ```
//!
//! The time is that of the cluster: it stands still during an outage. With `-w json`, each line is an object.

use std::fmt;
use std::io::{BufWriter, Write as _};

use anyhow::{Context as _, Result};
use member::startup::log;
use prost::Message as _;
use replication::wal::{Entry, EntryKind};
use serde::Serialize;
use serde_json::json;
use state::LogIndex;
use state::command::client_info::ClientInfo;
use state::command::decode_batch;
use state::repair::{Cause, LeaderNote};
use storage::data_dir::CopyPurpose;
use telemetry::slow;

use crate::arguments::Arguments;
use crate::stopped::{StoppedMember, name_original};

pub(super) fn run(arguments: &Arguments) -> Result<String> {
    arguments.refuse_files()?;
    let from: u64 = arguments.number("from", "the number of an entry")?;
    let mut member = StoppedMember::open(arguments, CopyPurpose::Check)?;
    member.copy.unreadable.pop().map_or(Ok(()), Err)?;
    let log = log::check(&member.config, &member.data_dir);
    let log = log.map_err(|error| name_original(&member.copy, &error))?;
    let Some(log) = log else { return Ok(String::new()) };
    if let Err(error) = log::check_recorded(&member.data_dir, &log) {
        writeln!(std::io::stderr(), "warning: {error}")?;
    }

    let mut replay = log.replay(LogIndex(from), 0);
    let mut output = BufWriter::new(std::io::stdout().lock());
    let mut print = |index, entry: &Entry| {
        lines(index, entry).iter().try_for_each(|line| match arguments.wants_json() {
            true => writeln!(output, "{}", json!(line)),
            false => writeln!(output, "{line}"),
        })
    };
    let mut next = 0;
    while let Some(indexed) = replay.next_committed().context("read the log")? {
        next = indexed.index.0 + 1;
        if indexed.index.0 >= from && print(indexed.index.0, &indexed.entry).is_err() {
            // The reader has closed the output.
            return Ok(String::new());
        }
    }
    let rest = replay.finish().context("read the log")?;
    for (index, entry) in (rest.first_index..).zip(&rest.entries) {
        if index >= next.max(from) && print(index, entry).is_err() {
            return Ok(String::new());
        }
    }
    // As above.
    let _ = output.flush();
    Ok(String::new())
}

/// One command of an entry, or an entry without commands.
#[derive(Default, Serialize)]
struct Line {
    index: u64,
    term: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    time_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// Instead of `user`: a root of `default` in a tenant.
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<String>,
    /// Its address, certificate and trace.
    #[serde(skip_serializing_if = "Option::is_none")]
    client: Option<String>,
    content: String,
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} term={}", self.index, self.term)?;
        if let Some(time_ms) = self.time_ms {
            write!(f, " time={time_ms}ms")?;
        }
        if let Some(user) = &self.user {
            write!(f, " user={user:?}")?;
        }
        if let Some(host) = &self.host {
            write!(f, " host={host:?}")?;
        }
        if let Some(client) = &self.client {
            write!(f, " {client}")?;
        }
        write!(f, " {}", self.content)
    }
}

fn lines(index: u64, entry: &Entry) -> Vec<Line> {
    let line = |content| Line { index, term: entry.term, content, ..Line::default() };
    if entry.kind != EntryKind::Normal {
        return vec![line("member change".to_owned())];
    }
    if entry.data.is_empty() {
        return vec![line(match LeaderNote::read(entry.context.clone()) {
            Ok(note) => describe_note(&note),
            Err(error) => format!("cannot be read: {error}"),
        })];
    }
    let (time, commands) = match decode_batch(entry.data.clone()) {
        Ok(batch) => batch,
        Err(error) => return vec![line(format!("cannot be read: {error}"))],
    };
    let lines = commands.iter().map(|command| {
        let client = ClientInfo::decode(&command.client_info[..]).unwrap_or_default().to_string();
        let name = command.user.as_ref().map(|user| user.name.clone());
        let (host, user) = if command.is_of_host { (name, None) } else { (None, name) };
        Line {
            time_ms: Some(time.0),
            user,
            host,
            client: client.strip_prefix(' ').map(str::to_owned),
            ..line(slow::describe(command))
        }
    });
    lines.collect()
}

/// Below format level 4, the first entry of a leader has an empty note.
fn describe_note(note: &LeaderNote) -> String {
    let LeaderNote { term_id, registrations, repairs, completed, over_budget } = note;
    let cause = |number| Cause::of(Some(number)).map_or("unknown", Cause::name);
    let mut parts = vec![match term_id {
        0 if *note == LeaderNote::default() => "new leader".to_owned(),
        0 => "note".to_owned(),
        id => format!("new leader term_id={id:016x}"),
    }];
    for (member, registration) in registrations {
        parts.push(format!(
            "register:<member:{member:x} directory:{:016x} >",
            registration.directory
        ));
    }
    for repair in repairs {
        parts.push(format!("repair:<member:{:x} cause:{} >", repair.member, cause(repair.cause)));
    }
    parts.extend(completed.iter().map(|member| format!("repaired:<member:{member:x} >")));
    for (member, number) in over_budget {
        parts.push(format!("over_budget:<member:{member:x} cause:{} >", cause(*number)));
    }
    parts.join(" ")
}

#[test]
fn only_the_first_note_of_a_term_shows_a_new_leader() {
    assert_eq!(describe_note(&LeaderNote::default()), "new leader");
    let first = LeaderNote { term_id: 0xa7, ..LeaderNote::default() };
    assert_eq!(describe_note(&first), "new leader term_id=00000000000000a7");
    let over_budget = [(11, Cause::Empty.into())].into();
    let later = LeaderNote { completed: vec![10], over_budget, ..LeaderNote::default() };
    assert_eq!(
        describe_note(&later),
        "note repaired:<member:a > over_budget:<member:b cause:empty >"
    );
}
