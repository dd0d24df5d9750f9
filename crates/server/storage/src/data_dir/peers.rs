//! The file `PEERS`: the [`KnownPeers`], for a startup that cannot read them from its state. It exists from format level 4 on, unless the
//! member has always been alone.

use std::path::Path;

use replication::known_peers::KnownPeers;

use super::DataDir;
use super::records::{self, Record};
use crate::files::{FileError, remove_durably};

pub(super) const PEERS: &str = "PEERS";

impl DataDir {
    /// Without a sound file, no members are known.
    pub fn known_peers(&self) -> KnownPeers {
        read(&self.home)
    }

    /// Records the members of a state, unless they or later ones are known.
    ///
    /// # Errors
    /// The file cannot be written. It is removed then, so that the member never votes with an old membership.
    pub fn update_peers(&self, new: &KnownPeers) -> Result<(), FileError> {
        if !self.known_peers().is_replaced_by(new) {
            return Ok(());
        }
        self.save_peers(new).or_else(|error| remove_durably(&self.home.join(PEERS)).and(Err(error)))
    }

    /// Records how far the members of a state have been.
    ///
    /// # Errors
    /// The file cannot be written. The old one stays: a member with a full disk needs it to give up
    /// its state.
    pub fn update_progress(&self, new: &KnownPeers) -> Result<(), FileError> {
        if self.known_peers().lacks_progress_of(new) { self.save_peers(new) } else { Ok(()) }
    }

    /// # Errors
    /// The file cannot be written durably.
    pub fn save_peers(&self, peers: &KnownPeers) -> Result<(), FileError> {
        records::write(&self.home.join(PEERS), peers)
    }
}

pub(super) fn read(home: &Path) -> KnownPeers {
    match records::read(&home.join(PEERS)) {
        Ok(Record::Sound(peers)) => peers,
        Ok(Record::Missing | Record::Damaged) | Err(_) => KnownPeers::default(),
    }
}
