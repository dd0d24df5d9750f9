//! Hashes and checks passwords.
//!
//! ```text
//! verified before ────▶ SHA-256 with a key of this process: a microsecond
//! rejected before ────▶ rejected again after a pause, and not counted
//! otherwise ──────────▶ LoginQueue ─▶ bcrypt on at most half of the cores: tens of milliseconds, by design
//! ```
//!
//! A user that does not exist takes as long as a wrong password, so that nobody learns which users there are. After some wrong
//! passwords from one address, the next attempts for that user have to wait. Then the remembered password
//! waits as well: otherwise a guesser would cancel every attempt that is not answered at once.
//!
//! Only different passwords count as guesses. Clients that repeat an outdated one cost one hash and delay nobody, although behind
//! a proxy they share their address, or even their connection, with all others.

use std::sync::Arc;
use std::time::{Duration, Instant};

use admission::{Clients, Pool};
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use config::LoginLimits;
use conventions::sha256;
use quick_cache::sync::Cache;
use state::auth::UserRow;

use crate::caller::Connection;
use crate::limits::login_queue::{LoginPermit, LoginQueue};
use crate::{EtcdError, Result};

/// Random bytes of a token: nobody guesses 256 bits.
const TOKEN_BYTES: usize = 32;

/// Right passwords, wrong passwords, and pairs of user and address whose failed attempts are counted: a few
/// hundred bytes each.
const LOGINS_REMEMBERED: usize = 10_000;

/// The first delay after `--login-free-attempts`. It doubles with each wrong password, up to `--login-delay-max`.
const ATTEMPT_WAIT_FIRST: Duration = Duration::from_millis(100);

/// The pause before a wrong password is rejected again. It is about as long as a hash, because some clients retry at once.
const REPEAT_PAUSE: Duration = Duration::from_millis(100);

/// Wrong passwords no longer count after this time without another one.
const FAILURES_FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

/// bcrypt ignores all bytes after these, so longer passwords are refused, as by etcd.
const BCRYPT_BYTES_MAX: usize = 72;

pub(crate) struct Passwords {
    threads: Pool,
    queue: LoginQueue,
    /// The logarithm of the rounds of bcrypt.
    cost: u32,
    limits: LoginLimits,
    /// Makes the digests in `outcomes` useless outside of this process.
    key: [u8; 32],
    outcomes: Arc<Outcomes>,
}

/// What earlier checks have found.
struct Outcomes {
    /// By bcrypt hash: the digest of the password that matches.
    verified: Cache<String, [u8; 32]>,
    rejected: Cache<Attempt, ()>,
    /// By [`Attempt::source`].
    failures: Cache<[u8; 32], Failures>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Attempt {
    /// A digest of user and address, because names can be long.
    source: [u8; 32],
    /// The user's bcrypt hash, which changes with its password.
    hash: String,
    /// The digest of the password that was sent.
    digest: [u8; 32],
}

/// Wrong passwords of one user from one address, since the last right one.
#[derive(Clone, Copy)]
struct Failures {
    count: u32,
    /// Attempts that differed from the remembered password. They count at once, also if they are cancelled.
    mismatches: u32,
    last: Instant,
}

impl Passwords {
    pub(crate) fn new(
        cost: u32,
        limits: LoginLimits,
        threads: usize,
    ) -> std::io::Result<Passwords> {
        let mut key = [0; 32];
        getrandom::fill(&mut key).map_err(std::io::Error::other)?;
        Ok(Passwords {
            threads: Pool::new("passwords", threads)?,
            queue: LoginQueue::new(threads, limits.queue_timeout),
            cost,
            limits,
            key,
            outcomes: Arc::new(Outcomes {
                verified: Cache::new(LOGINS_REMEMBERED),
                rejected: Cache::new(LOGINS_REMEMBERED),
                failures: Cache::new(LOGINS_REMEMBERED),
            }),
        })
    }

    /// Hashes a password for the table of users.
    pub(crate) async fn hash(&self, password: String) -> Result<String> {
        self.hash_again(password, None).await
    }

