//! What the shell does with an engine, apart from reading and writing its data.
//!
//! An engine only reports and carries out. [`replication::save_schedule`] and
//! [`replication::disk_space`] decide.

mod disk_needs;
mod memory_use;
mod save_method;
mod upkeep;

use std::sync::Arc;

pub(crate) use self::disk_needs::DiskNeeds;
pub(crate) use self::memory_use::MemoryUse;
pub(crate) use self::save_method::{AppliedState, SaveMethod};
pub use self::upkeep::Upkeep;

/// The four sides of one engine.
#[derive(Clone)]
pub struct EngineControls {
    pub(crate) saving: Arc<dyn SaveMethod>,
    pub(crate) disk: Arc<dyn DiskNeeds>,
    pub upkeep: Arc<dyn Upkeep>,
    pub(crate) memory: Arc<dyn MemoryUse>,
}

impl EngineControls {
    pub(crate) fn of<T>(engine: Arc<T>) -> EngineControls
    where
        T: SaveMethod + DiskNeeds + Upkeep + MemoryUse + 'static,
    {
        EngineControls {
            saving: engine.clone(),
            disk: engine.clone(),
            upkeep: engine.clone(),
            memory: engine,
        }
    }
}
