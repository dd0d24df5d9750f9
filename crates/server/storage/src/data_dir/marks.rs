//! What one run tells the next startup about the files.
//!
//! | mark | meaning | content |
//! |---|---|---|
//! | `OUTDATED` | the directory is older than its cluster | the reason |
//! | `RECOVERY` | the cluster was recovered without this member | the recovery |
//! | `REMOVED` | the member was removed, and waits for a new place | the end of its log |
//! | `DAMAGED` | the state has failed a checksum | |
//! | `FORCED` | it was started with `--force-new-cluster` | |
//! | `RESTORED` | a restore or a takeover has created it | |
//!
//! From format level 5 on they are in the file `DIRECTORY`, which has a checksum and names the log. Before, each is a file with its name.

use std::{fs, io};

use state::FormatLevel;

use super::DataDir;
use crate::files::{FileError, remove_durably, write_atomically};

pub(super) const OUTDATED: &str = "OUTDATED";
pub(super) const RECOVERY: &str = "RECOVERY";
pub(super) const REMOVED: &str = "REMOVED";
pub(super) const DAMAGED: &str = "DAMAGED";
pub(super) const FORCED: &str = "FORCED";
pub(super) const RESTORED: &str = "RESTORED";
pub(super) const ALL: [&str; 6] = [OUTDATED, RECOVERY, REMOVED, DAMAGED, FORCED, RESTORED];

/// Reads and writes the marks of a data directory, including the two in `no_room.rs`.
#[derive(Clone, Copy, Debug)]
pub struct Marks<'a> {
    pub(super) data_dir: &'a DataDir,
}

impl DataDir {
    pub fn marks(&self) -> Marks<'_> {
        Marks { data_dir: self }
    }
}

impl Marks<'_> {
    /// Whether a restore or a takeover has created the log and the state.
    pub fn was_restored(&self) -> bool {
        self.has(RESTORED)
    }

    /// A startup does not read every value, so the running member notes the damage that it finds.
    ///
    /// # Errors
    /// The mark cannot be written.
    pub fn set_state_damaged(&self) -> Result<(), FileError> {
        self.set(DAMAGED, b"")
    }

    pub fn is_state_damaged(&self) -> bool {
        self.has(DAMAGED)
    }

    pub(super) fn read(&self, name: &str) -> Result<Option<Vec<u8>>, FileError> {
        Ok(self
            .read_file(name)?
            .or_else(|| self.data_dir.own.lock().content.marks.get(name).cloned()))
    }

    /// One that cannot be read exists.
    pub(super) fn has(&self, name: &str) -> bool {
        !matches!(self.read(name), Ok(None))
    }

    pub(super) fn set(&self, name: &str, content: &[u8]) -> Result<(), FileError> {
        if self.data_dir.level() < FormatLevel::STARTUP {
            return write_atomically(&self.data_dir.home.join(name), content);
        }
        self.data_dir.edit_record(|it| drop(it.marks.insert(name.to_owned(), content.to_vec())))?;
        remove_durably(&self.data_dir.home.join(name))
    }

    pub(super) fn remove(&self, names: &[&str]) -> Result<(), FileError> {
        if self.data_dir.own.lock().content.marks.keys().any(|name| names.contains(&name.as_str()))
        {
            self.data_dir
                .edit_record(|it| it.marks.retain(|name, _| !names.contains(&name.as_str())))?;
        }
        names.iter().try_for_each(|name| remove_durably(&self.data_dir.home.join(name)))
    }

    /// Moves the files of the marks into `DIRECTORY`, if the format level allows that.
    ///
    /// # Errors
    /// A file cannot be changed. Each mark is then in one place or in both.
    pub fn gather(&self) -> Result<(), FileError> {
        for name in ALL.into_iter().filter(|_| self.data_dir.level() >= FormatLevel::STARTUP) {
            self.read_file(name)?.map_or(Ok(()), |content| self.set(name, &content))?;
        }
        Ok(())
    }

    /// Removes the marks that would discard a state or a log. If their cause remains, the member finds it again.
    ///
    /// # Errors
    /// A file cannot be changed.
    pub fn forget_plans(&self) -> Result<(), FileError> {
        self.set_giving_up_state(false)?;
        self.remove(&[DAMAGED, REMOVED])
    }

    fn read_file(&self, name: &str) -> Result<Option<Vec<u8>>, FileError> {
        let path = self.data_dir.home.join(name);
        match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(FileError::new("read", &path)),
        }
    }
}

#[test]
fn marks_are_files_until_the_level_rises_and_outlive_that() {
    let folder = tempfile::tempdir().expect("a directory");
    let stamp = super::Stamp::new("memory", state::ClusterId(1), state::MemberId(2));
    let open = || DataDir::open(folder.path(), &stamp).expect("open");
    let files = |of: &DataDir| ALL.iter().filter(|name| of.home.join(name).exists()).count();
    let member = open();
    member.raise_level(FormatLevel::REPAIR).expect("raise");
    ALL.iter().for_each(|name| member.marks().set(name, name.as_bytes()).expect("mark"));
    assert_eq!(files(&member), ALL.len());
    member.raise_level(FormatLevel::STARTUP).expect("raise");
    member.marks().remove(&[FORCED]).expect("remove");
    drop(member);
    let member = open();
    assert_eq!(files(&member), 0);
    for name in ALL {
        assert_eq!(member.marks().read(name).expect("read"), (name != FORCED).then(|| name.into()));
    }
}
