//! `metastore snapshot keys`: the keys of one keyspace in a backup, as lines of JSON. `metastorectl restore --from` reads them.
//!
//! ```text
//! {"revision":7,"cluster_id":"cdf818194e3a8c32"}
//! {"key":"a","value":"1"}
//! {"key_base64":"/w==","value":"2","lease":"694d9b6c"}
//! ```
//!
//! A backup is in the order of revisions, so the selected keys and their values are sorted in memory. Nothing is printed before
//! all of them are read.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::ops::ControlFlow;
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, Result, ensure};
use conventions::progress::hidden;
use key_tools::json_line::JsonLine;
use state::catalog::DEFAULT_NAME;
use state::checkpoint::CheckpointHeader;
use state::engine::EngineView;
use state::{ClusterId, LeaseId, Revision, Version};
use storage::restore::{BackupFormat, Progress};

use super::keyspaces;
use super::progress::Reporter;
use super::source::Source;
use crate::arguments::{Arguments, BadArguments};
use crate::stopped::master_keys;

pub(crate) fn run(arguments: &Arguments) -> Result<String> {
    let keys = Keys::read(arguments)?;
    let mut out = BufWriter::new(io::stdout().lock());
    keys.print(&mut out).and_then(|()| out.flush()).context("print the keys")?;
    Ok(String::new())
}

/// The selected keys at one revision.
pub(crate) struct Keys {
    revision: Revision,
    /// The id that the clients of the keyspace have seen, if the source says it.
    cluster: Option<ClusterId>,
    values: BTreeMap<Vec<u8>, Value>,
}

struct Value {
    bytes: Vec<u8>,
    lease: LeaseId,
}

#[derive(Clone, Copy)]
enum Selection<'a> {
    Key(&'a [u8]),
    Prefix(&'a [u8]),
}

impl Keys {
    /// Copies of backups are deleted when this returns, because a closed output may end the process.
    pub(crate) fn read(arguments: &Arguments) -> Result<Keys> {
        let address = arguments.only_file("snapshot keys")?;
        let source = Source::with_history(address, arguments)?;
        let (selection, wanted) = (Selection::of(arguments)?, arguments.revision()?);
        let master = master_keys(arguments)?;
        let mut reporter = Reporter::to_stderr();
        let mut report = |progress| reporter.report(progress);
        let time = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
        let target = std::env::temp_dir().join(format!("metastore-{}-{time}", std::process::id()));
        let (mut opened, mut name) =
            source.open_for_keyspace(arguments, master.as_ref(), &target, &mut report)?;
        if opened.backup.format == BackupFormat::Etcd && name != DEFAULT_NAME {
            // `metastorectl --keyspace NAME snapshot save` writes such a file.
            if keyspaces::cluster_id(&opened, DEFAULT_NAME)?.is_none() {
                opened.warn(&format!(
                    "{address} has one keyspace, and does not say that it is {name}"
                ));
            }
            name = DEFAULT_NAME;
        }
        // An error means that the reader has closed the output.
        let _ = hidden(|| io::stderr().write_all(opened.warning_lines().as_bytes()));
        let view = keyspaces::select(opened.view(), name)?;
        let revision = checked_revision(&*view, wanted)?;
        let values = selection.values(&*view, revision, &mut report)?;
        Ok(Keys { revision, cluster: keyspaces::cluster_id(&opened, name)?, values })
    }

    pub(crate) fn print(&self, out: &mut impl Write) -> io::Result<()> {
        write!(out, r#"{{"revision":{}"#, self.revision.0)?;
        if let Some(cluster) = self.cluster {
            write!(out, r#","cluster_id":"{:x}""#, cluster.0)?;
        }
        writeln!(out, "}}")?;
        for (key, Value { bytes, lease }) in &self.values {
            writeln!(out, "{}", JsonLine::new(key, Some(bytes)).with_lease(lease.0))?;
        }
        Ok(())
    }
}

/// The wanted revision if the history has it, or the newest one.
fn checked_revision(view: &dyn EngineView, wanted: Option<Revision>) -> Result<Revision> {
    let header = CheckpointHeader::of(view, ClusterId::default())?;
    let Some(wanted) = wanted else { return Ok(header.revision) };
    let (first, last) = (header.compacted.unwrap_or(Revision::FIRST), header.revision);
    ensure!(
        (first..=last).contains(&wanted),
        "the backup does not have {wanted}, but {} to {}",
        first.0,
        last.0
    );
    Ok(wanted)
}

impl Selection<'_> {
    fn of(arguments: &Arguments) -> Result<Selection<'_>, BadArguments> {
        match (arguments.bytes("key"), arguments.bytes("prefix")) {
            (Some(_), Some(_)) => Err(BadArguments("--key and --prefix are both set".to_owned())),
            (Some([]), None) => Err(BadArguments("--key is empty".to_owned())),
            (Some(key), None) => Ok(Selection::Key(key)),
            (None, prefix) => Ok(Selection::Prefix(prefix.unwrap_or_default())),
        }
    }

    fn contains(self, key: &[u8]) -> bool {
        match self {
            Selection::Key(selected) => key == selected,
            Selection::Prefix(prefix) => key.starts_with(prefix),
        }
    }

    fn values(
        self,
        view: &dyn EngineView,
        revision: Revision,
        report: &mut dyn FnMut(Progress),
    ) -> Result<BTreeMap<Vec<u8>, Value>> {
        let mut values = BTreeMap::new();
        let (mut done_bytes, total_bytes) = (0, view.content_size().history.bytes);
        let read = view.scan_history(
            Version::default(),
            Version::first_of(revision.next()),
            &mut |record| {
                done_bytes += record.wire_bytes();
                report(Progress { step: "select", done_bytes, total_bytes });
                if !record.is_put() {
                    values.remove(record.key());
                } else if self.contains(record.key()) {
                    let value =
                        Value { bytes: record.value().to_vec(), lease: record.fields().lease };
                    values.insert(record.key().to_vec(), value);
                }
                ControlFlow::Continue(())
            },
        );
        read.context("read the backup")?;
        Ok(values)
    }
}
