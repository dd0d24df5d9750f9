//! The simulator: the product's own machines on simulated disks, networks and clocks that fail, driven by one seed.
//!
//! | module | what runs | what is simulated |
//! |---|---|---|
//! | [`cluster`] | `Consensus` and `Applier` of whole clusters | everything else: disks, network, clocks, clients |
//! | [`cluster::startups`] | the same, started through [`start_plan::decide`] | volumes, mounts, addresses, the operator |
//! | [`takeover`] | the protocol by which swapped members take over from etcd | etcd, the operator, kills |
//! | [`places`] | the decisions of processes that are no members | the consensus, volumes, changes of the size |
//!
//! [`checks`] has the promises that must hold, and `docs/simulator.md` explains how to use it.
//!
//! One thread, no clock, and no random numbers except those of the seed: a failed run can be repeated with
//! the seed that it prints. Everything around the machine is simulated; the machine itself is not changed.

pub mod checks;
pub mod cluster;
pub mod disk;
pub mod places;
pub mod shrink;
pub mod takeover;
