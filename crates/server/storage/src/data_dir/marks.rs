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

impl DataDir {
    pub(super) fn mark(&self, name: &str) -> Result<Option<Vec<u8>>, FileError> {
        Ok(self.mark_file(name)?.or_else(|| self.own.lock().content.marks.get(name).cloned()))
    }

    /// One that cannot be read exists.
    pub(super) fn has_mark(&self, name: &str) -> bool {
        !matches!(self.mark(name), Ok(None))
    }

    pub(super) fn set_mark(&self, name: &str, content: &[u8]) -> Result<(), FileError> {
        if self.level() < FormatLevel::STARTUP {
            return write_atomically(&self.home.join(name), content);
        }
        self.edit_record(|it| drop(it.marks.insert(name.to_owned(), content.to_vec())))?;
        remove_durably(&self.home.join(name))
    }

    pub(super) fn remove_marks(&self, names: &[&str]) -> Result<(), FileError> {
        if self.own.lock().content.marks.keys().any(|name| names.contains(&name.as_str())) {
            self.edit_record(|it| it.marks.retain(|name, _| !names.contains(&name.as_str())))?;
        }
        names.iter().try_for_each(|name| remove_durably(&self.home.join(name)))
    }

    /// Moves the files of the marks into `DIRECTORY`, if the format level allows that.
    ///
    /// # Errors
    /// A file cannot be changed. Each mark is then in one place or in both.
    pub fn gather_marks(&self) -> Result<(), FileError> {
        for name in ALL.into_iter().filter(|_| self.level() >= FormatLevel::STARTUP) {
            self.mark_file(name)?.map_or(Ok(()), |content| self.set_mark(name, &content))?;
        }
        Ok(())
    }

    /// Removes the marks that would discard a state or a log. If their cause remains, the member finds it again.
    ///
    /// # Errors
    /// A file cannot be changed.
    pub fn forget_plans(&self) -> Result<(), FileError> {
        self.mark_giving_up_state(false)?;
        self.remove_marks(&[DAMAGED, REMOVED])
    }

    fn mark_file(&self, name: &str) -> Result<Option<Vec<u8>>, FileError> {
        let path = self.home.join(name);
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
    ALL.iter().for_each(|name| member.set_mark(name, name.as_bytes()).expect("mark"));
    assert_eq!(files(&member), ALL.len());
    member.raise_level(FormatLevel::STARTUP).expect("raise");
    member.remove_marks(&[FORCED]).expect("remove");
    drop(member);
    let member = open();
    assert_eq!(files(&member), 0);
    for name in ALL {
        assert_eq!(member.mark(name).expect("read"), (name != FORCED).then(|| name.into()));
    }
}
