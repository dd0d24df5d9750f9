//! The errors of all calls, and what they say about the request.
//!
//! | error | was the request executed? |
//! |---|---|
//! | [`Error::Refused`], [`Error::Unreachable`] | no |
//! | [`Error::Interrupted`], [`Error::Timeout`], [`Reason::NoSpace`] | perhaps: see [`Error::may_have_been_executed`] |

mod reason;

use std::time::Duration;

pub use reason::Reason;

/// The cause of an error, for messages.
///
/// ```
/// use metastore_client::Source;
///
/// let source: Source = "the address has no port".into();
/// assert_eq!(source.to_string(), "the address has no port");
/// ```
pub type Source = Box<dyn std::error::Error + Send + Sync>;

/// Why a call failed.
///
/// ```
/// # testkit::example!(run, client = client_with_history => {
/// use metastore_client::{Error, Get, Reason};
///
/// match client.get(Get::key("a").revision(2)).await {
///     Err(Error::Refused { reason: Reason::Compacted, .. }) => println!("too old"),
///     result => println!("{:?}", result?.first()),
/// }
/// # });
/// ```
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An address or a certificate is invalid.
    #[error("{what} is invalid")]
    Configuration {
        /// The name of the setting, with its value if that is not secret.
        what: String,
        /// Why it is invalid.
        source: Source,
    },
    /// The cluster refused the request. It had no effect.
    #[error("{message}")]
    Refused {
        /// For programs.
        reason: Reason,
        /// The text of the server.
        message: String,
    },
    /// No member could be reached. The request was not sent.
    #[error("no member can be reached")]
    Unreachable {
        /// The error of the last attempt.
        source: Source,
    },
    /// The connection or the member failed before it answered.
    #[error("the request was interrupted")]
    Interrupted {
        /// What the connection or the server reported.
        source: Source,
    },
    /// There was no answer in time.
    #[error("no answer within {after:?}")]
    Timeout {
        /// The time limit of the request.
        after: Duration,
    },
    /// A watch needs events that are not stored any more.
    #[error("the events before revision {compact_revision} have been compacted")]
    Compacted {
        /// The oldest revision whose events are available.
        compact_revision: i64,
    },
    /// The server sent something that the protocol does not allow.
    #[error("the server sent {what}")]
    Protocol {
        /// What was wrong.
        what: &'static str,
    },
    /// Writing the snapshot failed.
    #[error("write the snapshot")]
    Write(#[source] std::io::Error),
    /// The session has ended, and its locks are lost.
    #[error("the session has expired")]
    SessionExpired,
    /// This session holds the lock, or waits for it. Tasks that compete need one session each.
    #[error("this session has {key:?} already")]
    HeldBySession {
        /// The key of the lock.
        key: String,
    },
    /// The leadership is lost, because the session has expired or another program has deleted the key.
    #[error("this candidate does not lead")]
    NotLeader,
    /// All places of a [`DoubleBarrier`](crate::concurrency::DoubleBarrier) are taken.
    #[error("the barrier has enough participants")]
    BarrierFull,
}

impl Error {
    /// A refusal with this text of the server. When a watch is refused, there is a description of the code before it.
    #[doc(hidden)]
    #[must_use]
    pub fn refused(text: &str) -> Error {
        let message = text.rsplit_once(" desc = ").map_or(text, |(_, message)| message);
        Error::Refused { reason: Reason::of(message), message: message.to_owned() }
    }

    /// Whether the request may have changed something. Then a caller reads the data before it sends the request again.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// match client.put("orders/7", "paid").await {
    ///     Err(error) if error.may_have_been_executed() => println!("read the order first: {error}"),
    ///     Err(error) => println!("the order is not paid: {error}"),
    ///     Ok(answer) => println!("paid in revision {}", answer.revision),
    /// }
    /// # });
    /// ```
    #[must_use]
    pub fn may_have_been_executed(&self) -> bool {
        // The write that reaches the quota is applied, and still gets this error.
        matches!(self, Error::Interrupted { .. } | Error::Timeout { .. })
            || self.reason() == Some(Reason::NoSpace)
    }

    /// Whether another login may help.
    pub(crate) fn wants_login(&self) -> bool {
        let reason = self.reason();
        matches!(
            reason,
            Some(
                Reason::InvalidAuthToken
                    | Reason::AuthOldRevision
                    | Reason::UserEmpty
                    | Reason::TenantClosed
            )
        )
    }

    /// Whether the same call may succeed later: members or connections have failed, or a member is overloaded.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// let greeting = match client.get("greeting").await {
    ///     Err(error) if error.is_temporary() => "hello".to_owned(),
    ///     answer => answer?.first().map(|kv| kv.value_str().into_owned()).unwrap_or_default(),
    /// };
    /// # });
    /// ```
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        matches!(self.reason(), Some(Reason::TooManyRequests | Reason::RateExceeded))
            || matches!(
                self,
                Error::Unreachable { .. } | Error::Interrupted { .. } | Error::Timeout { .. }
            )
    }

    /// The reason if the cluster refused the request.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::Reason;
    ///
    /// match client.auth().add_role("monitoring").await {
    ///     Err(error) if error.reason() == Some(Reason::RoleExists) => println!("nothing to do"),
    ///     result => result?,
    /// }
    /// # });
    /// ```
    #[must_use]
    pub fn reason(&self) -> Option<Reason> {
        match self {
            Error::Refused { reason, .. } => Some(*reason),
            _ => None,
        }
    }
}

#[test]
fn refusals_have_the_reason_of_their_text() {
    let reason = |text| Error::refused(text).reason();
    assert_eq!(reason("etcdserver: no leader"), Some(Reason::NoLeader));
    assert_eq!(reason("etcdserver: server stopped"), Some(Reason::Other));
    let watch =
        Error::refused("rpc error: code = PermissionDenied desc = etcdserver: permission denied");
    assert_eq!(watch.reason(), Some(Reason::PermissionDenied));
    assert_eq!(watch.to_string(), "etcdserver: permission denied");
}

#[test]
fn a_write_at_the_quota_may_have_been_executed() {
    let error = Error::refused("etcdserver: mvcc: database space exceeded");
    assert!(error.may_have_been_executed() && !error.is_temporary());
}
