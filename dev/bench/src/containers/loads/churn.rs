//! Creates, updates and deletes objects as Kubernetes does, under a watch and with compactions.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use metastore_proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::{
    Compare, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};

use super::{Run, concurrently, delete_prefix, operation, put};
use crate::client::method;
use crate::containers::dataset::{Pairs, WrongData, key, verify_pairs};
use crate::containers::retrying::Client;
use crate::containers::watcher::Watcher;

const PREFIX: &str = "registry/";
/// The objects under this prefix are deleted after each round.
const JOBS_PREFIX: &str = "registry/jobs/";
/// Each thread of a member with 96 cores gets a connection.
const CONNECTIONS: usize = 96;
const ROUNDS: usize = 24;
const PODS: usize = 400;
const JOBS: usize = 16;
/// Large objects of varying size make the buffers and the allocator of each thread grow.
const CONFIG_MAPS: usize = 4;
/// So many of the largest objects have the size of the container.
const LARGEST_VALUES: usize = 512;
/// Kubernetes accepts no larger config map.
const VALUE_BYTES_MAX: usize = 1 << 20;

pub(super) async fn run(run: &Run<'_>, client: &Client<'_>) -> Result<()> {
    let writers = concurrently((0..CONNECTIONS).map(|index| run.target.connect(index))).await?;
    let mut watcher = Watcher::create(client, PREFIX, 0).await?;
    let mut revisions = BTreeMap::new();
    let mut objects = Pairs::new();

    for round in 0..ROUNDS {
        let revision_before = client.revision().await?;
        let jobs = run.small_pairs(JOBS_PREFIX, JOBS);
        objects = lasting_objects(run, round);
        objects.extend(jobs.clone());

        let writers = writers.iter().cycle().skip(round * CONFIG_MAPS);
        let updates = objects.iter().zip(writers).map(|((key, value), writer)| {
            update(writer, key, value, revisions.get(key).copied().unwrap_or(0))
        });
        let watching = async {
            let mut seen = Vec::new();
            while seen.len() < objects.len() {
                seen.push(watcher.next().await?.kv.unwrap_or_default());
            }
            Ok(seen)
        };
        let (_, seen) = tokio::try_join!(concurrently(updates), watching)?;
        verify_pairs(&seen, &objects)?;

        delete_prefix(client, JOBS_PREFIX, false).await?;
        watcher.expect_deletions(&jobs).await?;
        objects.retain(|key, _| !jobs.contains_key(key));
        revisions = seen.into_iter().map(|pair| (pair.key, pair.mod_revision)).collect();
        revisions.retain(|key, _| objects.contains_key(key));

        client.compact(revision_before).await?;
    }
    run.verify(PREFIX, &objects).await
}

fn lasting_objects(run: &Run<'_>, round: usize) -> Pairs {
    let mut objects = run.small_pairs("registry/pods/", PODS);
    let value_bytes_max = VALUE_BYTES_MAX.min(run.container_bytes / LARGEST_VALUES);
    for index in 0..CONFIG_MAPS {
        let value = run.dataset.value(value_bytes_max / (1 + (round + index) % CONFIG_MAPS));
        objects.insert(key("registry/configmaps/", index), value);
    }
    objects
}

/// Writes the value if the key still has this revision.
async fn update(client: &Client<'_>, key: &Bytes, value: &Bytes, revision: i64) -> Result<()> {
    let compare = Compare {
        key: key.clone(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Default::default()
    };
    let success = vec![operation(Request::RequestPut(put(key, value)))];
    let request = TxnRequest { compare: vec![compare], success, failure: Vec::new() };
    let response: TxnResponse = client.call(method::TXN, &request).await.context("update")?;

    // The comparison fails rightly only if an earlier attempt has taken effect.
    if !response.succeeded {
        let request = RangeRequest { key: key.clone(), ..Default::default() };
        let stored: RangeResponse = client.call(method::RANGE, &request).await?;
        let is_written = stored.kvs.iter().any(|pair| pair.value == value);
        ensure!(is_written, WrongData(format!("the revision of {key:?}")));
    }
    Ok(())
}
