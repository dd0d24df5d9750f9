//! The numbered keys of a load, and the requests for them.

use std::sync::Arc;

use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;

use crate::{Connection, Error, Values};

/// The keys of a range, and of a batch.
pub(crate) const REQUEST_KEYS: u32 = 100;
/// Below the size limit of a server without flags.
const BATCH_BYTES_MAX: usize = 512 * 1024;

#[derive(Clone)]
pub(crate) struct Keys {
    pub(crate) prefix: Arc<str>,
    /// Part of the keys that only one client may write: several programs may share a prefix.
    pub(crate) run: u32,
    pub(crate) count: u32,
    pub(crate) values: Values,
}

impl Keys {
    pub(crate) fn new(prefix: &str, count: u32, values: Values) -> Keys {
        Keys { prefix: prefix.into(), run: fastrand::u32(..), count, values }
    }

    pub(crate) fn key(&self, index: u32) -> Bytes {
        format!("{}{index:010}", self.prefix).into()
    }

    pub(crate) fn put(&self, key: Bytes) -> pb::PutRequest {
        pb::PutRequest { key, value: self.values.next(), ..Default::default() }
    }

    pub(crate) fn range(&self, first: u32, end: u32) -> pb::RangeRequest {
        pb::RangeRequest { key: self.key(first), range_end: self.key(end), ..Default::default() }
    }

    pub(crate) fn all(&self) -> pb::RangeRequest {
        self.range(0, self.count)
    }

    /// Puts of some keys from `first` on: at least one, unless that is the end.
    pub(crate) fn batch(&self, first: u32) -> Vec<pb::PutRequest> {
        let fitting = BATCH_BYTES_MAX / self.values.value_bytes().max(1);
        let count = u32::try_from(fitting).unwrap_or(u32::MAX).clamp(1, REQUEST_KEYS);
        let end = first.saturating_add(count).min(self.count);
        (first..end).map(|index| self.put(self.key(index))).collect()
    }

    pub(crate) async fn write_all(&self, connection: &impl Connection) -> Result<(), Error> {
        let mut first = 0;
        while first < self.count {
            let batch = self.batch(first);
            first += u32::try_from(batch.len()).expect("at most 100");
            connection.put_all(batch).await?;
        }
        Ok(())
    }
}

/// A transaction that makes the put if a field of its key compares as given.
pub(crate) fn put_if(
    field: pb::compare::TargetUnion,
    result: pb::compare::CompareResult,
    put: pb::PutRequest,
) -> pb::TxnRequest {
    use pb::compare::{CompareTarget, TargetUnion};
    let target = match field {
        TargetUnion::Version(_) => CompareTarget::Version,
        TargetUnion::CreateRevision(_) => CompareTarget::Create,
        TargetUnion::ModRevision(_) => CompareTarget::Mod,
        TargetUnion::Value(_) => CompareTarget::Value,
        TargetUnion::Lease(_) => CompareTarget::Lease,
    };
    let compare = pb::Compare {
        result: result.into(),
        target: target.into(),
        key: put.key.clone(),
        target_union: Some(field),
        ..Default::default()
    };
    let put = pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) };
    pb::TxnRequest { compare: vec![compare], success: vec![put], failure: Vec::new() }
}

#[test]
fn a_batch_fits_a_request_and_ends_with_the_keys() {
    let batch_keys =
        |bytes, first| Keys::new("p", 150, Values::incompressible(bytes)).batch(first).len();
    assert_eq!([batch_keys(0, 0), batch_keys(0, 100), batch_keys(100_000, 0)], [100, 50, 5]);
    assert_eq!(batch_keys(5 << 20, 0), 1);
}
