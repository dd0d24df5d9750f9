//! Checks that nobody has changed, exchanged or removed lines of an audit log.
//!
//! ```text
//! metastore audit verify /var/log/metastore/audit.log
//! ```
//!
//! The oldest file may begin with any number, because older files are deleted. Somebody who can write all files can also
//! compute a new chain. To find that as well, store the last hash on another machine and compare it.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use telemetry::rotation::rotated;

use super::record::{Chain, Line};
use super::writer::last_path;

/// A log without a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified {
    pub records: u64,
    /// The number of the first record. Above 1, older ones were deleted.
    pub first: u64,
    /// The hash of the last line.
    pub hash: String,
}

/// The error in an audit log.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    #[error("read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("line {line} of {} is not a record", path.display())]
    Format { path: PathBuf, line: usize },
    #[error(
        "line {line} of {} does not continue the line before it: one of them was changed, or lines between them were removed or exchanged",
        path.display()
    )]
    Chain { path: PathBuf, line: usize },
    #[error(
        "the last record is number {found}, but number {expected} was written: the end was removed"
    )]
    End { found: u64, expected: u64 },
}

/// Checks the file at `path` and the renamed ones before it.
///
/// # Errors
/// The first thing that is wrong.
pub fn verify(path: &Path) -> Result<Verified, VerifyError> {
    let read = |path: &Path, source| VerifyError::Read { path: path.to_owned(), source };
    let mut files = rotated(path).map_err(|source| read(path, source))?;
    files.push(path.to_owned());
    let (mut chain, mut records) = (None::<Chain>, 0);
    for path in files {
        let file = File::open(&path).map_err(|source| read(&path, source))?;
        for (index, text) in BufReader::new(file).lines().enumerate() {
            let text = text.map_err(|source| read(&path, source))?;
            let line = index + 1;
            let wrong = || VerifyError::Format { path: path.clone(), line };
            let record: Line = serde_json::from_str(&text).map_err(|_| wrong())?;
            let continues = match &mut chain {
                Some(chain) => chain.follow(&record),
                // The first record of all has nothing before it, and of any other that is unknown.
                None if record.number == 1 => chain.insert(Chain::default()).follow(&record),
                None => {
                    chain = Some(Chain { number: record.number, hash: record.chain.clone() });
                    true
                }
            };
            if !continues {
                return Err(VerifyError::Chain { path, line });
            }
            records += 1;
        }
    }
    let found = chain.unwrap_or_default();
    let last = last_path(path);
    let saved = fs::read(&last).map_err(|source| read(&last, source))?;
    let saved: Chain =
        serde_json::from_slice(&saved).map_err(|_| VerifyError::Format { path: last, line: 1 })?;
    if found.number < saved.number || (found.number == saved.number && found != saved) {
        return Err(VerifyError::End { found: found.number, expected: saved.number });
    }
    Ok(Verified {
        records,
        first: found.number.saturating_add(1).saturating_sub(records),
        hash: found.hash,
    })
}
