//! A write is applied as a whole and at most once, and its result tells the truth about that.

use std::ops::RangeInclusive;

use metastore_client::concurrency::{Isolation, Stm};
use metastore_client::{BatchGet, BatchPut, Error, Put};

use super::cancel::EveryWait;
use super::{Run, persist};

#[derive(Clone, Copy)]
pub(super) enum Style {
    Loop,
    Closure,
}

/// How often a write may be applied after this result. `None` means that it was cancelled.
fn allowed<T>(result: Option<Result<T, Error>>) -> RangeInclusive<i64> {
    match result {
        Some(Ok(_)) => 1..=1,
        Some(Err(error)) if !error.may_have_been_executed() => 0..=0,
        _ => 0..=1,
    }
}

/// Each transfer moves 1 from the bank to an account of its own.
pub(super) async fn transfers(run: Run, style: Style) {
    let (first, second) = tokio::join!(teller(&run, style, "a"), teller(&run, style, "b"));

    let snapshot = run.direct.get(metastore_client::KeyRange::all()).await.unwrap().kvs;
    let balance = |kv: &metastore_client::KeyValue| kv.value_str().parse::<i64>().unwrap();
    assert_eq!(snapshot.iter().map(balance).sum::<i64>(), 0, "the total has changed");

    for (account, allowed) in first.into_iter().chain(second) {
        let applied = snapshot.iter().find(|kv| kv.key == account).map_or(0, balance);
        assert!(allowed.contains(&applied), "{account} got {applied} instead of {allowed:?}");
    }
}

async fn teller(run: &Run, style: Style, name: &str) -> Vec<(String, RangeInclusive<i64>)> {
    let mut stm = run.client.stm(Isolation::default());
    let [mut reading, mut committing] = <[EveryWait; 2]>::default();
    let mut transfers = Vec::new();

    loop {
        let account = format!("{name}{}", transfers.len());
        let result = match style {
            Style::Loop => loop {
                // Either the reads or the commit are cancelled.
                let committed = match transfers.len() % 2 {
                    0 => match reading.run(transfer(&mut stm, &account)).await {
                        Some(Ok(())) => Some(stm.commit().await),
                        _ => continue,
                    },
                    _ if transfer(&mut stm, &account).await.is_err() => continue,
                    _ => committing.run(stm.commit()).await,
                };
                match committed {
                    Some(Ok(false)) => {}
                    Some(Err(error)) if !error.may_have_been_executed() => {}
                    result => break allowed(result),
                }
            },
            Style::Closure => {
                let body = async |stm: &mut Stm| transfer(stm, &account).await;
                allowed(committing.run(run.client.transact(Isolation::default(), body)).await)
            }
        };

        let is_last = run.is_healed() && result == (1..=1);
        transfers.push((account, result));
        if is_last {
            return transfers;
        }
    }
}

async fn transfer(stm: &mut Stm, account: &str) -> Result<(), Error> {
    for (key, change) in [("bank", -1), (account, 1)] {
        let text = stm.get(key).await?.unwrap_or("0".into());
        let balance: i64 = String::from_utf8_lossy(&text).parse().unwrap();
        stm.put(key, (balance + change).to_string());
    }
    Ok(())
}

pub(super) async fn batches(run: Run) {
    let keys = |number: usize| ["a", "b", "c"].map(|key| format!("{number}/{key}"));
    let mut cancel = EveryWait::default();

    let mut results = Vec::new();
    while !run.is_healed() || results.last() != Some(&(1..=1)) {
        let batch = BatchPut::new(keys(results.len()).map(|key| Put::new(key, ""))).atomic();
        results.push(allowed(cancel.run(run.client.batch_put(batch)).await));
    }

    let all = BatchGet::new((0..results.len()).flat_map(keys));
    let written = persist(|| run.client.batch_get(all.clone())).await.kvs;
    for (number, allowed) in results.into_iter().enumerate() {
        let version = |key| written.iter().find(|kv| kv.key == key).map_or(0, |kv| kv.version);
        let versions = keys(number).map(version);
        assert!(allowed.contains(&versions[0]) && versions == [versions[0]; 3], "{versions:?}");
    }
}
