//! Slows down the lists of a user while other users send requests.
//!
//! A list costs as much processor time as thousands of gets, so the limits on request rates do not protect against it. A user who is alone
//! lists at full speed, and so does everybody without authentication.

use std::convert::Infallible;
use std::num::NonZeroU64;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quick_cache::sync::Cache;
use state::command::Principal;
use tokio::time::Instant;

use super::limits::{
    LIST_BURST, LIST_KEY_BYTES, LIST_PAUSE_MAX, LISTING_USERS_MAX, UNPACED_LIST_BYTES,
    USER_ACTIVE_MS,
};
use crate::pace::Pace;

/// The paces of all users.
pub(super) struct ListPaces {
    by_user: Cache<String, Pace>,
    /// A hash of the user of the last request; 0 before the first.
    last_user: AtomicU64,
    /// Several users are active until this time after `started`.
    shared_until_ms: AtomicU64,
    started: Instant,
}

/// The pace of one user.
pub(super) struct ListPace {
    pace: Pace,
    bytes_per_second: NonZeroU64,
}

impl Default for ListPaces {
    fn default() -> ListPaces {
        let (by_user, started) = (Cache::new(LISTING_USERS_MAX), Instant::now());
        ListPaces { by_user, last_user: 0.into(), shared_until_ms: 0.into(), started }
    }
}

impl ListPaces {
    /// Takes note of a request of any kind.
    pub(super) fn note_request(&self, principal: &Principal) {
        let Principal::Client(Some(user)) = principal else { return };
        let hash =
            user.name.bytes().fold(1_u64, |hash, byte| hash.wrapping_mul(257) ^ u64::from(byte));
        if self.last_user.load(Ordering::Relaxed) != hash
            && self.last_user.swap(hash, Ordering::Relaxed) != 0
        {
            self.shared_until_ms.store(self.now_ms() + USER_ACTIVE_MS, Ordering::Relaxed);
        }
    }

    /// `None` if a list that begins now runs at full speed.
    pub(super) fn of(
        &self,
        principal: &Principal,
        bytes_per_second: NonZeroU64,
    ) -> Option<ListPace> {
        let Principal::Client(Some(user)) = principal else { return None };
        (self.now_ms() < self.shared_until_ms.load(Ordering::Relaxed)).then(|| {
            let new = || Ok::<_, Infallible>(Pace::new(LIST_BURST, LIST_PAUSE_MAX));
            let Ok(pace) = self.by_user.get_or_insert_with(&user.name, new);
            ListPace { pace, bytes_per_second }
        })
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).expect("runs for less than 2^64 ms")
    }
}

impl ListPace {
    /// Pauses after these key-values were read, if the user has read too many.
    pub(super) async fn pause_after(&self, kvs: &[Bytes]) {
        let bytes: u64 = kvs.iter().map(|kv| kv.len() as u64 + LIST_KEY_BYTES).sum();
        if bytes <= UNPACED_LIST_BYTES {
            return;
        }
        let pause = self.pace.add(Duration::from_micros(bytes * 1_000_000 / self.bytes_per_second));
        if !pause.is_zero() {
            Box::pin(tokio::time::sleep(pause)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn lists_pause_only_while_another_user_is_active() {
    let paces = ListPaces::default();
    let seconds_to_list = async |name: &str, bytes| {
        let user = state::command::User { name: name.to_owned(), auth_revision: 1 };
        let (principal, begun) = (Principal::Client(Some(user)), Instant::now());
        paces.note_request(&principal);
        if let Some(pace) = paces.of(&principal, NonZeroU64::new(100_000).expect("not zero")) {
            pace.pause_after(&[vec![0; bytes].into()]).await;
        }
        begun.elapsed().as_secs()
    };
    assert_eq!(seconds_to_list("ada", 350_000).await, 0);
    assert_eq!(seconds_to_list("bob", 100).await, 0);
    assert_eq!(seconds_to_list("ada", 350_000).await, 3);
    assert_eq!(seconds_to_list("ada", 350_000).await, 0, "bob is gone");
}
