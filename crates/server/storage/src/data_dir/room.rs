//! Where files are set aside, and whether a process could do that and create a log.
//!
//! A rename cannot leave its mount. So the files go into the first of these directories that is
//! writable and on the mount of the home:
//!
//! ```text
//! <data-dir>    <data-dir>/member    <data-dir>/member/snap    <data-dir>/member/snap/db
//! ```

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::layout::names_if_any;
use super::set_aside::is_state;
use super::{DataDir, Location};
use crate::files::{FileError, check_writable};
use crate::volume::prove_room;

/// No file has this name.
const ABSENT: &str = ".metastore-absent";

impl Location<'_> {
    /// Checks that the files can be set aside, and that `bytes` fit both the home and the log.
    /// It leaves no file behind.
    ///
    /// # Errors
    /// A directory is full, is not writable, or cannot be moved.
    pub fn check_room(self, bytes: u64) -> Result<(), FileError> {
        let home = self.found_home();
        let log = self.log_folder.map_or_else(|| self.log_of(&home), Path::to_path_buf);
        for path in [&home, &log] {
            let folder = path.ancestors().find(|it| it.exists()).unwrap_or(Path::new("."));
            check_writable(folder)?;
            prove_room(folder, bytes).map_err(FileError::new("write to", folder))?;
        }

        let moved = names_if_any(&home)?.into_iter().filter(|name| is_state(name));
        for folder in moved.map(|name| home.join(name)).filter(|it| it.is_dir() && !it.is_symlink())
        {
            // To move a directory changes its entry `..`.
            check_writable(&folder)?;
            if !can_rename(&folder, &home) {
                return Err(FileError::new("move", &folder)(io::ErrorKind::CrossesDevices.into()));
            }
        }
        Ok(())
    }

    /// The directories with this prefix, wherever they were set aside.
    pub fn folders_aside(self, prefix: &str) -> Vec<PathBuf> {
        let within = |parent: PathBuf| {
            let names = names_if_any(&parent).unwrap_or_default().into_iter();
            names.filter(|name| name.starts_with(prefix)).map(move |name| parent.join(name))
        };
        self.parents().into_iter().flat_map(within).collect()
    }

    fn parents(self) -> [PathBuf; 4] {
        [self.path.to_path_buf(), self.member(), self.snap(), self.database()]
    }
}

impl DataDir {
    /// Checks that new segments can be created.
    ///
    /// # Errors
    /// This process may not write to the directory of the log.
    pub fn check_log_writable(&self) -> Result<(), FileError> {
        check_writable(&self.log)
    }

    /// The directory of this name for files that are set aside. It need not exist yet.
    pub(super) fn place_aside(&self, name: &str) -> PathBuf {
        let parents = Location::new(&self.path).parents();
        let is_usable = |it: &&PathBuf| can_rename(&self.home, it) && check_writable(it).is_ok();

        // A move that has begun continues in its place.
        let best = parents.iter().filter(is_usable).min_by_key(|it| !it.join(name).exists());
        best.unwrap_or(&parents[0]).join(name)
    }
}

/// Whether files can be renamed from one directory into the other.
pub(super) fn can_rename(from: &Path, to: &Path) -> bool {
    // Two mounts may show one disk. The kernel compares the mounts before it looks for the file.
    let renamed = fs::rename(from.join(ABSENT), to.join(ABSENT));
    is_same_disk(from, to) && !renamed.is_err_and(|it| it.kind() == io::ErrorKind::CrossesDevices)
}

pub(super) fn is_same_disk(one: &Path, other: &Path) -> bool {
    let disk = |path: &Path| path.metadata().map(|found| found.dev()).ok();
    disk(one) == disk(other)
}
