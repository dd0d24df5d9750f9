//! Reads a checkpoint file as a state, without its history in memory.
//!
//! ```text
//! open          the whole file once: checks it, keeps the rows, counts the history
//! scan_history  goes on where the last scan has stopped; an earlier change begins again at the start of the file
//! ```
//!
//! A checkpoint can only be read from its beginning. A restore reads the history once, in order and in steps.

use std::collections::VecDeque;
use std::io::{self, Read};

use parking_lot::Mutex;
use state::Version;
use state::checkpoint::{CheckpointError, CheckpointReader};
use state::engine::{Engine, EngineBatch, EngineError, Write};
use state::mvcc::record::Record;

use super::backup_file::BackupFile;
use crate::joined_view::{History, HistoryTotals, JoinedView, Visit, in_memory};
use crate::limits::BACKUP_READ_BYTES;

pub(super) struct CheckpointFile {
    content: Content,
    pass: Mutex<Pass>,
}

/// Why a checkpoint file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointFileError {
    #[error("read the file")]
    Io(#[from] io::Error),
    #[error(transparent)]
    Content(#[from] CheckpointError),
    #[error("keep the rows in memory")]
    Rows(#[from] EngineError),
}

struct Content {
    file: BackupFile,
    size_bytes: u64,
}

/// One way through the file.
struct Pass {
    input: Box<dyn Read + Send>,
    reader: CheckpointReader,
    offset: u64,
    /// Changes that were read and not visited.
    waiting: VecDeque<Record>,
    /// The last change that was visited or left out.
    last: Option<Version>,
}

impl Content {
    /// The changes and rows in the next part of the file; `None` at its end.
    fn next(&self, pass: &mut Pass) -> Result<Option<Vec<Write>>, CheckpointFileError> {
        let left = self.size_bytes.saturating_sub(pass.offset);
        let bytes = usize::try_from(left).unwrap_or(usize::MAX).min(BACKUP_READ_BYTES);
        if bytes == 0 {
            return Ok(None);
        }
        let mut part = vec![0; bytes];
        pass.input.read_exact(&mut part)?;
        pass.offset += part.len() as u64;
        let mut batch = EngineBatch::default();
        pass.reader.push(&part, &mut batch)?;
        Ok(Some(batch.writes))
    }

    fn begin(&self) -> io::Result<Pass> {
        let (input, reader) = (self.file.read()?, CheckpointReader::new());
        Ok(Pass { input, reader, offset: 0, waiting: VecDeque::new(), last: None })
    }
}

impl CheckpointFile {
    /// Reads the whole file, and reports the bytes up to there. `size_bytes` is its length without a digest.
    pub(super) fn open(
        file: BackupFile,
        size_bytes: u64,
        report: &mut dyn FnMut(u64),
    ) -> Result<JoinedView<CheckpointFile>, CheckpointFileError> {
        let content = Content { file, size_bytes };
        let (mut rows, mut totals) = (Vec::new(), HistoryTotals::default());
        let mut keep = |write| match write {
            Write::Append(record) => totals.add(&record),
            row => rows.push(row),
        };
        let mut pass = content.begin()?;
        while let Some(writes) = content.next(&mut pass)? {
            writes.into_iter().for_each(&mut keep);
            report(pass.offset);
        }
        let mut batch = EngineBatch::default();
        pass.reader.finish(&mut batch)?;
        batch.writes.into_iter().for_each(keep);
        let history = CheckpointFile { pass: Mutex::new(content.begin()?), content };
        Ok(JoinedView::join(history, totals, in_memory(rows)?.view()))
    }
}

impl History for CheckpointFile {
    fn visit(&self, from: Version, until: Version, visit: Visit<'_>) -> Result<(), EngineError> {
        let mut pass = self.pass.lock();
        if pass.last.is_some_and(|last| from <= last) {
            *pass = self.content.begin().map_err(|source| EngineError::Storage {
                operation: "read the checkpoint again",
                source,
            })?;
        }
        loop {
            while let Some(record) = pass.waiting.front() {
                if record.version() >= until {
                    return Ok(());
                }
                let is_before = record.version() < from;
                pass.last = Some(record.version());
                let record = pass.waiting.pop_front().expect("it is the first");
                if !is_before && visit(&record).is_break() {
                    return Ok(());
                }
            }
            let writes = self.content.next(&mut pass).map_err(|error| EngineError::Storage {
                operation: "read the checkpoint",
                source: io::Error::other(error),
            })?;
            let Some(writes) = writes else { return Ok(()) };
            pass.waiting.extend(writes.into_iter().filter_map(|write| match write {
                Write::Append(record) => Some(record),
                _ => None,
            }));
        }
    }
}
