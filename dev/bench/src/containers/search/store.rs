//! The requests of a search. The keys are numbered: fills add at the end, deletions take from the
//! beginning. A refusal for lack of memory is never a failure, except at the recovery.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, Error, Result, ensure};
use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::response_op::Response;
use metastore_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, DeleteRangeRequest, DeleteRangeResponse,
    LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, LeaseRevokeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, RangeStreamResponse, RequestOp, StatusRequest,
    StatusResponse, TxnRequest, TxnResponse,
};
use metastore_proto::metastore::v1::{KeyspaceCreateRequest, KeyspaceResponse};
use tokio::time::{Instant, sleep};

use super::shape::{Deletion, Shape};
use crate::client::{Connection, Rejection, method};
use crate::containers::dataset::prefix_range;
use crate::containers::retrying::{Client, Target, is_no_space, is_transient};
use crate::containers::watcher::Watcher;

const PREFIX: &str = "app/";
const TENANT: &str = "shop";
const LEASE_TTL_S: i64 = 36_000;

/// A fill has so many transactions in flight, each with at most so many puts and bytes.
const TRANSACTIONS: u64 = 8;
const PUTS_MAX: usize = 125;
const TRANSACTION_BYTES_MAX: usize = 64 << 10;
/// A fill ends after so many rounds in a row with a refusal.
const REFUSED_ROUNDS_MAX: u32 = 3;
/// More than any container of the search holds.
const PUTS_PER_FILL_MAX: u64 = 20_000_000;

const CHURN_ROUNDS: usize = 2;
/// A full member deletes at least some thousand keys after each compaction.
const COMPACTIONS_MAX: usize = 1000;
/// A client compacts before it tries smaller parts. So many keys fit after any compaction.
const PART_KEYS_MIN: u64 = 100;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Even a full member must serve a list of so many keys.
const PAGE_KEYS: i64 = 2000;
const SLOW_READERS: Readers =
    Readers { count: 6, calls: &[Call::Range], list_bytes: 1 << 20, window_bytes: 4 << 10 };
/// Their lists are small enough to be sent whole.
const MANY_READERS: Readers = Readers {
    count: 64,
    calls: &[Call::Range, Call::Txn, Call::RangeStream],
    list_bytes: 256 << 10,
    window_bytes: 64 << 10,
};

/// Clients that list at the same time, each on its own connection.
#[derive(Clone, Copy)]
struct Readers {
    count: usize,
    /// They use these in turn.
    calls: &'static [Call],
    /// The size of the keys and values of a list.
    list_bytes: usize,
    /// A reader makes the server wait for a round trip after so many bytes.
    window_bytes: u32,
}

#[derive(Clone, Copy)]
enum Call {
    Range,
    Txn,
    RangeStream,
}

pub(super) struct Store<'a> {
    target: &'a Target,
    shape: Shape,
    /// The member that gets the requests.
    pub(super) through: usize,
    /// No key outside of them exists.
    numbers: Range<u64>,
    lease: i64,
    has_used_up_quota: bool,
}

