//! Puts, as fast as possible or at a fixed rate.
//!
//! ```text
//! pacer thread ──due time──▶ one task per put ──▶ latency = answered - due
//! ```
//!
//! The load at a fixed rate is *open loop*: a put is sent at its due time, even if earlier ones have not been
//! answered. At 5,000 puts/s a pause of 100 ms in the server delays 500 puts, as it would for 500 independent
//! clients. A client that waits for each answer would only see one slow put.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use bytes::{BufMut as _, Bytes, BytesMut};
use metastore_proto::etcdserverpb::{PutRequest, PutResponse};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::client::{Connection, method};
use crate::latency::{Sample, Samples};
use crate::values::Values;

/// Concurrent puts at full speed.
const IN_FLIGHT: usize = 512;
const CONNECTIONS: usize = 16;
/// Puts are sent in bursts at this interval: a wake-up for each would cost more than the put.
const BURST: Duration = Duration::from_millis(1);
/// A value begins with a time.
const STAMP_BYTES: usize = 8;
/// A put that takes longer fails the run.
const PUT_TIMEOUT: Duration = Duration::from_secs(30);
/// Distributes consecutive puts over the whole key space.
const STRIDE: u64 = 2_654_435_761;

/// The keys and values of a benchmark.
#[derive(Clone)]
pub(crate) struct Data {
    /// The number of keys.
    pub(crate) keys: u64,
    folder: char,
    key_bytes: usize,
    values: Values,
}

impl Data {
    pub(crate) fn new(keys: u64, key_bytes: usize, values: Values) -> Data {
        let value_bytes = values.value_bytes();
        assert!(value_bytes >= STAMP_BYTES, "{value_bytes} bytes are too few for a time");
        Data { keys, folder: 'k', key_bytes, values }
    }

    /// The same with another number of keys.
    pub(crate) fn with_keys(&self, keys: u64) -> Data {
        Data { keys, ..self.clone() }
    }

    /// The same with another first letter of all keys.
    pub(crate) fn under(self, folder: char) -> Data {
        Data { folder, ..self }
    }

    /// A key. Keys have the order of their numbers.
    pub(crate) fn key(&self, number: u64) -> Bytes {
        format!("{}/{number:0width$}", self.folder, width = self.key_bytes - 2).into()
    }

    /// The end of the range of all keys.
    pub(crate) fn end(&self) -> Bytes {
        self.key(self.keys)
    }

    /// The size of all values.
    pub(crate) fn bytes(&self) -> u64 {
        self.keys * u64::try_from(self.values.value_bytes()).expect("64 bits")
    }

    /// A permutation of the keys: the key at position `turn`.
    pub(crate) fn scattered(&self, turn: u64) -> u64 {
        turn.wrapping_mul(STRIDE) % self.keys
    }

    /// A put without a time. Numbers behind the last key begin again.
    pub(crate) fn new_put(&self, number: u64) -> PutRequest {
        let (key, value) = (self.key(number % self.keys), self.values.next());
        PutRequest { key, value, ..PutRequest::default() }
    }

    /// A put whose value begins with `stamp` in nanoseconds.
    pub(crate) fn put(&self, number: u64, stamp: Duration) -> PutRequest {
        let text = self.values.next();
        let mut value = BytesMut::with_capacity(text.len());
        value.put_u64(u64::try_from(stamp.as_nanos()).expect("less than 500 years"));
        value.extend_from_slice(&text[STAMP_BYTES..]);
        PutRequest { key: self.key(number), value: value.freeze(), ..PutRequest::default() }
    }
}

async fn connect(address: SocketAddr) -> Result<Arc<[Connection]>> {
    let mut connections = Vec::with_capacity(CONNECTIONS);
    for _ in 0..CONNECTIONS {
        connections.push(Connection::open(address).await?);
    }
    Ok(connections.into())
}

