//! The lines of the audit log, and the chain of hashes that connects them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use config::AuditLevel;
use conventions::sha256;
use serde::{Deserialize, Serialize};
use telemetry::line;
use time::OffsetDateTime;

/// Keys of a transaction that a record shows, and bytes of each.
pub(crate) const AUDIT_KEYS: usize = 16;
const AUDIT_KEY_BYTES: usize = 256;

/// A request, as the audit log shows it.
#[derive(Clone, Debug)]
pub struct Action {
    pub level: AuditLevel,
    /// The name of the call.
    pub name: &'static str,
    /// See [`Record::succeeded`].
    pub succeeded: Option<bool>,
    /// See [`Record::keyspace`].
    keyspace: Option<Arc<str>>,
    /// See [`Record::host`].
    is_of_host: bool,
    /// The first keys that it reads and writes.
    keys: Vec<String>,
    further: BTreeMap<Access, FurtherKeys>,
}

/// Keys and ranges that a record has no space for: their number, and a range that contains all of them.
#[derive(Clone, Debug)]
struct FurtherKeys {
    count: usize,
    lowest: Vec<u8>,
    /// `None`: there is no end.
    highest: Option<Vec<u8>>,
}

/// The kind of access to keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    Read,
    Write,
    Delete,
    /// A user, a role, a member or a lease.
    On,
}

impl Action {
    pub fn new(level: AuditLevel, name: &'static str) -> Action {
        Action {
            level,
            name,
            succeeded: None,
            keyspace: None,
            is_of_host: false,
            keys: Vec::new(),
            further: BTreeMap::new(),
        }
    }

    pub fn in_keyspace(self, keyspace: Option<Arc<str>>) -> Action {
        Action { keyspace, ..self }
    }

    /// The same by a root of `default` in a tenant. What it reads is recorded at every level.
    pub fn of_host(self) -> Action {
        let level = if self.level == AuditLevel::All { AuditLevel::Admin } else { self.level };
        Action { level, is_of_host: true, ..self }
    }

    /// Only the name, for a caller that could not be identified.
    pub fn without_keys(self) -> Action {
        Action::new(self.level, self.name)
    }

    /// Adds keys, or the name of something else. Only the first ones are shown one by one.
    pub fn with(mut self, access: Access, key: &[u8], range_end: &[u8]) -> Action {
        self.add(access, key, range_end);
        self
    }

    /// Adds names of things other than keys.
    pub fn on(self, names: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Action {
        names.into_iter().fold(self, |action, name| action.with(Access::On, name.as_ref(), b""))
    }

    /// Like [`Action::with`].
    pub fn add(&mut self, access: Access, key: &[u8], range_end: &[u8]) {
        let [key, range_end] =
            [key, range_end].map(|bytes| &bytes[..bytes.len().min(AUDIT_KEY_BYTES)]);
        if self.keys.len() < AUDIT_KEYS {
            return self.keys.push(format!("{} {}", access.name(), range_text(key, range_end)));
        }
        let first = || FurtherKeys { count: 0, lowest: key.to_vec(), highest: Some(Vec::new()) };
        let further = self.further.entry(access).or_insert_with(first);
        further.count += 1;
        further.lowest = key.min(&further.lowest).to_vec();
        let highest = further.highest.as_deref().filter(|_| range_end != [0]);
        further.highest = highest.map(|highest| highest.max(key).max(range_end).to_vec());
    }

    fn into_keys(mut self) -> Vec<String> {
        for (access, FurtherKeys { count, lowest, highest }) in self.further {
            let range = range_text(&lowest, highest.as_deref().unwrap_or(&[0]));
            self.keys.push(format!("{} {count} more within {range}", access.name()));
        }
        self.keys
    }
}

impl Access {
    fn name(self) -> &'static str {
        match self {
            Access::Read => "read",
            Access::Write => "write",
            Access::Delete => "delete",
            Access::On => "on",
        }
    }
}

fn range_text(key: &[u8], range_end: &[u8]) -> String {
    let key = key.escape_ascii();
    match range_end {
        [] => key.to_string(),
        [0] => format!("{key} and after"),
        _ => format!("{key} to {}", range_end.escape_ascii()),
    }
}

/// A line without its number and chain.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Record {
    pub time: String,
    pub action: String,
    /// The name of the keyspace; none for `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyspace: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The user is a root of `default`, and no user of the keyspace.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub host: bool,
    /// The address of the client; none through a unix socket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// `ok`, or the error that the client got.
    pub result: String,
    /// Whether the conditions of a transaction that may write were met.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub succeeded: Option<bool>,
    /// The revision of the store after the action; 0 if it was refused.
    pub revision: i64,
}

impl Record {
    pub(super) fn new(
        action: Action,
        user: Option<&str>,
        from: Option<SocketAddr>,
        result: Result<i64, &'static str>,
    ) -> Record {
        Record {
            time: line::timestamp(OffsetDateTime::now_utc()),
            action: action.name.to_owned(),
            succeeded: action.succeeded,
            keyspace: action.keyspace.as_deref().map(str::to_owned),
            host: action.is_of_host,
            keys: action.into_keys(),
            user: user.map(str::to_owned),
            from: from.map(|from| from.to_string()),
            result: result.err().unwrap_or("ok").to_owned(),
            revision: result.unwrap_or(0),
        }
    }
}

/// A line as it is written.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Line {
    pub(super) number: u64,
    #[serde(flatten)]
    pub(super) record: Record,
    /// See [`Chain`].
    pub(super) chain: String,
}

/// The end of the log: where the next line continues.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub(super) struct Chain {
    /// The number of the last line; 0 if there is none.
    pub(super) number: u64,
    /// The SHA-256 of the last line and the hash before it, in hexadecimal digits; empty if there is none.
    pub(super) hash: String,
}

impl Chain {
    /// The next line, with its line feed.
    pub(super) fn append(&mut self, record: Record) -> String {
        self.number += 1;
        self.hash = hash_of(&self.hash, self.number, &record);
        let line = Line { number: self.number, record, chain: self.hash.clone() };
        serde_json::to_string(&line).expect("all keys are text") + "\n"
    }

    /// Whether `line` continues the chain; if so, it is the end from now on.
    pub(super) fn follow(&mut self, line: &Line) -> bool {
        let expected = hash_of(&self.hash, self.number + 1, &line.record);
        let continues = line.number == self.number + 1 && line.chain == expected;
        if continues {
            *self = Chain { number: line.number, hash: expected };
        }
        continues
    }
}

fn hash_of(before: &str, number: u64, record: &Record) -> String {
    let record = serde_json::to_vec(record).expect("all keys are text");
    hex::encode(sha256([before.as_bytes(), &number.to_le_bytes(), &record]))
}
