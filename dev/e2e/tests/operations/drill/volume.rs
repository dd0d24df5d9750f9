//! The volume of a machine, and what can happen to it. It knows where a member has its files, but not their formats.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use testkit::files::{HOME, LOG, ROCKSDB, SNAPSHOTS};

use super::journal::Journal;

pub(super) struct Volume {
    path: PathBuf,
    journal: Journal,
}

impl Volume {
    pub(super) fn new(path: PathBuf, journal: Journal) -> Volume {
        fs::create_dir_all(&path).expect("make a directory");
        Volume { path, journal }
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        self.path.join("data")
    }

    pub(super) fn wipe(&self) {
        self.note("wipe");
        fs::remove_dir_all(&self.path).expect("remove the volume");
        fs::create_dir(&self.path).expect("make a directory");
    }

    /// Takes the copy for [`Volume::roll_back`]. The member must be down or frozen.
    pub(super) fn save_copy(&self) {
        self.note("copy");
        copy(&self.path, &self.path.with_extension("copy"));
    }

    pub(super) fn roll_back(&self) {
        self.note("return to the copy of");
        fs::remove_dir_all(&self.path).expect("remove the volume");
        fs::rename(self.path.with_extension("copy"), &self.path).expect("there is a copy");
    }

    /// Moves the files to another disk, and leaves a link. A copy and a rollback bring them back.
    pub(super) fn move_to(&self, disk: &Path) {
        copy(&self.path, disk);
        fs::remove_dir_all(&self.path).expect("remove the volume");
        symlink(disk, &self.path).expect("make a link");
    }

    pub(super) fn has_rocksdb(&self) -> bool {
        self.rocksdb_directories().iter().any(|directory| !entries(directory).is_empty())
    }

    /// A directory from a snapshot or a conversion has a suffix.
    fn rocksdb_directories(&self) -> Vec<PathBuf> {
        let mut paths = entries(&self.data_dir().join(HOME));
        paths.retain(|path| path.to_string_lossy().contains(ROCKSDB));
        paths
    }

    /// The contents of the log segments, the snapshots and the tables of RocksDB.
    pub(super) fn data_files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let mut files = BTreeMap::new();
        let others =
            [(self.data_dir().join(LOG), "wal"), (self.data_dir().join(SNAPSHOTS), "snap")];
        let tables = self.rocksdb_directories().into_iter().map(|directory| (directory, "sst"));
        for (directory, extension) in tables.chain(others) {
            for path in entries(&directory) {
                if path.extension().is_some_and(|it| it == extension) {
                    files.insert(path.clone(), fs::read(path).expect("read a file"));
                }
            }
        }
        assert!(!files.is_empty(), "{} has no data", self.path.display());
        files
    }

    /// Inverts one byte in one of these files, before the zeros at its end.
    pub(super) fn flip_byte(&self, mut rng: fastrand::Rng) {
        let mut files = self.data_files();
        files.retain(|_, bytes| bytes.iter().take(64).any(|byte| *byte != 0));
        let (path, bytes) = rng.choice(files).expect("the log has a segment");
        let offset = rng.usize(..=bytes.iter().rposition(|byte| *byte != 0).expect("retained"));
        self.journal.note(format!("flip byte {offset} of {}", path.display()));
        let file = File::options().write(true).open(path).expect("open a file");
        file.write_all_at(&[!bytes[offset]], offset as u64).expect("write a byte");
    }

    fn note(&self, verb: &str) {
        self.journal.note(format!("{verb} {}", self.path.display()));
    }
}

/// A missing directory is empty: each engine has only its own.
fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    entries.map(|entry| entry.expect("read a directory").path()).collect()
}

fn copy(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-a").arg(from.join(".")).arg(to).status();
    assert!(status.expect("start cp").success(), "copy {}", from.display());
}
