//! The file `OBJECTIONS` in a data directory without a member: who has said that it has data. It blocks only a bootstrap.
//!
//! It is outside of `member/`, which scripts take for data.

use std::collections::BTreeSet;

use prost::Message;
use state::ClusterId;

use super::Location;
use super::records::{self, Record};
use crate::files::{FileError, create_dir, remove_durably};

const OBJECTIONS: &str = "OBJECTIONS";

#[derive(Message)]
struct Content {
    /// The cluster that the flags would have bootstrapped. A new token begins another one on purpose.
    #[prost(fixed64, tag = "1")]
    cluster: u64,
    #[prost(string, repeated, tag = "2")]
    urls: Vec<String>,
}

impl Location<'_> {
    /// The peer URLs that object to a bootstrap of this cluster; `None` if the file is damaged, so that any of them may.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn objections(self, cluster: ClusterId) -> Result<Option<BTreeSet<String>>, FileError> {
        if !self.path.is_dir() {
            return Ok(Some(BTreeSet::new()));
        }
        Ok(match records::read(&self.path.join(OBJECTIONS))? {
            Record::Sound(Content { cluster: found, urls }) if found == cluster.0 => {
                Some(urls.into_iter().collect())
            }
            Record::Sound(_) | Record::Missing => Some(BTreeSet::new()),
            Record::Damaged => None,
        })
    }

    /// # Errors
    /// The file cannot be written durably.
    pub fn save_objections(
        self,
        cluster: ClusterId,
        urls: &BTreeSet<String>,
    ) -> Result<(), FileError> {
        create_dir(self.path)?;
        records::write(
            &self.path.join(OBJECTIONS),
            &Content { cluster: cluster.0, urls: urls.iter().cloned().collect() },
        )
    }

    /// # Errors
    /// The file cannot be removed.
    pub fn remove_objections(self) -> Result<(), FileError> {
        remove_durably(&self.path.join(OBJECTIONS))
    }
}
