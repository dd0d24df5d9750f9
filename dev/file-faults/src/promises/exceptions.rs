//! The exceptions to the promises. They depend on the fault, and never on what a member says.

use std::path::Path;

use crate::fault::{Fault, Kind, Versions};
use crate::image::Image;
use crate::paths::{LOG_LINK, MANIFEST, WAL_DIR, is_segment};
use crate::settings::Past;

/// Whether the log differs only in the last records of its newest file, after a crash that has
/// come before the log was at rest. They look like a write that was never finished.
pub(crate) fn is_torn_end(past: Past, kind: Kind, sound: &Image, damaged: &Image) -> bool {
    let Some(newest) = sound.paths().rfind(|path| is_segment(path)) else { return false };
    let length = |image: &Image| image.bytes(newest).map(|bytes| bytes.len());
    let changed = sound.paths().filter(|it| is_segment(it) && sound.get(it) != damaged.get(it));

    past == Past::Killed
        && matches!(kind, Kind::End | Kind::LastBlock | Kind::Recent | Kind::Old)
        && length(sound) == length(damaged)
        && changed.eq([newest])
}

/// Whether all files are lost, or all are from one earlier time. Only a peer can expose that.
pub(crate) fn is_wholly_lost_or_older(versions: &Versions, damaged: &Image) -> bool {
    let files = damaged.files();
    files.nodes.is_empty() || files == versions.recent.files() || files == versions.old.files()
}

/// Whether `docs/repair.md` leaves the fault to a person: a permission, the manifest, or what
/// looks like a missing mount.
pub(crate) fn needs_person(fault: &Fault, sound: &Image, damaged: &Image) -> bool {
    let differs = |path| sound.get(path) != damaged.get(path);
    let has_files = !damaged.files().nodes.is_empty();
    let is_in_wal_dir = |path: &Path| path.starts_with(WAL_DIR) && is_segment(path);
    let lacks_mount = sound.get(LOG_LINK).is_some() && !damaged.paths().any(is_in_wal_dir);

    fault.is_of_permissions() || (has_files && (differs(MANIFEST) || lacks_mount))
}
