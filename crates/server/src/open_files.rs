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

use rustix::process::{Resource, getrlimit};

use crate::config::{Config, Engine};
use crate::limits::{
    FILES_PER_LISTENER, FILES_PER_THREAD, FILES_RESERVED, FILES_UNLIMITED, PEER_CONNECTIONS_MAX,
    PEER_CONNECTIONS_MIN, TABLE_FILES_MAX, TABLE_FILES_MIN,
};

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
        let limit = getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok());
        FileShares::of(limit.unwrap_or(usize::MAX).min(FILES_UNLIMITED), config)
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

fn reserved(config: &Config) -> usize {
    let listen = &config.listen;
    let kinds = [&listen.client, &listen.http, &listen.peer, &listen.metrics];
    let listeners: usize = kinds.map(Vec::len).iter().sum();
    // Each connection thread has a thread for TLS handshakes as well.
    let threads = 2 * connection_threads(config);
    FILES_RESERVED + FILES_PER_THREAD * threads + FILES_PER_LISTENER * listeners
}

/// The number of threads that serve clients.
pub fn connection_threads(config: &Config) -> usize {
    config.threads.clients.or(std::thread::available_parallelism().ok()).map_or(1, usize::from)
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
