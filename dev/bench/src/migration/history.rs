//! Keys with a history, and its hashes.
//!
//! ```text
//! put all keys ─▶ put a twentieth again ─▶ compact ─▶ put a quarter again ─▶ delete a hundredth
//!                                                                   hash ─┘             hash ─┘
//! ```

use std::fmt;
use std::net::SocketAddr;

use anyhow::{Result, ensure};
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, HashKvRequest, HashKvResponse, RequestOp, TxnRequest,
    TxnResponse,
};
use tokio::task::JoinSet;

use crate::activity::{compact, revision};
use crate::client::{Connection, method};
use crate::load::{Data, in_order};

/// The puts of a transaction. etcd would need more than a minute for a million single puts.
const PUTS_PER_TXN: u64 = 100;
const TXNS_IN_FLIGHT_MAX: usize = 8;

/// The hashes of a store at some revisions.
pub(super) struct Hashes(Vec<Hash>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Hash {
    revision: i64,
    compact_revision: i64,
    value: u32,
}

/// Writes the history into an empty store.
pub(super) async fn write(address: SocketAddr, data: &Data) -> Result<Hashes> {
    let connection = Connection::open(address).await?;
    put(&connection, data, data.keys, in_order).await?;
    put(&connection, data, data.keys / 20, Data::scattered).await?;
    compact(&connection, data).await?;
    put(&connection, data, data.keys / 4, Data::scattered).await?;
    let before_deletion = revision(&connection, data).await?;
    let (key, range_end) = (data.key(0), data.key(data.keys / 100));
    let delete = DeleteRangeRequest { key, range_end, prev_kv: false };
    connection.call::<DeleteRangeResponse>(method::DELETE_RANGE, &delete).await?;
    let mut hashes = Vec::new();
    for revision in [before_deletion, before_deletion + 1] {
        hashes.push(hash(&connection, revision).await?);
    }
    Ok(Hashes(hashes))
}

impl Hashes {
    /// Fails unless this server has the same ones.
    pub(super) async fn compare(&self, address: SocketAddr) -> Result<()> {
        let connection = Connection::open(address).await?;
        for expected in &self.0 {
            let found = hash(&connection, expected.revision).await?;
            ensure!(found == *expected, "the data differs: {found:?} instead of {expected:?}");
        }
        Ok(())
    }
}

impl fmt::Display for Hashes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let revisions: Vec<String> = self.0.iter().map(|hash| hash.revision.to_string()).collect();
        f.write_str(&revisions.join(" and "))
    }
}

async fn hash(connection: &Connection, revision: i64) -> Result<Hash> {
    let found: HashKvResponse =
        connection.call(method::HASH_KV, &HashKvRequest { revision }).await?;
    Ok(Hash { revision, compact_revision: found.compact_revision, value: found.hash })
}

/// Writes the first `turns` keys in transactions.
async fn put(
    connection: &Connection,
    data: &Data,
    turns: u64,
    key_of: fn(&Data, u64) -> u64,
) -> Result<()> {
    let mut sent: JoinSet<Result<TxnResponse>> = JoinSet::new();
    for number in 0..turns.div_ceil(PUTS_PER_TXN) {
        if sent.len() == TXNS_IN_FLIGHT_MAX {
            sent.join_next().await.expect("some are in flight")??;
        }
        let first = number * PUTS_PER_TXN;
        let success = (first..turns.min(first + PUTS_PER_TXN)).map(|turn| RequestOp {
            request: Some(Request::RequestPut(data.new_put(key_of(data, turn)))),
        });
        let txn = TxnRequest { success: success.collect(), ..TxnRequest::default() };
        let connection = connection.clone();
        sent.spawn(async move { connection.call(method::TXN, &txn).await });
    }
    while let Some(txn) = sent.join_next().await {
        txn??;
    }
    Ok(())
}
