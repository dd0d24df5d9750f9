//! Nobody passes a barrier early, and everybody passes it in the end.

use metastore_client::concurrency::{Barrier, DoubleBarrier, Session};
use metastore_client::{Error, KeyRange};
use tokio::time::{sleep, timeout};

use super::cancel::EveryWait;
use super::{Run, STEP_PAUSE, tolerate};

pub(super) async fn single(run: Run) {
    let holder = Barrier::new(&run.direct, "barrier");
    let barrier = Barrier::new(&run.client, "barrier");
    let mut cancel = EveryWait::default();

    while !run.is_healed() {
        assert!(holder.hold().await.unwrap());
        let mut passing = Box::pin(async {
            while cancel.run(barrier.wait()).await.and_then(tolerate).is_none() {}
        });
        timeout(10 * STEP_PAUSE, &mut passing).await.expect_err("it is closed");

        holder.release().await.unwrap();
        passing.await;
    }
}

/// Two sessions use one barrier again and again. The partner is never cancelled.
pub(super) async fn double(run: Run) {
    let partner = Session::start(&run.direct).await.unwrap();
    let partner = tokio::spawn(async move {
        loop {
            match DoubleBarrier::new(&partner, "barrier", 2).enter().await {
                Err(Error::BarrierFull) => sleep(STEP_PAUSE).await,
                entered => entered.unwrap().leave().await.unwrap(),
            }
        }
    });

    let session = run.session(10 * testkit::PATIENCE).await;
    let barrier = DoubleBarrier::new(&session, "barrier", 2);
    let [mut entering, mut leaving] = <[EveryWait; 2]>::default();
    loop {
        if run.is_healed() && pass(&barrier).await.is_ok() {
            break;
        }
        match entering.run(barrier.enter()).await {
            Some(Ok(entered)) => drop(leaving.run(entered.leave()).await.and_then(tolerate)),
            // A cancelled request may have arrived late.
            Some(Err(Error::BarrierFull)) => {}
            failed => drop(failed.and_then(tolerate)),
        }
    }

    partner.abort();
    assert!(partner.await.is_err_and(|ended| ended.is_cancelled()));
    while !run.direct.get(KeyRange::prefix("barrier/waiters")).await.unwrap().kvs.is_empty() {
        sleep(STEP_PAUSE).await;
    }

    let alone = DoubleBarrier::new(&session, "alone", 2);
    let passed = timeout(10 * STEP_PAUSE, alone.enter()).await;
    assert!(!matches!(passed, Ok(Ok(_))), "it has entered alone");
}

async fn pass(barrier: &DoubleBarrier) -> Result<(), Error> {
    barrier.enter().await?.leave().await
}
