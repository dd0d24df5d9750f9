//! Everything between the settings and a running member. [`start_plan`] decides; this module looks, asks, and carries steps out.
//!
//! | file | job |
//! |---|---|
//! | [`steps`] | [`Startup`]: what the process knows so far, and the steps |
//! | `inspection`, [`log`], `saved_state` | reads the flags and the files, also for the offline commands |
//! | [`place`] | waits, and responds to the others meanwhile |
//! | `bootstrap` | founds a cluster |
//! | `directory` | creates the directory and the log of a member |
//! | `engine_choice`, `conversion` | the engine of a new directory, and the change to another one |
//! | [`open`], `load` | loads the data, and starts the core thread |
//! | `ready` | publishes the member |
//! | `disk_room` | fits the files to a small volume, and makes room on a full one |
//! | [`repair`] | what a running member does about its files |
//! | [`encryption_key`] | reads the operator's key |
//! | `rejoin` | moves the files of an earlier epoch away |
//! | [`rebuild`] | `--rebuild`: replaces the data by that of the leader |

mod bootstrap;
mod conversion;
mod directory;
mod disk_room;
pub mod encryption_key;
mod engine_choice;
mod inspection;
#[cfg(feature = "rocksdb")]
mod large_defaults;
mod load;
pub mod log;
pub mod open;
pub mod place;
mod ready;
pub mod rebuild;
mod rejoin;
pub mod repair;
mod saved_state;
pub mod steps;
#[cfg(test)]
mod tests;

pub use load::SOLE_VOTER_WAIT_MS;
use std::sync::Arc;

use config::Config;
use storage::data_dir::{DataDir, Location};

pub use inspection::{LogFault, read_log};
pub use place::USE_OTHER_MEMBER;
pub use saved_state::SavedState;
pub use steps::Startup;

/// `--data-dir` and `--wal-dir`.
pub fn location(config: &Config) -> Location<'_> {
    Location { path: &config.data_dir, log_folder: config.log_dir.as_deref() }
}

/// The directory, while no member runs in it.
fn exclusive(data_dir: &mut Arc<DataDir>) -> &mut DataDir {
    Arc::get_mut(data_dir).expect("no member uses the directory")
}
