//! Tests of a member as a process.
//!
//! | module | what it tests |
//! |---|---|
//! | [`process`] | startup, shutdown, signals, listeners and files of a member |
//! | [`knobs`] | the effect of single flags |
//! | [`crash`] | no loss of data after kills, damage and full disks |

mod crash;
mod knobs;
mod process;
