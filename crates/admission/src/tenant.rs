//! What one keyspace other than `default` uses on a member.
//!
//! Its accounts take the place of those of its clients' addresses. So a tenant gets the same share with one machine and with a
//! thousand, and leaves as much to the others as it takes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use crate::{Admission, Budget, Client};

#[derive(Debug)]
pub struct TenantAccount {
    pub(crate) keyspace: u32,
    /// Its memory for requests and streams, and its token bucket.
    pub client: Arc<Client>,
    pub lists: Budget,
    pub watches: AtomicUsize,
    /// For the metrics.
    pub(crate) requests: AtomicU64,
}

impl Admission {
    /// A new account. The caller keeps it for as long as the keyspace exists.
    pub fn tenant(&self, keyspace: u32) -> TenantAccount {
        let (client, lists) = (self.clients.new_client(), self.lists.child());
        TenantAccount { keyspace, client, lists, watches: 0.into(), requests: 0.into() }
    }
}

impl TenantAccount {
    /// Those that were charged since the start, rejected ones included.
    pub fn requests(&self) -> u64 {
        self.requests.load(Ordering::Relaxed)
    }

    /// Whether a tenant that holds `own` of something may take one more, if the member has `free` left. Without a limit of its
    /// own, it may hold as many as remain free.
    pub fn has_room(own: usize, own_max: u64, free: usize) -> bool {
        if own_max == 0 { own < free } else { (own as u64) < own_max }
    }
}
