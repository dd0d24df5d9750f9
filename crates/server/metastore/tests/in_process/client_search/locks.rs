//! A lock has one holder, who learns of its loss, and no key stays behind to block the others.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use metastore_client::concurrency::{Election, Leadership, Lock, Mutex, RwMutex, Session};
use metastore_client::{Error, Get, KeyRange};
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until};

use super::cancel::EveryWait;
use super::relay::Fault;
use super::{Run, STEP_PAUSE, tolerate};

/// Longer than the test, so that no expiry hides a key that has stayed behind.
const LONG_TTL: Duration = Duration::from_secs(600);

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Mutex,
    Read,
    Write,
    Election,
}

enum Held {
    Lock(Lock),
    Leadership(Leadership),
}

/// The session knows of its end before anybody else does.
pub(super) async fn session(run: Run) {
    let session = run.session(Duration::from_secs(2)).await;
    let outage = async {
        sleep_until(run.healed).await;
        loop {
            run.relay.set(Some([Fault::Cut, Fault::StallRequests][usize::from(run.seed % 2 == 1)]));
            sleep(STEP_PAUSE).await;
        }
    };
    let expiry = async {
        while run.direct.lease_status(session.lease()).await.unwrap().is_some() {
            sleep(STEP_PAUSE).await;
        }
    };

    tokio::select! {
        () = outage => {}
        () = expiry => assert_ended(&session).await,
    }
}

async fn assert_ended(session: &Session) {
    assert!(!session.is_alive(), "the session claims to be alive");
    assert!(session.ended().now_or_never().is_some(), "the end is reported late");

    for kind in [Kind::Mutex, Kind::Write, Kind::Election] {
        let error = kind.acquire(session).await.err();
        assert!(matches!(error, Some(Error::SessionExpired)), "{error:?}");
    }
}

pub(super) async fn contend(run: Run, kinds: [Kind; 2]) {
    let run = Arc::new(run);
    let contenders = kinds.into_iter().zip(0..).map(|(kind, number)| {
        contender(Arc::clone(&run), kind, fastrand::Rng::with_seed(run.seed ^ number))
    });
    let _sessions = contenders.collect::<JoinSet<_>>().join_all().await;

    while !run.direct.get(KeyRange::all()).await.unwrap().kvs.is_empty() {
        sleep(STEP_PAUSE).await;
    }
}

async fn contender(run: Arc<Run>, kind: Kind, mut random: fastrand::Rng) -> Session {
    let mut session = run.session(LONG_TTL).await;
    let [mut acquiring, mut releasing, mut waiting] = <[EveryWait; 3]>::default();

    loop {
        let acquired = match random.u8(..4) {
            0 => Some(kind.acquire(&session).await),
            _ => acquiring.run(kind.acquire(&session)).await,
        };
        let Some(held) = acquired.and_then(tolerate) else { continue };

        assert_first(&run, kind, &held).await;
        assert!(waiting.run_briefly(held.lost()).await.is_none(), "it is lost without a reason");
        if run.is_healed() {
            return session;
        }

        match random.u8(..5) {
            0 => drop(held),
            1 => {
                run.direct.delete(held.key()).await.unwrap();
                while waiting.run_briefly(held.lost()).await.is_none() {}
            }
            2 => {
                releasing.run(session.clone().close()).await.and_then(tolerate);
                assert!(held.lost().now_or_never().is_some(), "it outlives its session");
                assert_ended(&session).await;

                // This stands for the expiry, if the request has not arrived.
                let _ = run.direct.revoke(session.lease()).await;
                session = run.session(LONG_TTL).await;
            }
            _ => drop(releasing.run(held.release()).await.and_then(tolerate)),
        }
    }
}

async fn assert_first(run: &Run, kind: Kind, held: &Held) {
    let keys = run.direct.get(Get::range(KeyRange::all())).await.unwrap().kvs;
    let rivals = keys.iter().filter(|kv| {
        kv.key == held.key() || !matches!(kind, Kind::Read) || kv.key_str().contains("/write/")
    });

    let first = rivals.min_by_key(|kv| kv.create_revision);
    assert!(first.is_some_and(|kv| kv.key == held.key()), "{} in {keys:?}", held.key());
}

impl Kind {
    async fn acquire(self, session: &Session) -> Result<Held, Error> {
        match self {
            Kind::Mutex => Mutex::new(session, "name").lock().await.map(Held::Lock),
            Kind::Read => RwMutex::new(session, "name").read().await.map(Held::Lock),
            Kind::Write => RwMutex::new(session, "name").write().await.map(Held::Lock),
            Kind::Election => {
                Election::new(session, "name").campaign("").await.map(Held::Leadership)
            }
        }
    }
}

impl Held {
    fn key(&self) -> &str {
        match self {
            Held::Lock(lock) => lock.key(),
            Held::Leadership(leadership) => leadership.key(),
        }
    }

    async fn lost(&self) {
        match self {
            Held::Lock(lock) => lock.lost().await,
            Held::Leadership(leadership) => leadership.lost().await,
        }
    }

    async fn release(self) -> Result<(), Error> {
        match self {
            Held::Lock(lock) => lock.unlock().await,
            Held::Leadership(leadership) => leadership.resign().await,
        }
    }
}
