//! The operations on the folder of the snapshots. Files are written and read from front to back.
//!
//! [`SnapshotFolder`] is a trait so that tests can cut the power at every call; see [`Names`].

use std::fmt;
use std::fs::File;
use std::io::{self, Read};

use crate::files::{DurableFile, create_truncated, names_in};
use crate::folder::{Folder, Names};

pub(crate) trait SnapshotFolder: Names + fmt::Debug {
    /// The names of all files, in any order.
    fn names(&self) -> io::Result<Vec<String>>;
    /// Creates a file, or truncates an existing one.
    fn create(&self, name: &str) -> io::Result<Box<dyn DurableFile>>;
    fn open(&self, name: &str) -> io::Result<OpenSnapshot>;
}

/// A file that is open at its beginning.
pub(crate) struct OpenSnapshot {
    pub(crate) file: Box<dyn SnapshotFile>,
    pub(crate) size_bytes: u64,
}

pub(crate) trait SnapshotFile: Read + Send + fmt::Debug {}

impl<T: Read + Send + fmt::Debug> SnapshotFile for T {}

impl SnapshotFolder for Folder {
    fn names(&self) -> io::Result<Vec<String>> {
        names_in(&self.path).map_err(|error| error.source)
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DurableFile>> {
        let file = create_truncated(&self.path.join(name)).map_err(|error| error.source)?;
        Ok(Box::new(file))
    }

    fn open(&self, name: &str) -> io::Result<OpenSnapshot> {
        let file = File::open(self.path.join(name))?;
        let size_bytes = file.metadata()?.len();
        Ok(OpenSnapshot { file: Box::new(file), size_bytes })
    }
}
