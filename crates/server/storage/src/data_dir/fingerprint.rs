//! Tells a waiting process that somebody has mounted, moved or copied its files, without reading them.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use super::layout::names_if_any;
use super::{LOG, Location, SNAP};

/// The names, inodes, sizes and times in the directories of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fingerprint(Vec<(PathBuf, [i128; 5])>);

impl Fingerprint {
    pub fn of(location: Location<'_>) -> Fingerprint {
        // In the flat layout the data directory is the home. Otherwise it has files of the user too.
        let home = location.found_home();
        let folders = [
            home.join(SNAP),
            home.join(LOG),
            home,
            location.snap(),
            location.default_log(),
            location.named_log(),
        ];
        let mut paths = Vec::new();
        for folder in folders {
            paths.extend(
                names_if_any(&folder).unwrap_or_default().iter().map(|name| folder.join(name)),
            );
            paths.push(folder);
        }
        let found = paths.into_iter().filter_map(|path| {
            let it = path.metadata().ok()?;
            let change = if it.is_dir() {
                [0; 3]
            } else {
                [it.len().into(), it.mtime().into(), it.mtime_nsec().into()]
            };
            Some((path, [it.dev().into(), it.ino().into(), change[0], change[1], change[2]]))
        });
        Fingerprint(found.collect())
    }
}