impl<'a> Store<'a> {
    pub(super) async fn create(target: &'a Target, shape: Shape) -> Result<Store<'a>> {
        if shape.is_tenant {
            let client = target.connect(0).await?;
            let request = KeyspaceCreateRequest { name: TENANT.to_owned(), settings: None };
            // A new cluster raises its format level first.
            let create = async || {
                client.connection.call::<KeyspaceResponse>(method::KEYSPACE_CREATE, &request).await
            };
            persist(target, create).await.context("create the keyspace")?;
        }
        Ok(Store { target, shape, through: 0, numbers: 0..0, lease: 1, has_used_up_quota: false })
    }

    pub(super) async fn count(&self) -> Result<i64> {
        let request = RangeRequest { count_only: true, ..prefix_range(PREFIX) };
        let response: RangeResponse = self.client().await?.call(method::RANGE, &request).await?;
        Ok(response.count)
    }

    /// The most that the manual counts as used for the end of the lease, which nobody can refuse.
    pub(super) async fn leased_bytes(&self) -> Result<usize> {
        let Shape { is_in_memory, key_bytes, leased_quarters, .. } = self.shape;
        let price_bytes = if is_in_memory { 170 + key_bytes } else { 64 };

        let keys = u64::try_from(self.count().await?)? * leased_quarters / 4;
        Ok(usize::try_from(keys)? * price_bytes)
    }

    pub(super) async fn fill(&mut self) -> Result<()> {
        let connection = self.client().await?.connection;
        let grant = LeaseGrantRequest { id: self.lease, ttl: LEASE_TTL_S };
        // It may exist, or the members may be full. Then the puts fail as well.
        let _ = connection.call::<LeaseGrantResponse>(method::LEASE_GRANT, &grant).await;

        let put_bytes = self.shape.key_bytes + self.shape.value_bytes;
        let keys = (TRANSACTION_BYTES_MAX / put_bytes).min(PUTS_MAX) as u64;
        let mut refused_rounds = 0;

        for round in 0..PUTS_PER_FILL_MAX / (TRANSACTIONS * keys) {
            if round % self.shape.versions == 0 {
                self.numbers.end += TRANSACTIONS * keys;
            }
            let ends = (0..TRANSACTIONS).map(|index| self.numbers.end - index * keys);
            let requests: Vec<_> = ends.map(|end| self.puts(end - keys..end)).collect();
            let calls = requests.iter().map(|it| connection.call::<TxnResponse>(method::TXN, it));

            match join_all(calls).await.into_iter().find_map(Result::err) {
                None => refused_rounds = 0,
                Some(error) if is_no_space(&error) || says(&error, "lease not found") => {
                    return self.note_quota().await;
                }
                Some(error) if !is_transient(&error) => return Err(error),
                Some(_) if refused_rounds + 1 == REFUSED_ROUNDS_MAX => return Ok(()),
                Some(_) => refused_rounds += 1,
            }
        }
        Err(Error::msg("the members never refuse"))
    }

    pub(super) async fn delete(&mut self, deletion: Deletion) -> Result<()> {
        let Deletion { percent, mut part, prev_kv, is_watched } = deletion;
        let client = self.client().await?;
        let end = self.numbers.start + (self.numbers.end - self.numbers.start) * percent / 100;
        let mut watcher = match is_watched {
            true => Some(Watcher::create(&self.client().await?, PREFIX, 0).await?),
            false => None,
        };

        while self.numbers.start < end && part >= PART_KEYS_MIN {
            let until = end.min(self.numbers.start.saturating_add(part));
            let range_end = self.key(until);
            let request = DeleteRangeRequest { key: PREFIX.into(), range_end, prev_kv };
            let call =
                client.connection.call::<DeleteRangeResponse>(method::DELETE_RANGE, &request);

            match call.await {
                Ok(response) => {
                    let previous_count = if prev_kv { response.deleted } else { 0 };
                    ensure!(
                        response.prev_kvs.len() as i64 == previous_count,
                        "prev_kv is not whole"
                    );
                    if let Some(watcher) = &mut watcher {
                        receive(watcher, response.deleted).await?;
                    }
                    self.numbers.start = until;
                }
                // It may have taken effect, so the watcher cannot be checked any more.
                Err(error) if is_transient(&error) => {
                    part = (until - self.numbers.start) / 4;
                    watcher.take_if(|_| !says(&error, "more memory"));
                }
                Err(error) => return Err(error.context("delete")),
            }
        }
        Ok(())
    }

    pub(super) async fn compact(&self) -> Result<()> {
        let client = self.client().await?;
        client.compact(client.revision().await?).await
    }

    pub(super) async fn revoke(&mut self) -> Result<()> {
        let request = LeaseRevokeRequest { id: self.lease };
        self.lease += 1;

        let client = self.client().await?;
        match client.call::<LeaseRevokeResponse>(method::LEASE_REVOKE, &request).await {
            Err(error) if !says(&error, "lease not found") => Err(error.context("revoke")),
            _ => Ok(()),
        }
    }

    /// Readers that never pause must all get their list: first a few slow ones, and then a crowd.
    pub(super) async fn read(&self) -> Result<()> {
        self.read_at_once(SLOW_READERS).await.context("slow readers")?;
        self.read_at_once(MANY_READERS).await.context("many readers")
    }

    async fn read_at_once(&self, readers: Readers) -> Result<()> {
        let calls = readers.calls.iter().cycle().take(readers.count);
        let served = Cell::new(0);

        try_join_all(calls.map(|call| self.list(readers, *call, &served))).await.map(drop)
    }

    /// Reads the first keys. If they need more memory than is free, it asks for fewer, as the manual
    /// says. If the member has no space for its connection, it connects again.
    async fn list(&self, readers: Readers, call: Call, served: &Cell<usize>) -> Result<()> {
        let address = self.target.addresses[self.through % self.target.addresses.len()];
        let mut limit =
            (readers.list_bytes / (self.shape.key_bytes + self.shape.value_bytes)) as i64;
        let mut kept = None;

        let attempt = async || {
            let connection = match kept.take() {
                Some(connection) => connection,
                None => {
                    let connection = Connection::open_with_window(address, readers.window_bytes);
                    self.wrap(connection.await?).connection
                }
            };

            let range = RangeRequest { limit, ..prefix_range(PREFIX) };
            let result = match call {
                Call::Range => connection.call(method::RANGE, &range).await,
                Call::Txn => list_in_transaction(&connection, range).await,
                Call::RangeStream => list_as_stream(&connection, range).await,
            };

            if let Err(error) = &result {
                kept = error.is::<Rejection>().then_some(connection);
                if says(error, "more memory") {
                    limit = (limit / 2).max(limit.min(PAGE_KEYS));
                }
            }
            result
        };

        let list = self.target.retry_among_others(served, attempt).await?;
        ensure!(list.kvs.len() as i64 == list.count.min(limit), "a list is not whole");
        Ok(())
    }

    pub(super) async fn churn(&mut self) -> Result<()> {
        for _ in 0..CHURN_ROUNDS {
            self.recover_data().await?;
            self.put_once().await?;
            self.fill().await?;
        }
        Ok(())
    }

    pub(super) async fn recover(&mut self) -> Result<()> {
        self.recover_data().await?;
        for member in 0..self.target.addresses.len() {
            self.through = member;
            self.put_once().await?;
            ensure!(self.count().await? == 0, "m{member} still has keys");
        }
        Ok(())
    }

    /// Deletes all keys in the parts that fit, as the manual says.
    async fn recover_data(&mut self) -> Result<()> {
        let all = Deletion { percent: 100, part: u64::MAX, prev_kv: false, is_watched: false };
        for _ in 0..COMPACTIONS_MAX {
            self.compact().await?;
            if self.numbers.is_empty() {
                return self.disarm_quota().await;
            }
            self.delete(all).await?;
        }
        Err(Error::msg("the keys cannot be deleted"))
    }

    /// Disarms the alarm of the quota, which long keys may reach before the memory is full.
    async fn disarm_quota(&mut self) -> Result<()> {
        if !std::mem::take(&mut self.has_used_up_quota) {
            return Ok(());
        }

        let client = self.target.connect(self.through).await?;
        for AlarmMember { member_id, alarm } in client.alarms().await? {
            let request = AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm };
            client.call::<AlarmResponse>(method::ALARM, &request).await?;
        }
        Ok(())
    }

