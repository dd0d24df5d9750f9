//! Changes a [`WorkingCopy`] so that a startup could read it. The original is never written.

use std::fs::{self, File};
use std::io::Read as _;

use replication::wal::replay::Place;

use super::layout::{header_of, names_if_any, segments_in};
use super::manifest::{self, MANIFEST};
use super::{DataDir, DataDirError, Location, Stamp, WorkingCopy, is_engine_folder};
use crate::files::{FileError, names_in, remove_durably, write_atomically};

impl WorkingCopy {
    /// Writes the manifest from the ids in the log. The data keys of an encrypted member cannot be
    /// rebuilt.
    ///
    /// # Errors
    /// The copy cannot be written.
    pub fn rebuild_manifest(&self) -> Result<(), DataDirError> {
        let location = Location::new(&self.path);
        let segments = segments_in(&location.default_log())?;
        let Some(header) = segments.values().find_map(|file| header_of(file)) else {
            return Ok(());
        };

        let home = location.database();
        let has_rocksdb = names_in(&home)?.iter().any(|name| is_engine_folder(name));
        let engine = if has_rocksdb { "rocksdb" } else { "memory" };
        remove_durably(&home.join(MANIFEST))?;
        manifest::write_keys(&home, &Stamp::new(engine, header.cluster, header.member), Vec::new())
    }

    /// Lets RocksDB's file `CURRENT` name its newest manifest, unless it names one that exists.
    ///
    /// # Errors
    /// The copy cannot be written.
    pub fn rebuild_current(&self, opened: &DataDir) -> Result<(), FileError> {
        assert_eq!(opened.path(), self.path, "only a working copy is changed");
        let folder = opened.rocksdb()?;
        let current = fs::read_to_string(folder.join("CURRENT")).unwrap_or_default();

        let names = names_if_any(&folder)?.into_iter().filter(|it| it.starts_with("MANIFEST-"));
        let lines = names.map(|name| name + "\n");
        let best = lines.max_by_key(|line| (*line == current, line.len(), line.clone()));
        best.map_or(Ok(()), |line| write_atomically(&folder.join("CURRENT"), line.as_bytes()))
    }

    /// Lets the log end at `end`.
    ///
    /// # Errors
    /// The copy cannot be written.
    pub fn cut_log(&self, opened: &DataDir, end: Place) -> Result<(), FileError> {
        assert_eq!(opened.path(), self.path, "only a working copy is changed");

        for (id, file) in segments_in(&opened.log)?.split_off(&end.segment) {
            if id > end.segment || end.offset == 0 {
                remove_durably(&file)?;
                continue;
            }
            // The new file takes the place of a link.
            let mut bytes = Vec::new();
            // What follows may be unreadable.
            let read = File::open(&file).and_then(|it| it.take(end.offset).read_to_end(&mut bytes));
            read.map_err(FileError::new("read", &file))?;
            write_atomically(&file, &bytes)?;
        }

        opened.edit_record(|it| it.log_end = None)
    }
}
