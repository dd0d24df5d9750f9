//! The manifest: says to which member a data directory belongs, as JSON.
//!
//! ```json
//! {
//!   "magic": "metastore data directory",
//!   "format": 3,
//!   "level": 2,
//!   "engine": "memory",
//!   "cluster": "00000000000000c1",
//!   "member": "00000000000000a1",
//!   "data_keys": ["5a0b…"]
//! }
//! ```
//!
//! | format | format level | `data_keys` |
//! |---|---|---|
//! | 1 | 1, not written | absent: the directory is not encrypted |
//! | 2 | 1, not written | present |
//! | 3 | `level` | present if it is encrypted |
//!
//! The state has the [format level](state::format_level) too. The copy here lets an older program reject the directory before
//! it reads or changes anything.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use serde::{Deserialize, Serialize};
use state::{ClusterId, FormatLevel, MemberId};

use super::{DataDirError, Stamp};
use crate::files::{FileError, write_atomically};
use crate::limits::MANIFEST_BYTES_MAX;

/// The name of the file.
pub(super) const MANIFEST: &str = "MANIFEST";

/// The format of directories that are not encrypted.
const FORMAT: u32 = 1;
/// The format of encrypted directories.
const ENCRYPTED_FORMAT: u32 = 2;
/// The format of directories above the first format level, and the newest one that this version can read.
pub(super) const LEVEL_FORMAT: u32 = 3;

const MAGIC: &str = "metastore data directory";

/// What a manifest says.
pub(super) struct Manifest {
    pub(super) stamp: Stamp,
    /// The data keys, encrypted; none if the directory is not.
    pub(super) wrapped_keys: Vec<String>,
    pub(super) level: FormatLevel,
}

/// What is wrong with a manifest.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    #[error("parse it as JSON")]
    Json(#[from] serde_json::Error),
    /// It is JSON of another program.
    #[error("its magic is {found:?}, not {MAGIC:?}")]
    Magic { found: String },
    #[error("its format is {found}, which no version writes")]
    Format { found: u32 },
    #[error("its {field} is {found:?}, not 16 hexadecimal digits")]
    Id { field: &'static str, found: String },
    #[error("its format is that of an encrypted directory, but it has no data keys")]
    NoDataKeys,
}

/// The JSON. Ids are text, because many JSON parsers truncate large numbers.
#[derive(Serialize, Deserialize)]
struct Json {
    magic: String,
    format: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    level: Option<u64>,
    engine: String,
    cluster: String,
    member: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    data_keys: Vec<String>,
}

/// The fields that every format has.
#[derive(Deserialize)]
struct Heading {
    magic: String,
    format: u32,
    level: Option<u64>,
}

/// Creates the manifest of the directory with these data keys, or replaces them in it.
pub(super) fn write_keys(
    path: &Path,
    stamp: &Stamp,
    wrapped_keys: Vec<String>,
) -> Result<(), DataDirError> {
    let level = read(path)?.map(|manifest| manifest.level).unwrap_or_default();
    Ok(write(path, &Manifest { stamp: stamp.clone(), wrapped_keys, level })?)
}

/// Writes the manifest of the directory, durably, or replaces it.
pub(super) fn write(path: &Path, manifest: &Manifest) -> Result<(), FileError> {
    let Manifest { stamp, wrapped_keys, level } = manifest;
    let level = (*level > FormatLevel::FIRST).then_some(level.0);
    let format = match level {
        Some(_) => LEVEL_FORMAT,
        None if wrapped_keys.is_empty() => FORMAT,
        None => ENCRYPTED_FORMAT,
    };
    let json = Json {
        magic: MAGIC.to_owned(),
        format,
        level,
        engine: stamp.engine.clone(),
        cluster: format!("{:016x}", stamp.cluster.0),
        member: format!("{:016x}", stamp.member.0),
        data_keys: wrapped_keys.clone(),
    };
    let mut text = serde_json::to_vec_pretty(&json).expect("strings and a number are JSON");
    text.push(b'\n');
    write_atomically(&path.join(MANIFEST), &text)
}

/// Whether the file with the name of a manifest has our magic, whatever else it contains.
pub(super) fn is_ours(path: &Path) -> bool {
    let mut text = Vec::new();
    let read = File::open(path.join(MANIFEST))
        .and_then(|file| file.take(MANIFEST_BYTES_MAX).read_to_end(&mut text));
    read.is_ok() && String::from_utf8_lossy(&text).contains(MAGIC)
}

/// Reads the manifest of the directory; `None` if it has none.
pub(super) fn read(path: &Path) -> Result<Option<Manifest>, DataDirError> {
    let name = path.join(MANIFEST);
    let file = match File::open(&name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(FileError::new("open", &name))?,
    };
    let mut text = Vec::new();
    file.take(MANIFEST_BYTES_MAX).read_to_end(&mut text).map_err(FileError::new("read", &name))?;
    let damaged = |source| DataDirError::ManifestDamaged { path: path.to_path_buf(), source };
    // The heading first: other fields may differ in a newer format.
    let heading: Heading = serde_json::from_slice(&text).map_err(|error| damaged(error.into()))?;
    if heading.magic != MAGIC {
        return Err(damaged(ManifestError::Magic { found: heading.magic }));
    }
    match heading.format {
        FORMAT | ENCRYPTED_FORMAT | LEVEL_FORMAT => {}
        0 => return Err(damaged(ManifestError::Format { found: 0 })),
        found => return Err(DataDirError::Newer { path: path.to_path_buf(), found }),
    }
    let level = heading.level.map_or(FormatLevel::FIRST, FormatLevel);
    let level = level.readable_by(FormatLevel::HIGHEST);
    let level = level.map_err(|source| DataDirError::Level { path: path.to_path_buf(), source })?;
    let json: Json = serde_json::from_slice(&text).map_err(|error| damaged(error.into()))?;
    if heading.format == ENCRYPTED_FORMAT && json.data_keys.is_empty() {
        return Err(damaged(ManifestError::NoDataKeys));
    }
    let cluster = parse_id("cluster", json.cluster).map_err(damaged)?;
    let member = parse_id("member", json.member).map_err(damaged)?;
    let stamp = Stamp::new(&json.engine, ClusterId(cluster), MemberId(member));
    Ok(Some(Manifest { stamp, wrapped_keys: json.data_keys, level }))
}

fn parse_id(field: &'static str, text: String) -> Result<u64, ManifestError> {
    if text.len() == 16
        && text.bytes().all(|b| b.is_ascii_hexdigit())
        && let Ok(id) = u64::from_str_radix(&text, 16)
    {
        return Ok(id);
    }
    Err(ManifestError::Id { field, found: text })
}
