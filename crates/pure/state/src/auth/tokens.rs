//! Tokens that clients show instead of a password.
//!
//! Every member accepts a token as soon as it has applied its command, also after a restart. The table has only the SHA-256
//! of each token, so that nobody can use what a log, a snapshot or a backup contains.
//!
//! A token ends when it has not been used for its lifetime. Time is that of the log, as for leases: each applied batch
//! removes the tokens that have ended.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use crate::engine::cow_tree::{CowTree, Keyed};
use crate::types::ClusterTime;

/// A token, and its row in [`Table::Token`](crate::schema::Table::Token).
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Token {
    #[prost(string, tag = "1")]
    pub user: String,
    /// How long it is valid after its last use.
    #[prost(uint64, tag = "2")]
    pub ttl_ms: u64,
    /// The cluster time at which it ends unless it is used.
    #[prost(uint64, tag = "3")]
    pub deadline_ms: u64,
}

/// All tokens, by the SHA-256 of their text. A clone is cheap.
#[derive(Clone, Default)]
pub struct Tokens(CowTree<Entry>);

#[derive(Clone)]
struct Entry {
    digest: Bytes,
    token: Arc<Token>,
}

impl Keyed for Entry {
    type Key = [u8];
    type Separator = Bytes;

    fn compare(&self, digest: &[u8]) -> Ordering {
        self.digest[..].cmp(digest)
    }

    fn separator(&self) -> Bytes {
        self.digest.clone()
    }
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tokens").field("len", &self.0.len()).finish_non_exhaustive()
    }
}

impl Tokens {
    pub fn get(&self, digest: &[u8]) -> Option<&Token> {
        self.0.get(digest).map(|entry| &*entry.token)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns its row.
    pub(super) fn insert(&mut self, digest: Bytes, token: Token) -> Bytes {
        let value = Bytes::from(token.encode_to_vec());
        self.0.insert(Entry { digest, token: Arc::new(token) });
        value
    }

    pub(super) fn remove(&mut self, digest: &[u8]) -> Option<Token> {
        self.0.remove(digest).map(|entry| Arc::unwrap_or_clone(entry.token))
    }

    /// Those that belong to a user, or all.
    pub(super) fn of_user(&self, user: Option<&str>) -> Vec<Bytes> {
        let mut digests = Vec::new();
        self.scan(&mut |digest, token| {
            if user.is_none_or(|user| user == token.user) {
                digests.push(digest.clone());
            }
        });
        digests
    }

    pub(crate) fn deadlines(&self) -> TokenDeadlines {
        let mut deadlines = TokenDeadlines::default();
        self.scan(&mut |digest, token| deadlines.insert(token, digest));
        deadlines
    }

    fn scan(&self, visit: &mut dyn FnMut(&Bytes, &Token)) {
        let _: ControlFlow<()> = self.0.scan(b"", &mut |entry| {
            visit(&entry.digest, &entry.token);
            ControlFlow::Continue(())
        });
    }
}

/// When tokens end, for the state machine alone.
#[derive(Debug, Default)]
pub(crate) struct TokenDeadlines(BTreeSet<(u64, Bytes)>);

impl TokenDeadlines {
    pub(super) fn insert(&mut self, token: &Token, digest: &Bytes) {
        self.0.insert((token.deadline_ms, digest.clone()));
    }

    pub(super) fn remove(&mut self, token: &Token, digest: &Bytes) {
        self.0.remove(&(token.deadline_ms, digest.clone()));
    }

    /// When the first token ends that is valid at `now`.
    pub(crate) fn first_after(&self, now: ClusterTime) -> Option<ClusterTime> {
        let mut later = self.0.range((now.0.checked_add(1)?, Bytes::new())..);
        later.next().map(|(deadline_ms, _)| ClusterTime(*deadline_ms))
    }

    /// The token that ended first, if one has ended by now.
    pub(super) fn first_ended(&self, now: ClusterTime) -> Option<Bytes> {
        let (deadline_ms, digest) = self.0.first()?;
        (*deadline_ms <= now.0).then(|| digest.clone())
    }
}
