//! Tests that the real binary loses no data when it is killed, its files are damaged or its disk is full.
//!
//! ```text
//! kills      clients write ─▶ kill -9 ─▶ start ─▶ compare history, keys and leases ─▶ repeat
//! damage     stop ─▶ change files ─▶ start: all data, a prefix of it, or an error with the reason
//! offline    damage the log ─▶ save what precedes it ─▶ a new cluster
//! encryption keys, their rotation, and a search for clear text in all files
//! engine_files   the same for the files of RocksDB
//! full_disk  a small disk ─▶ fill it ─▶ NOSPACE ─▶ free space ─▶ write again
//! ```
//!
//! [`oracle::Oracle`] and [`leases::LeaseOracle`] decide what is correct. They have their own tests, which
//! show that they find violations.
//!
//! After `kill -9` the kernel still has all written data, synced or not. Power failures are tested on a
//! simulated disk.

mod damage;
mod encryption;
#[cfg(feature = "rocksdb")]
mod engine_files;
mod file_systems;
#[cfg(feature = "rocksdb")]
mod full_defrag;
mod full_disk;
mod keyspace;
mod kills;
mod leases;
mod load;
mod member;
mod offline;
mod oracle;
mod oracle_tests;
mod requests;
mod steps;
mod verify;
