//! The thread that writes the audit log.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use config::{AuditLevel, AuditSettings, Rotation};
use telemetry::rotation::{RotatingFile, rotated};

use super::record::{Action, Chain, Line, Record};
use super::{AuditError, AuditState};

/// Records that are synced together. Some hundred lines are on the disk as fast as one.
const AUDIT_RECORDS_TOGETHER: usize = 1000;

/// How often an audit log that cannot be written is tried again.
const AUDIT_RETRY_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct Writer {
    file: RotatingFile,
    /// Contains the [`Chain`].
    last: PathBuf,
    chain: Chain,
    state: Arc<AuditState>,
}

impl Writer {
    pub(super) fn open(
        settings: &AuditSettings,
        state: Arc<AuditState>,
    ) -> Result<Writer, AuditError> {
        let path = &settings.path;
        let opened = |source| AuditError::Open { path: path.clone(), source };
        let AuditSettings { file_bytes_max, file_age_max, files_max, kept_for, .. } = *settings;
        cut_incomplete_line(path).map_err(opened)?;
        let rotation =
            Rotation { file_bytes_max, file_age_max, kept_for, files_max, is_compressed: false };
        let file = RotatingFile::open(path, rotation).map_err(opened)?;
        let chain = read_end(path).map_err(opened)?;
        let chain = chain.ok_or_else(|| AuditError::LastLine { path: path.clone() })?;
        let chain = continued(chain, &last_path(path));
        // The limits may be new ones. One of these files may contain the end of the chain, which has been read now.
        file.delete_old().map_err(opened)?;
        Ok(Writer { file, last: last_path(path), chain, state })
    }

    /// Writes until the log is closed. Records that arrive together are synced together.
    pub(super) fn run(mut self, records: &Receiver<Record>) {
        loop {
            let is_failing = self.state.is_failing.load(Ordering::Acquire);
            // While it fails, requests may be refused, and then no record would come that could show that it works again.
            let patience = if is_failing { AUDIT_RETRY_INTERVAL } else { Duration::MAX };
            let mut waiting = match records.recv_timeout(patience) {
                Ok(first) => vec![first],
                Err(RecvTimeoutError::Timeout) => Vec::new(),
                Err(RecvTimeoutError::Disconnected) => return,
            };
            waiting.extend(records.try_iter().take(AUDIT_RECORDS_TOGETHER));
            let count = waiting.len() as u64;
            let lost = self.state.lost.load(Ordering::Relaxed);
            if lost > 0 {
                waiting.insert(0, lost_records(lost));
            }
            match self.write(waiting) {
                Ok(()) => {
                    self.state.lost.fetch_sub(lost, Ordering::Relaxed);
                    if self.state.is_failing.swap(false, Ordering::AcqRel) {
                        tracing::info!(lost, "the audit log can be written again");
                    }
                }
                Err(error) => {
                    self.state.lost.fetch_add(count, Ordering::Relaxed);
                    if !self.state.is_failing.swap(true, Ordering::AcqRel) {
                        let error = &error as &dyn std::error::Error;
                        tracing::error!(error, "the audit log cannot be written");
                    }
                }
            }
        }
    }

    fn write(&mut self, records: Vec<Record>) -> io::Result<()> {
        // What cannot be written does not become part of the chain.
        let mut chain = self.chain.clone();
        let lines: String = records.into_iter().map(|record| chain.append(record)).collect();
        self.file.append(lines.as_bytes())?;
        self.chain = chain;
        let last = serde_json::to_vec(&self.chain).expect("all keys are text");
        let fresh = self.last.with_extension("new");
        fs::write(&fresh, last)?;
        fs::rename(&fresh, &self.last)
    }
}

/// The chain to continue: the one that was written, if lines were removed or changed since. So the gap stays visible.
fn continued(found: Chain, last: &Path) -> Chain {
    // The file is not synced, and may be older than the log, or empty.
    let written = fs::read(last).ok().and_then(|text| serde_json::from_slice::<Chain>(&text).ok());
    match written {
        Some(written) if written.number >= found.number && written != found => {
            tracing::error!(
                found = found.number,
                written = written.number,
                "the last records of the audit log were removed or changed"
            );
            written
        }
        _ => found,
    }
}

fn lost_records(count: u64) -> Record {
    let action = Action::new(AuditLevel::Admin, "records were lost before this one");
    Record::new(action, None, None, Ok(i64::try_from(count).unwrap_or(i64::MAX)))
}

/// The file that contains the end of the chain.
pub(super) fn last_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".last");
    PathBuf::from(name)
}

/// Removes the part of a line that a power failure has left at the end. Nobody was told that it was written.
fn cut_incomplete_line(path: &Path) -> io::Result<()> {
    let text = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read?,
    };
    let end = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
    if end == text.len() {
        return Ok(());
    }
    let bytes = text.len() - end;
    tracing::warn!(path = %path.display(), bytes, "removed an incomplete last line of the audit log");
    File::options().write(true).open(path)?.set_len(end as u64)
}

/// The end of the chain, according to the last line. `None` if that is not a record.
fn read_end(path: &Path) -> io::Result<Option<Chain>> {
    for path in rotated(path)?.iter().map(PathBuf::as_path).chain([path]).rev() {
        let mut last = None;
        for line in BufReader::new(File::open(path)?).lines() {
            last = Some(line?);
        }
        if let Some(last) = last {
            let line: Option<Line> = serde_json::from_str(&last).ok();
            return Ok(line.map(|line| Chain { number: line.number, hash: line.chain }));
        }
    }
    Ok(Some(Chain::default()))
}
