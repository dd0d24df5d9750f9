//! The logins and logouts that only this member knows, because no quorum could record them. A restart forgets them.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use api::Identity;
use parking_lot::Mutex;

/// One more replaces the session that has been unused for longest. Only users with a password or a valid token add one.
const SESSIONS_MAX: usize = 1024;

/// By the name of their cookie and their token.
#[derive(Default)]
pub(crate) struct LocalSessions(Mutex<HashMap<String, Entry>>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LocalSession {
    /// The password matches the users that this member has. That counts only while there is no quorum.
    LoggedIn(Identity),
    /// The cluster still accepts the token.
    LoggedOut,
}

struct Entry {
    session: LocalSession,
    last_used: Instant,
}

impl LocalSessions {
    pub(crate) fn insert(&self, cookie: String, session: LocalSession) {
        let mut sessions = self.0.lock();
        if sessions.len() >= SESSIONS_MAX {
            let oldest = sessions.values().map(|entry| entry.last_used).min();
            sessions.retain(|_, entry| Some(entry.last_used) != oldest);
        }
        sessions.insert(cookie, Entry { session, last_used: Instant::now() });
    }

    /// A login ends when it has been unused for `ttl`.
    pub(crate) fn find(&self, cookie: &str, ttl: Duration, is_use: bool) -> Option<LocalSession> {
        let mut sessions = self.0.lock();
        let entry = sessions.get_mut(cookie)?;
        if entry.last_used.elapsed() >= ttl {
            entry.session = LocalSession::LoggedOut;
        }
        if is_use {
            entry.last_used = Instant::now();
        }
        Some(entry.session.clone())
    }
}

#[test]
fn an_unused_login_ends_for_good_and_the_number_of_sessions_is_limited() {
    let (sessions, hour) = (LocalSessions::default(), Duration::from_secs(3600));
    let login = LocalSession::LoggedIn(Identity::ANONYMOUS);
    sessions.insert("a".to_owned(), login.clone());
    assert_eq!(
        [sessions.find("a", hour, true), sessions.find("b", hour, true)],
        [Some(login), None]
    );
    for ttl in [Duration::ZERO, hour] {
        assert_eq!(sessions.find("a", ttl, true), Some(LocalSession::LoggedOut));
    }
    (0..SESSIONS_MAX).for_each(|it| sessions.insert(it.to_string(), LocalSession::LoggedOut));
    assert_eq!(sessions.find("a", hour, true), None);
}
