//! Reads a checkpoint file as a state, without its history in memory.
//!
//! ```text
//! open          the whole file once: checks it, keeps the rows, counts the history
//! scan_history  goes on where the last scan has stopped; an earlier change begins again at the start of the file
//! ```
//!
//! A checkpoint can only be read from its beginning. A restore reads the history once, in order and in steps. The views of all
//! keyspaces share one position in the file, so that holds for a whole cluster too.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read};
use std::sync::Arc;

use parking_lot::Mutex;
use state::checkpoint::{CheckpointError, CheckpointHeader, CheckpointReader};
use state::engine::{Engine, EngineBatch, EngineError, Write};
use state::mvcc::record::Record;
use state::{KeyspaceId, Version};

use super::backup_file::BackupFile;
use crate::joined_view::{History, HistoryTotals, JoinedView, Visit, in_memory};
use crate::limits::BACKUP_READ_BYTES;

/// The history of one keyspace in the file.
pub(super) struct CheckpointFile {
    keyspace: KeyspaceId,
    content: Arc<Content>,
    pass: Arc<Mutex<Pass>>,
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
    waiting: VecDeque<(KeyspaceId, Record)>,
    /// The last change that was visited or left out.
    last: Option<Position>,
}

/// The place of a change. The order is that of the file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    keyspace: KeyspaceId,
    version: Version,
}

/// What stays in memory of one keyspace.
#[derive(Default)]
struct Kept {
    rows: Vec<Write>,
    totals: HistoryTotals,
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
    ) -> Result<(JoinedView<CheckpointFile>, CheckpointHeader), CheckpointFileError> {
        let content = Arc::new(Content { file, size_bytes });
        let mut kept = BTreeMap::<KeyspaceId, Kept>::new();
        let mut keep = |keyspace, write| {
            let kept = kept.entry(keyspace).or_default();
            match write {
                Write::Append(record) => kept.totals.add(&record),
                row => kept.rows.push(row),
            }
        };
        let mut pass = content.begin()?;
        while let Some(writes) = content.next(&mut pass)? {
            for_each_write(writes, &mut keep);
            report(pass.offset);
        }
        let mut batch = EngineBatch::default();
        let header = pass.reader.finish(&mut batch)?.header;
        for_each_write(batch.writes, &mut keep);
        let pass = Arc::new(Mutex::new(content.begin()?));
        let view = |keyspace, Kept { rows, totals }| {
            let (content, pass) = (Arc::clone(&content), Arc::clone(&pass));
            let history = CheckpointFile { keyspace, content, pass };
            in_memory(rows).map(|rows| JoinedView::join(history, totals, rows.view()))
        };
        let default = kept.remove(&KeyspaceId::DEFAULT).unwrap_or_default();
        let mut default = view(KeyspaceId::DEFAULT, default)?;
        for (keyspace, kept) in kept {
            default.tenants.insert(keyspace, Arc::new(view(keyspace, kept)?));
        }
        Ok((default, header))
    }
}

impl History for CheckpointFile {
    fn visit(&self, from: Version, until: Version, visit: Visit<'_>) -> Result<(), EngineError> {
        let [from, until] =
            [from, until].map(|version| Position { keyspace: self.keyspace, version });
        let mut pass = self.pass.lock();
        if pass.last.is_some_and(|last| from <= last) {
            *pass = self.content.begin().map_err(|source| EngineError::Storage {
                operation: "read the checkpoint again",
                source,
            })?;
        }
        loop {
            while let Some((keyspace, record)) = pass.waiting.front() {
                let position = Position { keyspace: *keyspace, version: record.version() };
                if position >= until {
                    return Ok(());
                }
                pass.last = Some(position);
                let (_, record) = pass.waiting.pop_front().expect("it is the first");
                if position >= from && visit(&record).is_break() {
                    return Ok(());
                }
            }
            let writes = self.content.next(&mut pass).map_err(|error| EngineError::Storage {
                operation: "read the checkpoint",
                source: io::Error::other(error),
            })?;
            let Some(writes) = writes else { return Ok(()) };
            for_each_write(writes, &mut |keyspace, write| {
                if let Write::Append(record) = write {
                    pass.waiting.push_back((keyspace, record));
                }
            });
        }
    }
}

/// Unwraps each [`Write::In`].
fn for_each_write(writes: Vec<Write>, take: &mut impl FnMut(KeyspaceId, Write)) {
    for write in writes {
        match write {
            Write::In(keyspace, writes) => writes.into_iter().for_each(|it| take(keyspace, it)),
            write => take(KeyspaceId::DEFAULT, write),
        }
    }
}
