//! What one keyspace other than `default` uses on a member.
//!
//! Its accounts take the place of those of its clients' addresses. So a tenant gets the same share with one machine and with a
//! thousand, and leaves as much to the others as it takes.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use config::Limits;
use tokio::time::Instant;

use super::{Client, Clients, admits};
use crate::{Admission, Budget};

#[derive(Debug)]
pub struct TenantAccount {
    pub(crate) keyspace: u32,
    /// Its memory, and its token bucket.
    pub client: Arc<Client>,
    pub watches: AtomicUsize,
    /// For the metrics.
    requests: AtomicU64,
}

impl Admission {
    /// A new account. The caller keeps it for as long as the keyspace exists.
    pub fn tenant(&self, keyspace: u32) -> TenantAccount {
        let client = self.clients.new_client(Budget::child);
        TenantAccount { keyspace, client, watches: 0.into(), requests: 0.into() }
    }
}

impl Clients {
    /// Charges a request of a tenant, which may have a `rate` of its own.
    pub fn admit_request_in(
        &self,
        tenant: &TenantAccount,
        rate: Option<NonZeroU32>,
        user: Option<&str>,
        limits: &Limits,
    ) -> bool {
        let now = Instant::now();
        tenant.requests.fetch_add(1, Ordering::Relaxed);
        self.note_active(&tenant.client, now);
        let user = user.filter(|_| limits.user_request_rate.is_some());
        user.is_none_or(|name| {
            self.with_user(tenant.keyspace, name, |it| {
                admits(&it.bucket, now, limits.user_request_rate)
            })
        }) && admits(&tenant.client.bucket, now, rate)
            && admits(&self.all, now, limits.request_rate)
    }
}

impl TenantAccount {
    /// Those that were charged since the start, rejected ones included.
    pub fn requests(&self) -> u64 {
        self.requests.load(Ordering::Relaxed)
    }

    pub fn connections(&self) -> u64 {
        self.client.connections.taken()
    }

    /// Whether a tenant that holds `own` of something may take one more, if the member has `free` left. Without a limit of its
    /// own, it may hold as many as remain free.
    pub fn has_space(own: usize, own_max: u64, free: usize) -> bool {
        if own_max == 0 { own < free } else { (own as u64) < own_max }
    }
}
