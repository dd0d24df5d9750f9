//! What a cluster can spare, and the steps of the commands that change it. The command line
//! carries the steps out.

pub mod health;
pub mod members;
pub mod region_switch;
pub mod rollout;
pub mod stops;
pub mod survival;