    /// Keeps the `stored` hash if it has this password and the configured cost. Streams know by
    /// it that the password has not changed.
    pub(crate) async fn hash_again(
        &self,
        password: String,
        stored: Option<String>,
    ) -> Result<String> {
        if password.len() > BCRYPT_BYTES_MAX {
            return Err(EtcdError::PasswordTooLong);
        }
        let cost = self.cost;
        let hash = move || {
            let fits = |stored: &String| {
                stored.parse::<bcrypt::HashParts>().is_ok_and(|it| it.get_cost() == cost)
                    && bcrypt::verify(&password, stored).unwrap_or(false)
            };
            stored.filter(fits).map_or_else(|| bcrypt::hash(&password, cost), Ok)
        };

        let turn = self.queue.wait_for_new_password().await;
        let hash = self.run(turn, hash).await?;
        // It fails only if the system has no random numbers.
        hash.map_err(|_| EtcdError::NoRandomness)
    }

    /// Checks the password of a user, who may not exist.
    pub(crate) async fn check(
        &self,
        connection: &Connection,
        name: &str,
        user: Option<&UserRow>,
        password: &str,
    ) -> Result<()> {
        if user.is_some_and(|user| user.has_no_password) {
            return Err(EtcdError::NoPasswordUser);
        }
        let address = connection.remote_address.ip().map(Clients::network);
        let attempt = Attempt {
            source: sha256([&self.key[..], format!("{address:?}/{name}").as_bytes()]),
            hash: user.map_or_else(|| dummy_hash(self.cost), |user| user.password_hash.clone()),
            digest: sha256([&self.key[..], password.as_bytes()]),
        };
        let outcomes = &self.outcomes;
        if outcomes.was_rejected(&attempt) {
            return reject_again().await;
        }
        let failures = outcomes.recent_failures(&attempt);
        if let Some(verified) = outcomes.verified.get(&attempt.hash) {
            if verified == attempt.digest && failures.mismatches < self.limits.free_attempts {
                return Ok(());
            }
            let mismatches = failures.mismatches.saturating_add(1);
            let failures = Failures { mismatches, last: Instant::now(), ..failures };
            outcomes.failures.insert(attempt.source, failures);
        }
        tokio::time::sleep(wait_after(failures.count, self.limits)).await;
        let turn = self.queue.wait(&connection.logins, connection.memory.client()).await?;
        // Another login of the same user may have checked this password meanwhile.
        if outcomes.verified.get(&attempt.hash) == Some(attempt.digest) {
            let failures = Failures { mismatches: 0, ..outcomes.recent_failures(&attempt) };
            outcomes.failures.insert(attempt.source, failures);
            return Ok(());
        }
        if outcomes.was_rejected(&attempt) {
            drop(turn);
            return reject_again().await;
        }
        let (outcomes, password, exists) =
            (Arc::clone(outcomes), password.to_owned(), user.is_some());
        let verify = move || {
            let is_right = bcrypt::verify(password, &attempt.hash).unwrap_or(false) && exists;
            // The thread records it, so that a client that has timed out needs no second hash.
            outcomes.record(attempt, is_right);
            is_right
        };
        self.run(turn, verify).await?.then_some(()).ok_or(EtcdError::AuthFailed)
    }

    async fn run<T: Send + 'static>(
        &self,
        turn: LoginPermit,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        let work = move |_| {
            let done = work();
            // The next login starts only now: the thread is busy even if the client has gone.
            drop(turn);
            done
        };
        Ok(self.threads.run_boxed(work).await?)
    }
}

impl Outcomes {
    fn was_rejected(&self, attempt: &Attempt) -> bool {
        self.rejected.get(attempt).is_some()
    }

    fn record(&self, attempt: Attempt, is_right: bool) {
        if is_right {
            self.failures.remove(&attempt.source);
            self.verified.insert(attempt.hash, attempt.digest);
        } else if !self.was_rejected(&attempt) {
            let failures = self.recent_failures(&attempt);
            let count = failures.count.saturating_add(1);
            self.failures
                .insert(attempt.source, Failures { count, last: Instant::now(), ..failures });
            self.rejected.insert(attempt, ());
        }
    }

    fn recent_failures(&self, attempt: &Attempt) -> Failures {
        let failures = self.failures.get(&attempt.source);
        let recent = failures.filter(|failures| failures.last.elapsed() < FAILURES_FORGOTTEN_AFTER);
        recent.unwrap_or_else(|| Failures { count: 0, mismatches: 0, last: Instant::now() })
    }
}

