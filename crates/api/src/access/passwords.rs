//! Hashes and checks passwords.
//!
//! ```text
//! verified before ────▶ SHA-256 with a key of this process: a microsecond
//! otherwise ──────────▶ LoginQueue ─▶ bcrypt on at most half of the cores: tens of milliseconds, by design
//! ```
//!
//! A user that does not exist takes as long as a wrong password, so that nobody learns which users there are. After some wrong
//! passwords from one address, the next attempts for that user have to wait. Then the remembered password
//! waits as well: otherwise a guesser would cancel every attempt that is not answered at once.

use std::time::{Duration, Instant};

use admission::{Clients, Pool};
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use config::LoginLimits;
use quick_cache::sync::Cache;
use sha2::{Digest, Sha256};
use state::auth::UserRow;

use crate::caller::Connection;
use crate::limits::login_queue::{LoginPermit, LoginQueue};
use crate::{EtcdError, Result};

/// Random bytes of a token: nobody guesses 256 bits.
const TOKEN_BYTES: usize = 32;

/// Users whose password needs no bcrypt any more, and pairs of user and address whose failed attempts are counted: a few
/// hundred bytes each.
const LOGINS_REMEMBERED: usize = 10_000;

/// The first delay after `--login-free-attempts`. It doubles with each wrong password, up to `--login-delay-max`.
const ATTEMPT_WAIT_FIRST: Duration = Duration::from_millis(100);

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
    /// Makes the digests in `verified` useless outside of this process.
    key: [u8; 32],
    /// By bcrypt hash: the digest of the password that matches.
    verified: Cache<String, [u8; 32]>,
    /// By a digest of user and address, because names can be long.
    failures: Cache<[u8; 32], Failures>,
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
            verified: Cache::new(LOGINS_REMEMBERED),
            failures: Cache::new(LOGINS_REMEMBERED),
        })
    }

    /// Hashes a password for the table of users.
    pub(crate) async fn hash(&self, password: String) -> Result<String> {
        if password.len() > BCRYPT_BYTES_MAX {
            return Err(EtcdError::PasswordTooLong);
        }
        let cost = self.cost;
        let turn = self.queue.wait_for_new_password().await;
        let hash = self.run(turn, move || bcrypt::hash(password, cost)).await?;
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
        let digest: [u8; 32] =
            Sha256::new_with_prefix(self.key).chain_update(password).finalize().into();
        let hash = user.map_or_else(|| dummy_hash(self.cost), |user| user.password_hash.clone());
        let address = connection.remote_address.ip().map(Clients::network);
        let attempt = Sha256::new_with_prefix(self.key).chain_update(format!("{address:?}/"));
        let attempt: [u8; 32] = attempt.chain_update(name).finalize().into();
        let failures = self.recent_failures(&attempt);
        if let Some(verified) = self.verified.get(&hash) {
            if verified == digest && failures.mismatches < self.limits.free_attempts {
                return Ok(());
            }
            let mismatches = failures.mismatches.saturating_add(1);
            self.failures
                .insert(attempt, Failures { mismatches, last: Instant::now(), ..failures });
        }
        tokio::time::sleep(wait_after(failures.count, self.limits)).await;
        let turn = self.queue.wait(&connection.logins, connection.memory.client()).await?;
        // Another login of the same user may have verified this password meanwhile.
        if self.verified.get(&hash) == Some(digest) {
            self.failures
                .insert(attempt, Failures { mismatches: 0, ..self.recent_failures(&attempt) });
            return Ok(());
        }
        let (password, checked) = (password.to_owned(), hash.clone());
        let begun = Instant::now();
        let is_right = self.run(turn, move || bcrypt::verify(password, &checked)).await?;
        let is_right = user.is_some() && is_right.unwrap_or(false);
        connection.logins.checked(is_right, begun.elapsed());
        if !is_right {
            let failures = self.recent_failures(&attempt);
            let count = failures.count.saturating_add(1);
            self.failures.insert(attempt, Failures { count, last: Instant::now(), ..failures });
            return Err(EtcdError::AuthFailed);
        }
        self.failures.remove(&attempt);
        self.verified.insert(hash, digest);
        Ok(())
    }

    fn recent_failures(&self, attempt: &[u8; 32]) -> Failures {
        let failures = self.failures.get(attempt);
        let recent = failures.filter(|failures| failures.last.elapsed() < FAILURES_FORGOTTEN_AFTER);
        recent.unwrap_or_else(|| Failures { count: 0, mismatches: 0, last: Instant::now() })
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
        Ok(self.threads.run(work).await?)
    }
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
    use std::sync::Arc;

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
        assert!(passwords.verified.get(&ada.password_hash).is_some());
        assert_eq!(check(&ada, "wrong").await, Err(EtcdError::AuthFailed));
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
            let checked = passwords.check(&source, name, None, "wrong").await;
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

    #[test]
    fn wrong_passwords_slow_down_the_next_ones() {
        let waits = [0, FREE_ATTEMPTS - 1, FREE_ATTEMPTS, FREE_ATTEMPTS + 1, 40, u32::MAX];
        let ms = waits.map(|failures| wait_after(failures, LIMITS).as_millis());
        assert_eq!(ms, [0, 0, 100, 200, 3000, 3000]);
    }
}
