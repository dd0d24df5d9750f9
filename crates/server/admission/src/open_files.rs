//! Divides the limit on open files, so that connections cannot take the descriptors that the data needs.
//!
//! ```text
//! limit ─┬▶ reserved: log, snapshots, backups, audit, connections to members, threads, listening sockets
//!        ├▶ tables of RocksDB: an eighth of the rest, twice, because a snapshot is installed while the old data is read
//!        └▶ connections ─┬▶ from members: an eighth
//!                        └▶ from clients and monitoring
//! ```
//!
//! It only computes the shares: the listeners and RocksDB enforce them.

use std::num::NonZeroUsize;
use std::ops::RangeInclusive;

use config::{Config, Engine};
use rustix::process::{Resource, getrlimit};

use crate::shares::{CONNECTION_BYTES, Shares};

/// Connections that other members may have open to one address of this member. Each has two, and more for snapshots and
/// hashes; the rest is for tools that ask for versions and members.
pub const PEER_CONNECTIONS_MAX: usize = 512;

/// The same under a low limit on open files: enough for a cluster of seven.
const PEER_CONNECTIONS_MIN: usize = 16;

/// Open files for the log, snapshots, backups, the audit log, connections to members, and the files that RocksDB writes and
/// merges; etcd's number.
const FILES_RESERVED: usize = 150;

/// Open files of the runtime of a thread: two for its poller, and one each for wake-ups and signals.
const FILES_PER_THREAD: usize = 4;

/// A listening socket, and the accepted connection that waits for a slot.
const FILES_PER_LISTENER: usize = 2;

/// Open files if the process may open as many as it likes.
const FILES_UNLIMITED: usize = 1 << 20;

/// Table files that RocksDB keeps open. It accepts no lower number.
const TABLE_FILES_MIN: usize = 20;

/// The most table files that RocksDB keeps open: 256 GiB of data. With more files, a look-up may have to open one again.
const TABLE_FILES_MAX: usize = 4096;

/// How many files each part of the member may open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileShares {
    /// Table files of one RocksDB database.
    pub tables: usize,
    /// Connections to each address of `--listen-peer-urls`.
    pub peer_connections: usize,
    /// Connections to all other addresses together.
    pub client_connections: usize,
}

impl FileShares {
    /// The shares of the present limit of the process.
    pub fn new(config: &Config) -> FileShares {
        FileShares::of(files_max(), config)
    }

    fn of(limit: usize, config: &Config) -> FileShares {
        let rest = limit.saturating_sub(reserved(config));
        let tables = match config.engine == Engine::Memory {
            true => 0,
            false => (rest / 8).clamp(TABLE_FILES_MIN, TABLE_FILES_MAX),
        };
        let connections = rest.saturating_sub(2 * tables);
        let addresses = config.listen.peer.len().max(1);
        let peer_connections =
            (connections / 8 / addresses).clamp(PEER_CONNECTIONS_MIN, PEER_CONNECTIONS_MAX);
        let client_connections = connections.saturating_sub(addresses * peer_connections).max(1);
        FileShares { tables, peer_connections, client_connections }
    }
}

impl Shares {
    /// The connections of clients and monitoring, within the limit on open files: `--max-connections`, or else from their share up to
    /// half of the memory, as far as that is free.
    pub fn connection_counts(&self, config: &Config) -> RangeInclusive<usize> {
        let files = FileShares::new(config).client_connections;
        let count = |share| config.limits.connections.map_or(share, NonZeroUsize::get).min(files);
        let half = self.limit.unwrap_or(u64::MAX) / 2 / CONNECTION_BYTES;
        count(self.connections)..=count(usize::try_from(half).unwrap_or(usize::MAX))
    }
}

fn files_max() -> usize {
    let limit = getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok());
    limit.unwrap_or(usize::MAX).min(FILES_UNLIMITED)
}

fn reserved(config: &Config) -> usize {
    let listen = &config.listen;
    let kinds = [&listen.client, &listen.http, &listen.peer, &listen.metrics];
    let listeners: usize = kinds.map(Vec::len).iter().sum();
    FILES_RESERVED + FILES_PER_THREAD * connection_threads(config) + FILES_PER_LISTENER * listeners
}

/// The number of threads that serve clients.
pub fn connection_threads(config: &Config) -> usize {
    let cores = || Shares::new(&config.limits).cores();
    config.threads.clients.map_or_else(|| default_threads(cores(), files_max()), usize::from)
}

/// One for each core, as long as they take at most an eighth of the files.
fn default_threads(cores: usize, files_max: usize) -> usize {
    cores.min(files_max / 8 / FILES_PER_THREAD).max(1)
}

#[test]
fn many_cores_leave_files_for_clients() {
    assert_eq!((default_threads(128, 1024), default_threads(128, 65_536)), (32, 128));
    let config = Config::from_flags(&["--client-threads=128"]).expect("good flags").config;
    assert!(FileShares::of(1024, &config).client_connections > 100);
}

#[test]
fn the_shares_never_exceed_the_limit() {
    let engines = if cfg!(feature = "rocksdb") { &["memory", "rocksdb"][..] } else { &["memory"] };
    let peers = "--listen-peer-urls=http://127.0.0.1:1,http://127.0.0.1:2,http://127.0.0.1:3";
    for engine in engines {
        let flags = [&format!("--engine={engine}"), peers, "--client-threads=16"];
        let config = Config::from_flags(&flags).expect("good flags").config;
        for limit in [400, 600, 1024, 4096, 65_536, FILES_UNLIMITED] {
            let shares = FileShares::of(limit, &config);
            let connections = 3 * shares.peer_connections + shares.client_connections;
            assert_eq!(reserved(&config) + 2 * shares.tables + connections, limit, "{shares:?}");
        }
    }
}