async fn reject_again() -> Result<()> {
    tokio::time::sleep(REPEAT_PAUSE).await;
    Err(EtcdError::AuthFailed)
}

/// How long the next attempt waits after so many wrong passwords.
fn wait_after(failures: u32, limits: LoginLimits) -> Duration {
    match failures.checked_sub(limits.free_attempts) {
        None => Duration::ZERO,
        Some(further) => {
            let factor = 1_u32.checked_shl(further).unwrap_or(u32::MAX);
            ATTEMPT_WAIT_FIRST.saturating_mul(factor).min(limits.delay_max)
        }
    }
}

/// A hash that no password has, and whose check takes as long as any other.
fn dummy_hash(cost: u32) -> String {
    let (salt, hash) = (".".repeat(22), ".".repeat(31));
    format!("$2b${cost:02}${salt}{hash}")
}

/// A hash that a client has computed itself; empty if it cannot be decoded, and then no password matches.
pub(crate) fn read_hash(encoded: &str) -> String {
    let decoded = BASE64_STANDARD.decode(encoded).ok();
    decoded.and_then(|hash| String::from_utf8(hash).ok()).unwrap_or_default()
}

/// A new token, which nobody can guess.
pub(crate) fn new_token() -> Result<String> {
    let mut bytes = [0; TOKEN_BYTES];
    getrandom::fill(&mut bytes).map_err(|_| EtcdError::NoRandomness)?;
    Ok(BASE64_URL_SAFE_NO_PAD.encode(bytes))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::caller::RemoteAddress;
    use crate::limits::memory_budget::MemoryBudget;

    const FREE_ATTEMPTS: u32 = 4;
    const LIMITS: LoginLimits = LoginLimits {
        free_attempts: FREE_ATTEMPTS,
        delay_max: Duration::from_secs(3),
        queue_timeout: Duration::from_secs(60),
    };

    fn connection(peer: RemoteAddress) -> Connection {
        Connection::new(peer, None, MemoryBudget::default())
    }

    #[tokio::test]
    async fn a_right_password_is_remembered_until_it_changes() {
        let passwords = Passwords::new(4, LIMITS, 1).expect("threads");
        let row = async |password: &str| UserRow {
            password_hash: passwords.hash(password.to_owned()).await.expect("short"),
            ..UserRow::default()
        };
        let (ada, local) = (row("right").await, connection(RemoteAddress::Local));
        let check = async |row, password| passwords.check(&local, "ada", Some(row), password).await;
        assert_eq!(check(&ada, "wrong").await, Err(EtcdError::AuthFailed));
        assert_eq!(check(&ada, "right").await, Ok(()));
        assert!(passwords.outcomes.verified.get(&ada.password_hash).is_some());
        assert_eq!(check(&ada, "wrong").await, Err(EtcdError::AuthFailed));
        assert_eq!(check(&ada, "other").await, Err(EtcdError::AuthFailed));
        let changed = row("other").await;
        assert_eq!(check(&changed, "right").await, Err(EtcdError::AuthFailed));
        assert_eq!(check(&changed, "other").await, Ok(()));
        let long = "x".repeat(BCRYPT_BYTES_MAX + 1);
        assert_eq!(passwords.hash(long).await, Err(EtcdError::PasswordTooLong));
    }

    #[tokio::test]
    async fn a_user_that_does_not_exist_is_hashed_for_as_well() {
        let valid = bcrypt::verify("x", &dummy_hash(4));
        assert!(!valid.expect("the form of a hash"), "a malformed hash would be refused at once");
        let passwords = Passwords::new(4, LIMITS, 1).expect("threads");
        let checked = passwords.check(&connection(RemoteAddress::Local), "nobody", None, "x").await;
        assert_eq!(checked, Err(EtcdError::AuthFailed));
    }

    #[tokio::test]
    async fn right_passwords_that_come_together_do_not_slow_down_each_other() {
        // If they counted as wrong passwords, the last ones would wait for hours.
        let limits = LoginLimits { delay_max: Duration::from_hours(24), ..LIMITS };
        let passwords = Arc::new(Passwords::new(4, limits, 1).expect("threads"));
        let password_hash = passwords.hash("right".to_owned()).await.expect("short");
        let row = UserRow { password_hash, ..UserRow::default() };
        let mut logins = tokio::task::JoinSet::new();
        for _ in 0..30 {
            let (passwords, row) = (Arc::clone(&passwords), row.clone());
            let local = connection(RemoteAddress::Local);
            logins.spawn(async move { passwords.check(&local, "ada", Some(&row), "right").await });
        }
        let logins = tokio::time::timeout(testkit::PATIENCE, logins.join_all()).await;
        assert!(logins.expect("no login is delayed").iter().all(Result::is_ok));
    }

    /// The clock stands still while a password is hashed.
    #[tokio::test(start_paused = true)]
    async fn only_the_same_user_and_address_wait_after_wrong_passwords() {
        let passwords = Passwords::new(4, LIMITS, 1).expect("threads");
        let attempt = async |last: u8, name| {
            let source = connection(RemoteAddress::Tcp(([10, 0, 0, last], 1).into()));
            let begun = tokio::time::Instant::now();
            let checked = passwords.check(&source, name, None, &new_token().expect("random")).await;
            assert_eq!(checked, Err(EtcdError::AuthFailed));
            begun.elapsed()
        };
        for _ in 0..FREE_ATTEMPTS + 3 {
            attempt(1, "ada").await;
        }
        let wait = wait_after(FREE_ATTEMPTS + 3, LIMITS);
        assert!(attempt(1, "ada").await >= wait);
        assert!(attempt(1, "bob").await < wait && attempt(2, "ada").await < wait);
    }

    #[tokio::test]
    async fn guesses_that_are_cancelled_at_once_do_not_find_a_remembered_password() {
        let passwords = Passwords::new(4, LIMITS, 1).expect("threads");
        let password_hash = passwords.hash("right".to_owned()).await.expect("short");
        let (row, local) =
            (UserRow { password_hash, ..UserRow::default() }, connection(RemoteAddress::Local));
        let check = |password| passwords.check(&local, "ada", Some(&row), password);
        assert_eq!(check("right").await, Ok(()));
        let mut busy = Vec::new();
        while let Some(turn) = passwords.queue.wait_for_new_password().now_or_never() {
            busy.push(turn);
        }
        assert_eq!(check("right").now_or_never(), Some(Ok(())));
        for _ in 0..FREE_ATTEMPTS {
            assert_eq!(check("wrong").now_or_never(), None);
        }
        assert_eq!(check("right").now_or_never(), None);
        drop(busy);
        assert_eq!(check("right").await, Ok(()));
    }

    #[tokio::test]
    async fn clients_that_repeat_an_outdated_password_need_no_thread_and_delay_nobody() {
        // If each of them counted, the right password would wait for hours.
        let limits = LoginLimits { delay_max: Duration::from_hours(24), ..LIMITS };
        let passwords = Passwords::new(4, limits, 1).expect("threads");
        let password_hash = passwords.hash("new".to_owned()).await.expect("short");
        let row = UserRow { password_hash, ..UserRow::default() };
        let proxy = connection(RemoteAddress::Local);
        let check = |password| passwords.check(&proxy, "ada", Some(&row), password);
        let outdated = || futures_util::future::join_all((0..200).map(|_| check("old")));
        assert_eq!(outdated().await, [Err(EtcdError::AuthFailed); 200]);
        assert_eq!(tokio::time::timeout(testkit::PATIENCE, check("new")).await, Ok(Ok(())));
        let _only_thread = passwords.queue.wait_for_new_password().await;
        assert_eq!(outdated().await, [Err(EtcdError::AuthFailed); 200]);
        assert_eq!(check("new").now_or_never(), Some(Ok(())));
    }

    #[test]
    fn wrong_passwords_slow_down_the_next_ones() {
        let waits = [0, FREE_ATTEMPTS - 1, FREE_ATTEMPTS, FREE_ATTEMPTS + 1, 40, u32::MAX];
        let ms = waits.map(|failures| wait_after(failures, LIMITS).as_millis());
        assert_eq!(ms, [0, 0, 100, 200, 3000, 3000]);
    }
}
