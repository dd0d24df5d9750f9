//! Keeps the files of an engine sound and small.

use std::sync::atomic::AtomicBool;

use anyhow::Result;
use state::LogIndex;
use state::engine::EngineError;
use storage::read_back::{Damage, Throttle};

pub trait Upkeep: Send + Sync {
    /// Reads the files from the disk, and returns the damaged ones that a rewrite of the state
    /// replaces.
    ///
    /// # Errors
    /// They cannot be read for another reason than damage.
    fn read_back(&self, throttle: Throttle<'_>) -> Result<Vec<Damage>>;

    /// Damage that any read has found in a file whose contents are not in memory.
    fn damage(&self) -> Option<&Damage> {
        None
    }

    /// Carries out [`replication::disk_space::Remedy::Shrink`]. Returns an entry, at most
    /// `applied`, up to which a startup needs no log.
    ///
    /// # Errors
    /// The files cannot be read or removed.
    fn shrink(&self, applied: LogIndex, is_cancelled: &AtomicBool) -> Result<LogIndex>;

    /// Whether the files have so much garbage that [`Upkeep::clean`] is worthwhile, however much
    /// space is free.
    fn is_cleaning_due(&self, _data_bytes: u64) -> bool {
        false
    }

    /// Makes that due for any amount of garbage.
    fn request_cleaning(&self) {}

    /// Rewrites some files without their garbage.
    ///
    /// # Errors
    /// The files cannot be listed.
    fn clean(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// Rewrites all files without their garbage. Takes as long as reading and writing all data.
    ///
    /// # Errors
    /// The files cannot be written.
    fn defragment(&self) -> Result<(), EngineError> {
        Ok(())
    }
}
