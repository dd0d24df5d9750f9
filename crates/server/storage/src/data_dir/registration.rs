//! The file `DIRECTORY`: the random id of a data directory, whether its member may vote, and the log that this is about.

use std::collections::BTreeMap;
use std::path::Path;

use prost::Message;
use replication::repair::Directory;
use state::repair::{Cause, DirectoryId};
use state::{FormatLevel, LogIndex, MemberId};

use super::records::{self, Record};
use super::{DataDir, DataDirError, peers};
use crate::files::FileError;
use crate::log_disk::DurableEnd;

pub(super) const DIRECTORY: &str = "DIRECTORY";

#[derive(Debug)]
pub(super) struct OwnRecord {
    pub(super) level: FormatLevel,
    pub(super) content: Content,
}

/// Releases that read only format level 4 skip the fields from `log` on, and drop them when they write the file.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Content {
    #[prost(fixed64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    registered_at: u64,
    #[prost(enumeration = "Cause", optional, tag = "3")]
    fence: Option<i32>,
    /// The [salt](replication::wal::CheckedLog::salt) of the log that the directory was last used with.
    #[prost(fixed32, optional, tag = "4")]
    pub(super) log: Option<u32>,
    /// See [`marks`](super::marks).
    #[prost(btree_map = "string, bytes", tag = "5")]
    pub(super) marks: BTreeMap<String, Vec<u8>>,
    #[prost(bool, tag = "6")]
    is_founder: bool,
    /// See [`log_end`](super::log_end). Older releases skip it, and drop it when they write.
    #[prost(message, optional, tag = "7")]
    pub(super) log_end: Option<DurableEnd>,
}

impl OwnRecord {
    /// A file that is damaged or lost may have had a fence, so it reads as one.
    pub(super) fn read(
        home: &Path,
        member: MemberId,
        level: FormatLevel,
    ) -> Result<OwnRecord, FileError> {
        let peers = peers::read(home);
        let content = match records::read(&home.join(DIRECTORY))? {
            Record::Sound(content) => content,
            Record::Missing if !peers.registrations.contains_key(&member.0) => Content::default(),
            // Nobody could lift the fence of a member that is alone. If it is not, the others reject its new id.
            _ if peers.members.len() < 2 => Content::default(),
            _ => Content { fence: Some(Cause::Outdated.into()), ..Content::default() },
        };
        Ok(OwnRecord { level, content })
    }
}

impl DataDir {
    /// What was saved last.
    pub fn directory(&self) -> Directory {
        let Content { id, registered_at, fence, .. } = self.own.lock().content;
        Directory {
            id: DirectoryId(id),
            registered_at: LogIndex(registered_at),
            fence: Cause::of(fence),
        }
    }

    /// Writes the file even if nothing changes, which replaces a damaged one.
    ///
    /// # Errors
    /// The file cannot be written durably.
    pub fn save_directory(
        &self,
        Directory { id, registered_at, fence }: Directory,
    ) -> Result<(), FileError> {
        self.edit_record(|it| {
            (it.id, it.registered_at, it.fence) = (id.0, registered_at.0, fence.map(Into::into))
        })
    }

    /// Keeps the member from voting, and locks out the releases that would ignore that.
    ///
    /// # Errors
    /// The files cannot be written durably.
    pub fn fence(&self, cause: Cause) -> Result<(), DataDirError> {
        self.raise_level(FormatLevel::REPAIR)?;
        Ok(self.save_directory(Directory::fenced(cause))?)
    }

    /// Whether the directory was last used with another log, as after a run without the mount of this one.
    pub fn is_other_log(&self, salt: u32) -> bool {
        self.own.lock().content.log.is_some_and(|own| own != salt)
    }

    /// The directory is used with this log from now on. One without an id records that when it gets one.
    ///
    /// # Errors
    /// The file cannot be written durably.
    pub fn name_log(&self, salt: u32) -> Result<(), FileError> {
        let mut own = self.own.lock();
        if own.content.log == Some(salt) || !self.home.join(DIRECTORY).exists() {
            own.content.log = Some(salt);
            return Ok(());
        }
        drop(own);
        self.edit_record(|it| (it.log, it.log_end) = (Some(salt), None))
    }

    /// Tells the `home` of files that are set aside which log they had, and how much of it.
    pub(super) fn copy_log_record(&self, home: &Path) -> Result<(), FileError> {
        let Content { log, log_end, .. } = self.own.lock().content;
        // A move that continues after a crash may have cleared the record already.
        if log.is_none() {
            return Ok(());
        }

        records::write(&home.join(DIRECTORY), &Content { log, log_end, ..Content::default() })
    }

    /// Whether the member has seen its cluster new, and has not brought it to the highest format level yet.
    pub fn is_founder(&self) -> bool {
        self.own.lock().content.is_founder
    }

    /// # Errors
    /// The file cannot be written durably.
    pub fn set_founder(&self, is_founder: bool) -> Result<(), FileError> {
        if self.is_founder() == is_founder {
            Ok(())
        } else {
            self.edit_record(|it| it.is_founder = is_founder)
        }
    }

    pub(super) fn edit_record(&self, edit: impl FnOnce(&mut Content)) -> Result<(), FileError> {
        let mut own = self.own.lock();
        let mut content = own.content.clone();
        edit(&mut content);
        records::write(&self.home.join(DIRECTORY), &content)?;
        own.content = content;
        Ok(())
    }
}