    async fn note_quota(&mut self) -> Result<()> {
        let client = self.target.connect(self.through).await?;
        let status: StatusResponse = client.call(method::STATUS, &StatusRequest {}).await?;

        self.has_used_up_quota |= status.db_size_in_use >= status.db_size_quota / 100 * 99;
        Ok(())
    }

    /// The alarm of the memory clears itself.
    async fn put_once(&self) -> Result<()> {
        let connection = self.client().await?.connection;
        let request = PutRequest { key: "probe".into(), ..Default::default() };
        let put = async || connection.call::<PutResponse>(method::PUT, &request).await;
        persist(self.target, put).await.map(drop).context("put into the empty store")
    }

    async fn client(&self) -> Result<Client<'a>> {
        Ok(self.wrap(self.target.connect(self.through).await?.connection))
    }

    fn wrap(&self, connection: Connection) -> Client<'a> {
        let is_tenant = self.shape.is_tenant;
        let connection = if is_tenant { connection.in_keyspace(TENANT) } else { connection };
        Client { target: self.target, connection }
    }

    fn puts(&self, numbers: Range<u64>) -> TxnRequest {
        let value = Bytes::from(vec![b'v'; self.shape.value_bytes]);
        let put = |number: u64| {
            let lease = if number % 4 < self.shape.leased_quarters { self.lease } else { 0 };
            let put = PutRequest {
                key: self.key(number),
                value: value.clone(),
                lease,
                ..Default::default()
            };
            RequestOp { request: Some(Request::RequestPut(put)) }
        };
        TxnRequest { success: numbers.map(put).collect(), ..Default::default() }
    }

    /// Keys share nothing after their number.
    fn key(&self, number: u64) -> Bytes {
        let mut key = format!("{PREFIX}{number:09}/").into_bytes();
        let mut rng = fastrand::Rng::with_seed(number);
        key.resize_with(self.shape.key_bytes, || rng.alphanumeric() as u8);
        key.into()
    }
}

async fn list_in_transaction(
    connection: &Connection,
    range: RangeRequest,
) -> Result<RangeResponse> {
    let success = vec![RequestOp { request: Some(Request::RequestRange(range)) }];
    let request = TxnRequest { success, ..Default::default() };

    let mut response: TxnResponse = connection.call(method::TXN, &request).await?;
    match response.responses.pop().and_then(|it| it.response) {
        Some(Response::ResponseRange(list)) => Ok(list),
        _ => Err(Error::msg("a transaction lacks its list")),
    }
}

async fn list_as_stream(connection: &Connection, range: RangeRequest) -> Result<RangeResponse> {
    let mut responses = connection.begin(method::RANGE_STREAM, &range, true).await?;
    let mut list = RangeResponse::default();

    while let Some(RangeStreamResponse { range_response }) = responses.message().await? {
        let part = range_response.context("a message of the stream is empty")?;
        list.kvs.extend(part.kvs);
        list.count = part.count;
    }
    Ok(list)
}

async fn receive(watcher: &mut Watcher<'_>, count: i64) -> Result<()> {
    for _ in 0..count {
        let event = watcher.next().await.context("watch a deletion")?;
        ensure!(event.prev_kv.is_some(), "the event of a deletion lacks its previous value");
    }
    Ok(())
}

/// Repeats a request after any error.
async fn persist<T>(target: &Target, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + target.patience;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
            result => return result,
        }
    }
}

fn says(error: &Error, text: &str) -> bool {
    error.root_cause().to_string().contains(text)
}