/// Writes the first `turns` keys as fast as possible.
pub(crate) async fn put_all(
    address: SocketAddr,
    data: &Data,
    turns: u64,
    key_of: fn(&Data, u64) -> u64,
) -> Result<()> {
    let connections = connect(address).await?;
    let next = Arc::new(AtomicU64::new(0));
    let mut clients = JoinSet::new();
    for i in 0..IN_FLIGHT {
        let connection = connections[i % connections.len()].clone();
        let (data, next) = (data.clone(), next.clone());
        clients.spawn(async move {
            loop {
                let turn = next.fetch_add(1, Ordering::Relaxed);
                if turn >= turns {
                    return anyhow::Ok(());
                }
                let put = data.put(key_of(&data, turn), Duration::ZERO);
                connection.call::<PutResponse>(method::PUT, &put).await?;
            }
        });
    }
    while let Some(client) = clients.join_next().await {
        client??;
    }
    Ok(())
}

/// The order of the keys.
pub(crate) fn in_order(_data: &Data, turn: u64) -> u64 {
    turn
}

/// Puts at a fixed rate.
pub(crate) struct Paced<'a> {
    pub(crate) address: SocketAddr,
    pub(crate) data: &'a Data,
    /// Puts per second.
    pub(crate) rate: u64,
    pub(crate) lasting: Duration,
    /// The zero of the times in the values.
    pub(crate) epoch: Instant,
}

impl Paced<'_> {
    /// Sends the puts and returns their latencies since the due times.
    pub(crate) async fn run(&self) -> Result<Samples> {
        let connections = connect(self.address).await?;
        let mut due = pacer(self.rate, self.lasting);
        let mut puts: JoinSet<Result<Sample>> = JoinSet::new();
        let mut samples = Samples::default();
        let mut turn = 0;
        while let Some(Burst { at, count }) = due.recv().await {
            for _ in 0..count {
                let index = usize::try_from(turn).expect("64 bits") % connections.len();
                let connection = connections[index].clone();
                let put = self.data.put(self.data.scattered(turn), at - self.epoch);
                puts.spawn(async move {
                    let call = connection.call::<PutResponse>(method::PUT, &put);
                    tokio::time::timeout(PUT_TIMEOUT, call).await.context("a put timed out")??;
                    Ok(Sample { begin: at, latency: at.elapsed() })
                });
                turn += 1;
            }
            while let Some(put) = puts.try_join_next() {
                samples.push(put??);
            }
        }
        while let Some(put) = puts.join_next().await {
            samples.push(put??);
        }
        Ok(samples)
    }
}

/// Puts with the same due time.
struct Burst {
    at: Instant,
    count: u64,
}

/// Sends the bursts at their due times. It uses a thread, because the timers of the runtime are imprecise.
fn pacer(rate: u64, lasting: Duration) -> mpsc::UnboundedReceiver<Burst> {
    let (sender, receiver) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        let start = Instant::now();
        let (mut at, mut sent) = (start, 0);
        while at - start < lasting {
            at += BURST;
            if let Some(wait) = at.checked_duration_since(Instant::now()) {
                std::thread::sleep(wait);
            }
            let due = puts_due(rate, at - start);
            if sender.send(Burst { at, count: due - sent }).is_err() {
                return;
            }
            sent = due;
        }
    });
    receiver
}

/// The number of puts that are due after a time.
pub(crate) fn puts_due(rate: u64, after: Duration) -> u64 {
    rate * u64::try_from(after.as_micros()).expect("less than 500,000 years") / 1_000_000
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_bursts_have_the_exact_rate() {
        assert_eq!(puts_due(5000, Duration::from_millis(1)), 5);
        assert_eq!(puts_due(700, Duration::from_millis(1)), 0);
        assert_eq!(puts_due(700, Duration::from_secs(3)), 2100);
    }

    #[test]
    fn keys_have_the_order_of_their_numbers_and_are_before_the_end() {
        let data = Data::new(1000, 64, Values::like_objects(16));
        assert!(data.key(9) < data.key(10));
        assert!(data.key(999) < data.end());
        assert!(data.with_keys(10).key(10) >= data.with_keys(10).end());
        assert!(data.end() < data.clone().under('l').key(0));
        assert_eq!(data.key(7).len(), 64);
    }

    #[test]
    fn scattered_turns_visit_every_key() {
        let data = Data::new(20_000, 32, Values::like_objects(16));
        let visited: BTreeSet<u64> = (0..data.keys).map(|turn| data.scattered(turn)).collect();
        assert_eq!(visited.len(), 20_000);
    }
}
