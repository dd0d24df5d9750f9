//! The mark `REMOVED`: the member has learned of its removal, and its log ends here. With it, a process waits for a new place without
//! loading its data.

use replication::places::LeftOver;

use super::marks::REMOVED;
use super::{Marks, records};
use crate::files::FileError;

impl Marks<'_> {
    /// # Errors
    /// The mark cannot be written durably.
    pub fn set_removed(&self, left_over: &LeftOver) -> Result<(), FileError> {
        self.set(REMOVED, &records::encode(left_over))
    }

    /// Without a sound mark, the member starts and learns of its removal again.
    pub fn left_over(&self) -> Option<LeftOver> {
        records::decode(&self.read(REMOVED).ok()??)
    }
}
