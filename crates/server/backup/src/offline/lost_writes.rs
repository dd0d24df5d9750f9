//! `metastore lost-writes`: the changes of keys that a member has from after the point at which its cluster was recovered.
//!
//! ```text
//! {"keyspace":"default","type":"PUT","revision":7,"key":"a","value":"1"}
//! {"keyspace":"shop","type":"DELETE","revision":3,"key_base64":"/w=="}
//! ```
//!
//! The point is the last revision that the source of the recovery had applied. Its log may have had a few more, which are then
//! printed although they are not lost.

use std::io::{BufWriter, Write};
use std::ops::ControlFlow;

use anyhow::{Context as _, Result};
use key_tools::json_line::JsonLine;
use serde_json::Value;
use state::catalog::DEFAULT_NAME;
use state::mvcc::record::Record;
use state::view::Reader;
use state::{KeyspaceId, Revision, Version};
use storage::data_dir::CopyPurpose;

use crate::arguments::Arguments;
use crate::stopped::newest_state::{Loss, newest_state};
use crate::stopped::{StoppedMember, name_original};

pub(super) fn run(arguments: &Arguments) -> Result<String> {
    arguments.refuse_files()?;
    let mut member = StoppedMember::open(arguments, CopyPurpose::Salvage)?;
    let recovery = member.data_dir.marks().superseded_by()?.context(
        "this member knows of no recovery without it: start it once, where it can reach the recovered cluster",
    )?;
    let (state, loss) = newest_state(&mut member).map_err(|it| name_original(&member.copy, &it))?;
    let (mut out, mut notes) = (BufWriter::new(std::io::stdout().lock()), std::io::stderr());
    let tenants = state.tables().catalog.tenants().filter(|tenant| !tenant.is_restoring);
    let tenants = tenants.map(|tenant| (tenant.keyspace_id(), tenant.name.as_str()));
    let mut count = 0;
    for (id, name) in [(KeyspaceId::DEFAULT, DEFAULT_NAME)].into_iter().chain(tenants) {
        let (Some(reader), first) =
            (state.reader().keyspace(id), recovery.kept_revision(id).next())
        else {
            continue;
        };
        count += print_changes(&reader, name, first, &mut out)?;
        if let Some(compacted) = reader.compacted().filter(|compacted| *compacted > first) {
            let compacted = compacted.0;
            writeln!(
                notes,
                "{name} was compacted at revision {compacted}: earlier deletions and overwritten values may be missing"
            )?;
        }
    }
    out.flush().context("print the changes")?;
    for error in &member.copy.unreadable {
        writeln!(notes, "a file is left out: {}", config::chain(error))?;
    }
    match loss {
        Some(Loss::Damage(place)) => {
            writeln!(notes, "the log is damaged, so later changes are missing: {place}")?
        }
        Some(loss) => writeln!(notes, "{loss}")?,
        None => {}
    }
    writeln!(notes, "changes that epoch {} may lack: {count}", recovery.epoch)?;
    Ok(String::new())
}

/// Returns how many there are.
fn print_changes(
    reader: &Reader,
    keyspace: &str,
    first: Revision,
    out: &mut impl Write,
) -> Result<u64> {
    let (mut count, mut printed) = (0, Ok(()));
    let (from, until) = (Version::first_of(first), Version::first_of(Revision::MAX));
    reader.engine_view().scan_history(from, until, &mut |record| {
        (count, printed) = (count + 1, writeln!(out, "{}", line(keyspace, record)));
        if printed.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    printed.context("print the changes")?;
    Ok(count)
}

/// As `metastorectl watch --json-lines` prints a change, with its keyspace.
fn line(keyspace: &str, record: &Record) -> String {
    let kind = if record.is_put() { "PUT" } else { "DELETE" };
    let (keyspace, revision) = (Value::from(keyspace), record.revision().0);
    let line = JsonLine::new(record.key(), record.is_put().then(|| record.value())).to_string();
    let fields = line.strip_prefix('{').expect("it is an object");
    format!(r#"{{"keyspace":{keyspace},"type":"{kind}","revision":{revision},{fields}"#)
}
