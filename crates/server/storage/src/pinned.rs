//! A path that keeps leading to one directory, even if another one takes its place.
//!
//! Operators rename the directory of a running member, and restore a backup into its path. The member must not write there.

use std::fs::File;
use std::ops::Deref;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// Each use looks at the file system, so that no operation can forget to. It is not for the path of a request.
#[derive(Debug)]
pub(crate) struct PinnedDir {
    named: PathBuf,
    /// `None` if the directory cannot be opened. Its operations then report why.
    opened: Option<Opened>,
}

#[derive(Debug)]
struct Opened {
    /// It keeps the descriptor in `path` valid, and the number of the inode in use.
    _directory: File,
    path: PathBuf,
    inode: Inode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Inode {
    device: u64,
    number: u64,
}

impl PinnedDir {
    pub(crate) fn new(path: &Path) -> PinnedDir {
        let opened = File::open(path).ok().and_then(|directory| {
            let found = directory.metadata().ok()?;
            let path = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
            Some(Opened {
                _directory: directory,
                path,
                inode: Inode { device: found.dev(), number: found.ino() },
            })
        });
        PinnedDir { named: path.to_path_buf(), opened }
    }

    /// The path with which it was opened.
    pub(crate) fn named(&self) -> &Path {
        &self.named
    }

    pub(crate) fn is_in_place(&self) -> bool {
        let found =
            self.named.metadata().ok().map(|it| Inode { device: it.dev(), number: it.ino() });
        self.opened.as_ref().is_none_or(|opened| found == Some(opened.inode))
    }
}

impl Deref for PinnedDir {
    type Target = Path;

    fn deref(&self) -> &Path {
        self.opened
            .as_ref()
            .filter(|_| !self.is_in_place())
            .map_or(&self.named, |opened| &opened.path)
    }
}

#[test]
fn a_file_is_created_in_the_directory_that_was_opened() {
    let folder = tempfile::tempdir().expect("a directory");
    let (path, moved) = (folder.path().join("data"), folder.path().join("old"));
    std::fs::create_dir(&path).expect("create");
    let pinned = PinnedDir::new(&path);
    assert_eq!(pinned.join("file"), path.join("file"));
    std::fs::rename(&path, &moved).expect("rename");
    std::fs::create_dir(&path).expect("create");
    std::fs::write(pinned.join("file"), "").expect("write");
    assert!(moved.join("file").exists() && !path.join("file").exists());
}
