//! The paths that the promises name, relative to the root of a machine. No fault is chosen by them.

use std::path::Path;

pub(crate) const DATA: &str = "data";
pub(crate) const WAL_DIR: &str = "wal-dir";
pub(crate) const MEMBER: &str = "data/member";
pub(crate) const LOG: &str = "data/member/wal";
pub(crate) const FLIGHT: &str = "data/member/flight";
pub(crate) const DIRECTORY: &str = "data/member/snap/db/DIRECTORY";
pub(crate) const MANIFEST: &str = "data/member/snap/db/MANIFEST";
pub(crate) const LOG_LINK: &str = "data/member/snap/db/log";
pub(crate) const LOG_COPY: &str = "data/member/snap/db/log-copy";
pub(crate) const SNAPSHOTS: &str = "data/member/snap/db/snap";
pub(crate) const ROCKSDB: &str = "data/member/snap/db/rocksdb";

pub(crate) fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

pub(crate) fn is_segment(path: &Path) -> bool {
    file_name(path).ends_with(".wal")
}

pub(crate) fn is_snapshot(path: &Path) -> bool {
    file_name(path).ends_with(".snap")
}

pub(crate) fn is_table(path: &Path) -> bool {
    file_name(path).ends_with(".sst")
}
