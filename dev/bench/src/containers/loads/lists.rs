//! Lists more than half the container in every order, also inside transactions.

use anyhow::{Context as _, Result, bail, ensure};
use metastore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::response_op::Response;
use metastore_proto::etcdserverpb::{RangeRequest, RangeResponse, TxnRequest, TxnResponse};
use metastore_proto::mvccpb::KeyValue;

use super::{LARGE_VALUES, Run, batch_count, list_in_pages, operation, put, put_all};
use crate::client::method;
use crate::containers::dataset::{Pairs, WrongData, prefix_range, verify_pairs, verify_subset};
use crate::containers::retrying::Client;

const PREFIX: &str = "jobs/";
const KEYS: usize = LARGE_VALUES / 16 * 9;
/// One in so many keys is created early and then rewritten, so that all orders differ.
const REWRITTEN_INTERVAL: usize = 32;
const LIMIT: i64 = 10;

/// The orders of the complete lists. The opposite orders have a limit, which halves the traffic.
const ORDERS: [(SortTarget, SortOrder); 5] = [
    (SortTarget::Mod, SortOrder::Descend),
    (SortTarget::Create, SortOrder::Ascend),
    (SortTarget::Version, SortOrder::Descend),
    (SortTarget::Value, SortOrder::Ascend),
    (SortTarget::Key, SortOrder::Ascend),
];

pub(super) async fn run(run: &Run<'_>, client: &Client<'_>) -> Result<()> {
    let early = run.small_pairs(PREFIX, KEYS).into_iter().step_by(REWRITTEN_INTERVAL);
    put_all(client, &early.collect()).await?;
    let pairs = run.large_pairs(PREFIX, KEYS);
    put_all(client, &pairs).await?;

    let pages = RangeRequest { limit: batch_count(&pairs).try_into()?, ..prefix_range(PREFIX) };
    let mut stored = list_in_pages(client, pages).await?;
    verify_pairs(&stored, &pairs)?;

    let lowest = sorted(SortTarget::Value, SortOrder::Ascend, 1);
    for writes in [Pairs::new(), run.small_pairs("taken/", 1)] {
        let found = list_in_transaction(client, &lowest, &writes).await;
        let found = found.with_context(|| format!("a transaction with {} puts", writes.len()))?;
        verify_subset(&found, &pairs)?;
        verify_order(&found, &lowest, &mut stored)?;
        run.verify("taken/", &writes).await?;
    }

    let limited = ORDERS.map(|(target, order)| match order {
        SortOrder::Descend => sorted(target, SortOrder::Ascend, LIMIT),
        _ => sorted(target, SortOrder::Descend, LIMIT),
    });
    let complete = ORDERS.map(|(target, order)| sorted(target, order, 0));
    for request in limited.iter().chain(&complete) {
        let list = client.call::<RangeResponse>(method::RANGE, request).await;
        let found = list.with_context(|| describe(request))?.kvs;
        verify_subset(&found, &pairs)?;
        verify_order(&found, request, &mut stored)?;
    }
    Ok(())
}

async fn list_in_transaction(
    client: &Client<'_>,
    list: &RangeRequest,
    writes: &Pairs,
) -> Result<Vec<KeyValue>> {
    let puts = writes.iter().map(|(key, value)| Request::RequestPut(put(key, value)));
    let success = puts.chain([Request::RequestRange(list.clone())]).map(operation).collect();
    let request = TxnRequest { success, ..Default::default() };

    let mut response: TxnResponse = client.call(method::TXN, &request).await?;
    match response.responses.pop().and_then(|last| last.response) {
        Some(Response::ResponseRange(list)) => Ok(list.kvs),
        _ => bail!(WrongData("a transaction has not returned its list".into())),
    }
}

/// Pairs that are equal in the sorted field may come in any order.
fn verify_order(found: &[KeyValue], request: &RangeRequest, stored: &mut [KeyValue]) -> Result<()> {
    let compare = |left: &KeyValue, right: &KeyValue| match request.sort_target() {
        SortTarget::Key => left.key.cmp(&right.key),
        SortTarget::Version => left.version.cmp(&right.version),
        SortTarget::Create => left.create_revision.cmp(&right.create_revision),
        SortTarget::Mod => left.mod_revision.cmp(&right.mod_revision),
        SortTarget::Value => left.value.cmp(&right.value),
    };
    stored.sort_by(compare);
    if request.sort_order() == SortOrder::Descend {
        stored.reverse();
    }

    let count = if request.limit == 0 { stored.len() } else { request.limit.try_into()? };
    let is_sorted = found.iter().zip(&*stored).all(|(left, right)| compare(left, right).is_eq());
    ensure!(found.len() == count && is_sorted, WrongData(describe(request)));
    Ok(())
}

fn sorted(target: SortTarget, order: SortOrder, limit: i64) -> RangeRequest {
    RangeRequest {
        sort_target: target.into(),
        sort_order: order.into(),
        limit,
        ..prefix_range(PREFIX)
    }
}

fn describe(list: &RangeRequest) -> String {
    format!("the list by {:?}, {:?}, limit {}", list.sort_target(), list.sort_order(), list.limit)
}

#[test]
fn a_list_that_is_short_or_out_of_order_is_found() {
    let pair = |mod_revision| KeyValue { mod_revision, ..Default::default() };
    let request = sorted(SortTarget::Mod, SortOrder::Descend, 2);
    let verify = |found: &[KeyValue]| verify_order(found, &request, &mut [1, 3, 2].map(pair));

    assert!(verify(&[3, 2].map(pair)).is_ok());
    assert!(verify(&[2, 3].map(pair)).is_err());
    assert!(verify(&[2, 1].map(pair)).is_err());
    assert!(verify(&[pair(3)]).is_err());
}
