//! Leases: keys that disappear when their owner does not renew them.

mod keep_alive;

use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use bytes::Bytes;
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use tonic::Status;

pub use keep_alive::KeepAlive;

use crate::client::Client;
use crate::connection::{Requests, Rpc, send};
use crate::error::{Error, Reason};

/// The number of a lease. It is printed in hexadecimal, as in `etcdctl` and in the keys of locks.
///
/// ```
/// use metastore_client::LeaseId;
///
/// assert_eq!(LeaseId(0x694d).to_string(), "694d", "as etcdctl prints it");
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId(pub i64);

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.0 < 0 { "-" } else { "" };
        write!(f, "{sign}{:x}", self.0.unsigned_abs())
    }
}

/// A new lease.
///
/// ```
/// # testkit::example!(run, client => {
/// use std::time::Duration;
///
/// use metastore_client::Put;
///
/// let lease = client.grant(Duration::from_secs(5)).await?;
/// client.put_with(Put::new("online/alice", "").lease(lease.id)).await?;
/// # });
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lease {
    /// For [`Put::lease`](crate::Put::lease).
    pub id: LeaseId,
    /// The time after which it ends if it is not renewed. Short times are raised to the minimum of the cluster.
    pub ttl: Duration,
}

/// The state of a lease.
///
/// ```
/// # testkit::example!(run, client => {
/// for lease in client.leases().await? {
///     if let Some(status) = client.lease_status(lease).await? {
///         println!("{lease} has {} keys and {:?} left", status.keys.len(), status.remaining);
///     }
/// }
/// # });
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaseStatus {
    /// The time until it ends.
    pub remaining: Duration,
    /// The time until it ends after each renewal.
    pub ttl: Duration,
    /// The keys that disappear with it. A client with a [namespace](crate::Client::namespace) sees those in it.
    pub keys: Vec<Bytes>,
}

impl Client {
    /// Creates a lease. It ends after `ttl`, which is rounded up to seconds, unless [`Client::keep_alive`] renews it.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use std::time::Duration;
    ///
    /// use metastore_client::Put;
    ///
    /// let lease = client.grant(Duration::from_secs(10)).await?;
    /// let alive = client.keep_alive(lease.id).await?;
    /// client.put_with(Put::new("workers/1", "ready").lease(lease.id)).await?;
    /// // The key exists as long as `alive`, and disappears 10 seconds later.
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn grant(&self, ttl: Duration) -> Result<Lease, Error> {
        let seconds = ttl.as_secs().saturating_add(u64::from(ttl.subsec_nanos() > 0));
        let ttl = i64::try_from(seconds).unwrap_or(i64::MAX);
        // With an id of the client, a second attempt cannot create a second lease. The id does not come from `fastrand`, whose
        // seed is a clock, or whatever the program has set.
        let id = LeaseId((RandomState::new().hash_one(0) >> 1 | 1 << 62).cast_signed());
        let (rpc, request) =
            (Rpc::repeatable(Method::LeaseGrant.name()), pb::LeaseGrantRequest { ttl, id: id.0 });
        match self.call(rpc, request, send!(LeaseClient.lease_grant)).await {
            // An earlier attempt has created it.
            Err(error) if error.reason() == Some(Reason::LeaseExists) => {
                Ok(Lease { id, ttl: self.keep_alive_once(id).await? })
            }
            answer => Ok(Lease { id, ttl: seconds_of(answer?.ttl) }),
        }
    }

    /// Ends a lease, and deletes its keys.
    ///
    /// ```
    /// # testkit::example!(run, client, lease => {
    /// // The instance stops: nobody should wait until the lease ends by itself.
    /// client.revoke(lease.id).await?;
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Reason::LeaseNotFound`] if it has ended already.
    pub async fn revoke(&self, lease: LeaseId) -> Result<(), Error> {
        let request = pb::LeaseRevokeRequest { id: lease.0 };
        let rpc = Rpc::repeatable(Method::LeaseRevoke.name());
        self.call(rpc, request, send!(LeaseClient.lease_revoke)).await.map(drop)
    }

    /// Renews a lease once, and returns the time until it ends. [`Client::keep_alive`] renews it regularly.
    ///
    /// ```
    /// # testkit::example!(run, client, login = lease => {
    /// // With each click of the user.
    /// let remaining = client.keep_alive_once(login.id).await?;
    /// println!("the login ends in {remaining:?}");
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Reason::LeaseNotFound`] if it has ended.
    pub async fn keep_alive_once(&self, lease: LeaseId) -> Result<Duration, Error> {
        let request = pb::LeaseKeepAliveRequest { id: lease.0 };
        let send = |channel, request: tonic::Request<_>| async move {
            let requests = request.map(Requests::one);
            let mut answers = LeaseClient::new(channel).lease_keep_alive(requests).await?;
            match answers.get_mut().message().await? {
                Some(answer) => Ok(tonic::Response::new(answer)),
                None => Err(Status::unavailable("the stream has ended")),
            }
        };
        let answer = self.call(Rpc::of(Method::LeaseKeepAlive), request, send).await?;
        if answer.ttl <= 0 {
            return Err(Error::refused("etcdserver: requested lease not found"));
        }
        Ok(seconds_of(answer.ttl))
    }

    /// The state of a lease with its keys; `None` if it has ended.
    ///
    /// ```
    /// # testkit::example!(run, client, lease = lease_id => {
    /// match client.lease_status(lease).await? {
    ///     Some(status) => println!("{:?} left", status.remaining),
    ///     None => println!("it has ended"),
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn lease_status(&self, lease: LeaseId) -> Result<Option<LeaseStatus>, Error> {
        let request = pb::LeaseTimeToLiveRequest { id: lease.0, keys: true };
        let rpc = Rpc::of(Method::LeaseTimeToLive);
        let answer = self.call(rpc, request, send!(LeaseClient.lease_time_to_live)).await?;
        let pb::LeaseTimeToLiveResponse { ttl, granted_ttl, keys, .. } = answer;
        let keys = keys.iter().filter_map(|key| self.namespace.leave(key)).collect();
        let status =
            || LeaseStatus { remaining: seconds_of(ttl), ttl: seconds_of(granted_ttl), keys };
        Ok((granted_ttl > 0).then(status))
    }

    /// All leases.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// println!("{} leases exist", client.leases().await?.len());
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, or no member answered.
    pub async fn leases(&self) -> Result<Vec<LeaseId>, Error> {
        let request = pb::LeaseLeasesRequest {};
        let rpc = Rpc::of(Method::LeaseLeases);
        let answer = self.call(rpc, request, send!(LeaseClient.lease_leases)).await?;
        Ok(answer.leases.into_iter().map(|lease| LeaseId(lease.id)).collect())
    }
}

/// An expired lease that still exists has a negative time.
fn seconds_of(ttl: i64) -> Duration {
    Duration::from_secs(u64::try_from(ttl).unwrap_or(0))
}

#[test]
fn lease_ids_are_printed_as_in_the_keys_of_locks() {
    assert_eq!(LeaseId(0x1b_2c).to_string(), "1b2c");
    assert_eq!(LeaseId(-0x1b_2c).to_string(), "-1b2c");
}
