//! Tests of the programs of this build, as processes. They link no crate of the server.
//!
//! | module | what it tests |
//! |---|---|
//! | [`process`] | startup, shutdown, signals, listeners and files of a member |
//! | [`knobs`] | the effect of single flags |
//! | [`crash`] | no loss of data after kills, damage and full disks |
//! | [`cluster`] | clusters under load, with faults |
//! | [`drill`] | seeded sequences of operations, mistakes and disasters |
//! | [`compat`] | sessions of etcdctl, migrations, the commands of the documentation, the files in `deploy` |
//! | [`pods`] | installs and upgrades of the Helm chart, with its pods as processes |
//! | [`differential`] | random requests, compared with etcd |
//! | [`conformance`] | etcd's own end-to-end tests |
//! | [`clients`] | client libraries in other languages |
//! | [`ctl`] | the command line |
//! | [`console`] | the web pages, in a browser |
//!
//! With `--workspace`, cargo builds the programs first:
//!
//! ```sh
//! cargo nextest run --workspace --features rocksdb -E 'package(e2e) & test(/^crash::/)'
//! ```

mod binaries;
mod browser;
mod clients;
mod cluster;
mod compat;
mod conformance;
mod console;
mod container;
mod crash;
mod ctl;
mod differential;
mod drill;
mod knobs;
mod pods;
mod process;
mod small_disk;
