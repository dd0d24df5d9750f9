//! Who may use how much.

pub mod coarse_clock;
pub mod memory;
pub mod open_files;
pub mod pace;
