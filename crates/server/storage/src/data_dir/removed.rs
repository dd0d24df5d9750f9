//! The mark `REMOVED`: the member has learned of its removal, and its log ends here. With it, a process waits for a new place without
//! loading its data.

use replication::places::LeftOver;

use super::marks::REMOVED;
use super::{DataDir, records};
use crate::files::FileError;

impl DataDir {
    /// # Errors
    /// The mark cannot be written durably.
    pub fn mark_removed(&self, left_over: &LeftOver) -> Result<(), FileError> {
        self.set_mark(REMOVED, &records::encode(left_over))
    }

    /// Without a sound mark, the member starts and learns of its removal again.
    pub fn left_over(&self) -> Option<LeftOver> {
        records::decode(&self.mark(REMOVED).ok()??)
    }
}
