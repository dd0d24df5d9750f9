//! Why a request fails: one table of etcd's errors.
//!
//! Clients of every language recognise an error by its exact text first and by its code second, so
//! both are etcd's, byte for byte. Two rows differ from what etcd declares, and say so.
//!
//! ```
//! use api::EtcdError;
//! let (code, text) = EtcdError::EmptyKey.row();
//! assert_eq!(code, tonic::Code::InvalidArgument);
//! assert_eq!(text, "etcdserver: key is not provided");
//! ```

use member::requests::replies::RequestError;
use state::engine::EngineError;
use state::mvcc::range::ReadError;
use state::outcome::Refusal;
use telemetry::metrics::METRICS;
use tonic::{Code, Status};

/// The result of a call.
pub type Result<T, E = EtcdError> = std::result::Result<T, E>;

/// Defines [`EtcdError`] by its rows: name, code and text.
macro_rules! errors {
    ($($name:ident = $code:ident, $text:literal;)*) => {
        /// A row of the table.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum EtcdError {
            $($name,)*
            /// [`EtcdError::TooLargeForMemory`] for a deletion. Its status also has this number.
            DeletionTooLarge { fitting_keys: u32 },
        }

        impl EtcdError {
            /// Every row, for tests.
            pub const ALL: &[EtcdError] = &[$(EtcdError::$name),*];

            /// The code and the text that go out.
            pub fn row(self) -> (Code, &'static str) {
                match self {
                    $(EtcdError::$name => (Code::$code, $text),)*
                    EtcdError::DeletionTooLarge { .. } => EtcdError::TooLargeForMemory.row(),
                }
            }
        }
    };
}

errors! {
    PermissionDenied = PermissionDenied, "etcdserver: permission denied";
    RootUserNotExist = FailedPrecondition, "etcdserver: root user does not exist";
    RootRoleNotExist = FailedPrecondition, "etcdserver: root user does not have root role";
    UserExists = FailedPrecondition, "etcdserver: user name already exists";
    UserEmpty = InvalidArgument, "etcdserver: user name is empty";
    UserNotFound = FailedPrecondition, "etcdserver: user name not found";
    RoleExists = FailedPrecondition, "etcdserver: role name already exists";
    RoleNotFound = FailedPrecondition, "etcdserver: role name not found";
    RoleEmpty = InvalidArgument, "etcdserver: role name is empty";
    AuthFailed = InvalidArgument, "etcdserver: authentication failed, invalid user ID or password";
    PermissionNotGiven = InvalidArgument, "etcdserver: permission not given";
    RoleNotGranted = FailedPrecondition, "etcdserver: role is not granted to the user";
    PermissionNotGranted = FailedPrecondition, "etcdserver: permission is not granted to the role";
    AuthNotEnabled = FailedPrecondition, "etcdserver: authentication is not enabled";
    InvalidAuthToken = Unauthenticated, "etcdserver: invalid auth token";
    InvalidAuthManagement = InvalidArgument, "etcdserver: invalid auth management";
    AuthOldRevision = InvalidArgument, "etcdserver: revision of auth store is old";
    // Clients open the stream again and continue where it ended.
    PermissionsChanged = Unavailable, "etcdserver: permissions have changed";
    // etcd has no such errors. They begin like the first one, for which scripts search.
    TenantClosed = PermissionDenied, "etcdserver: permission denied: this tenant has no authentication, and the cluster requires it: enable it as a root of `default`, or list the tenant in --open-keyspaces";
    DefaultClosed = PermissionDenied, "etcdserver: permission denied: authentication is off, and --require-auth is set: restore the data if it is lost, or enable authentication with the certificate `root`";
    // The texts of etcd's libraries, which it passes on.
    SessionExpired = Unknown, "mutex: session is expired";
    ElectionNotLeader = Unknown, "election: not leader";
    ElectionNoLeader = Unknown, "election: no leader";
    NoLeaderField = Unknown, "\"leader\" field must be provided";
    NoPasswordUser = Unknown, "auth: authentication failed, password was given for no password user";
    VerifyOnlyKey = Unknown, "auth: token signing attempted with verify-only key";
    PasswordTooLong = Unknown, "bcrypt: password length exceeds 72 bytes";
    NoRandomness = Internal, "etcdserver: the system has no random numbers";
    EmptyKey = InvalidArgument, "etcdserver: key is not provided";
    // Not `NotFound`: a put that keeps a value or lease names a key that is absent.
    KeyNotFound = InvalidArgument, "etcdserver: key not found";
    ValueProvided = InvalidArgument, "etcdserver: value is provided";
    LeaseProvided = InvalidArgument, "etcdserver: lease is provided";
    TooManyOps = InvalidArgument, "etcdserver: too many operations in txn request";
    DuplicateKey = InvalidArgument, "etcdserver: duplicate key given in txn request";
    InvalidClientApiVersion = InvalidArgument, "etcdserver: invalid client api version";
    InvalidSortOption = InvalidArgument, "etcdserver: invalid sort option";
    Compacted = OutOfRange, "etcdserver: mvcc: required revision has been compacted";
    FutureRevision = OutOfRange, "etcdserver: mvcc: required revision is a future revision";
    NoSpace = ResourceExhausted, "etcdserver: mvcc: database space exceeded";
    LeaseNotFound = NotFound, "etcdserver: requested lease not found";
    LeaseExists = FailedPrecondition, "etcdserver: lease already exists";
    LeaseTtlTooLarge = OutOfRange, "etcdserver: too large lease TTL";
    WatchCanceled = Cancelled, "etcdserver: watch canceled";
    RequestTooLarge = InvalidArgument, "etcdserver: request is too large";
    // etcd declares it as ResourceExhausted but sends it as Unknown; clients know the text.
    TooManyRequests = Unknown, "etcdserver: too many requests";
    // Limits that etcd does not have.
    TooManyWatches = ResourceExhausted, "etcdserver: too many watches";
    TooManyLeases = ResourceExhausted, "etcdserver: too many leases";
    TooManyConnections = ResourceExhausted, "etcdserver: too many connections of this keyspace";
    TooLargeForMemory = ResourceExhausted, "etcdserver: the request needs more memory than is free";
    RateExceeded = ResourceExhausted, "etcdserver: too many requests per second";
    NoLeader = Unavailable, "etcdserver: no leader";
    NotLeader = FailedPrecondition, "etcdserver: not leader";
    BadLeaderTransferee = FailedPrecondition, "etcdserver: bad leader transferee";
    LeaderChanged = Unavailable, "etcdserver: leader changed";
    MemberExists = FailedPrecondition, "etcdserver: member ID already exist";
    PeerUrlExists = FailedPrecondition, "etcdserver: Peer URLs already exists";
    // Like `TooManyRequests`.
    MemberNotEnoughStarted = Unknown, "etcdserver: re-configuration failed due to not enough started members";
    MemberBadUrls = InvalidArgument, "etcdserver: given member URLs are invalid";
    // etcd has no such error.
    NoPeerPort = FailedPrecondition, "etcdserver: no new member could reach a peer URL with port 0: set --listen-peer-urls, and run metastorectl member update";
    MemberNotFound = NotFound, "etcdserver: member not found";
    MemberNotLearner = FailedPrecondition, "etcdserver: can only promote a learner member";
    LearnerNotReady = FailedPrecondition, "etcdserver: can only promote a learner member which is in sync with leader";
    TooManyLearners = FailedPrecondition, "etcdserver: too many learner members in cluster";
    Unhealthy = Unavailable, "etcdserver: unhealthy cluster";
    NotSupportedForLearner = FailedPrecondition, "etcdserver: rpc not supported for learner";
    WrongDowngradeVersion = InvalidArgument, "etcdserver: wrong downgrade target version format";
    InvalidDowngradeTarget = InvalidArgument, "etcdserver: invalid downgrade target version";
    ClusterVersionUnavailable = FailedPrecondition, "etcdserver: cluster version not found during downgrade";
    DowngradeInProgress = FailedPrecondition, "etcdserver: cluster has a downgrade job in progress";
    TransferTimeout = Unknown, "etcdserver: request timed out, leader transfer took too long";
    Installing = Unavailable, "etcdserver: the member is installing a snapshot";
    Stopped = Unavailable, "etcdserver: server stopped";
    Timeout = Unavailable, "etcdserver: request timed out";
    TimeoutLeaderFailed = Unavailable, "etcdserver: request timed out, possibly due to previous leader failure";
    TimeoutConnectionLost = Unavailable, "etcdserver: request timed out, possibly due to connection lost";
    // The text of Go's library, which etcd passes on.
    DeadlineExceeded = DeadlineExceeded, "context deadline exceeded";
    UnknownMethod = Unknown, "etcdserver: unknown method";
    Corrupt = DataLoss, "etcdserver: corrupt cluster";
    // Errors about migrations, which etcd does not have.
    Following = Unavailable, "etcdserver: the cluster follows another one until the cut-over";
    OtherRevision = FailedPrecondition, "etcdserver: the change would get another revision";
    NotFollowing = FailedPrecondition, "etcdserver: the cluster follows no other one";
    // Errors about keyspaces, which etcd does not have.
    KeyspaceNotFound = NotFound, "etcdserver: keyspace not found";
    KeyspaceExists = AlreadyExists, "etcdserver: keyspace already exists";
    KeyspaceConflict = PermissionDenied, "etcdserver: the request names more than one keyspace";
    // Nothing was changed. The client tries again, and reaches the right keyspace or gets one of the errors above.
    KeyspaceChanged = Unavailable, "etcdserver: the keyspace has been replaced or deleted";
    KeyspacesInactive = FailedPrecondition, "etcdserver: keyspaces need format level 3, which is activated once all members respond";
    RegionsInactive = FailedPrecondition, "etcdserver: regions and standbys need format level 3, which is activated once all members respond";
    RepairsInactive = FailedPrecondition, "etcdserver: repairs need format level 4, which is activated once all members respond";
    RegionNotFound = InvalidArgument, "etcdserver: no member is in this region";
    SnapshotOfTenants = FailedPrecondition, "etcdserver: --snapshot-format=etcd cannot save a cluster with tenants: save each one with metastorectl --keyspace NAME snapshot save, or use --snapshot-format=auto";
    RouteTaken = InvalidArgument, "etcdserver: another keyspace has this port offset, server name or common name";
    TooManyKeyspaces = ResourceExhausted, "etcdserver: too many keyspaces";
    BadRestore = InvalidArgument, "etcdserver: a part of the restore is missing, out of order or damaged";
    Deleting = Unavailable, "etcdserver: a large deletion is under way";
    StreamSortOrder = Unimplemented, "RangeStream does not support custom sort orders";
    StreamFilter = Unimplemented, "RangeStream does not support revision filters";
    // etcd crashes instead, so the text is ours.
    UnknownAlarmAction = InvalidArgument, "etcdserver: unknown alarm action";
    NotAudited = Unavailable, "etcdserver: the audit log cannot be written";
    // Our text as well: an incomplete copy must not look complete.
    SnapshotCut = Unavailable, "etcdserver: snapshot ended early";
    HoldEnded = Unavailable, "etcdserver: the read was ended to free the old data that it kept";
    StorageFailed = Internal, "etcdserver: read from the storage engine failed";
    DefragmentFailed = Internal, "etcdserver: defragment failed, the disk may be full";
    DefragmentDamaged = Internal, "etcdserver: defragment failed, a file of the storage engine is damaged";
}

impl EtcdError {
    /// The text alone, as it stands in a response that reports an error without failing.
    pub fn text(self) -> &'static str {
        self.row().1
    }
}

impl From<admission::Stopped> for EtcdError {
    fn from(_: admission::Stopped) -> EtcdError {
        EtcdError::Stopped
    }
}

impl From<EtcdError> for Status {
    fn from(error: EtcdError) -> Status {
        let (code, text) = error.row();
        match error {
            EtcdError::DeletionTooLarge { fitting_keys } => {
                Status::new(code, format!("{text}: {fitting_keys} keys would fit"))
            }
            _ => Status::new(code, text),
        }
    }
}

impl From<Refusal> for EtcdError {
    fn from(refusal: Refusal) -> EtcdError {
        match refusal {
            Refusal::Compacted => EtcdError::Compacted,
            Refusal::FutureRevision => EtcdError::FutureRevision,
            Refusal::NoSpace => EtcdError::NoSpace,
            Refusal::Corrupt => EtcdError::Corrupt,
            Refusal::Following => EtcdError::Following,
            Refusal::OtherRevision => EtcdError::OtherRevision,
            Refusal::KeyNotFound => EtcdError::KeyNotFound,
            Refusal::LeaseNotFound => EtcdError::LeaseNotFound,
            Refusal::LeaseExists => EtcdError::LeaseExists,
            Refusal::LeaseTtlTooLarge => EtcdError::LeaseTtlTooLarge,
            Refusal::StaleTerm => EtcdError::LeaderChanged,
            Refusal::UnknownAlarmAction => EtcdError::UnknownAlarmAction,
            Refusal::KeyspaceNotFound => EtcdError::KeyspaceNotFound,
            Refusal::KeyspaceExists => EtcdError::KeyspaceExists,
            Refusal::RouteTaken => EtcdError::RouteTaken,
            Refusal::TooManyKeyspaces => EtcdError::TooManyKeyspaces,
            Refusal::TooManyLeases => EtcdError::TooManyLeases,
            Refusal::BadRestore => EtcdError::BadRestore,
            Refusal::Deleting => EtcdError::Deleting,
            Refusal::UserEmpty => EtcdError::UserEmpty,
            Refusal::AuthOldRevision => EtcdError::AuthOldRevision,
            Refusal::PermissionDenied => EtcdError::PermissionDenied,
            Refusal::RootUserNotExist => EtcdError::RootUserNotExist,
            Refusal::RootRoleNotExist => EtcdError::RootRoleNotExist,
            Refusal::UserExists => EtcdError::UserExists,
            Refusal::UserNotFound => EtcdError::UserNotFound,
            Refusal::RoleExists => EtcdError::RoleExists,
            Refusal::RoleNotFound => EtcdError::RoleNotFound,
            Refusal::RoleEmpty => EtcdError::RoleEmpty,
            Refusal::PermissionNotGiven => EtcdError::PermissionNotGiven,
            Refusal::RoleNotGranted => EtcdError::RoleNotGranted,
            Refusal::PermissionNotGranted => EtcdError::PermissionNotGranted,
            Refusal::AuthNotEnabled => EtcdError::AuthNotEnabled,
            Refusal::InvalidAuthManagement => EtcdError::InvalidAuthManagement,
            Refusal::MemberNotFound => EtcdError::MemberNotFound,
            Refusal::MemberExists => EtcdError::MemberExists,
            Refusal::PeerUrlExists => EtcdError::PeerUrlExists,
            Refusal::TooManyLearners => EtcdError::TooManyLearners,
            Refusal::NotEnoughVoters => EtcdError::MemberNotEnoughStarted,
            Refusal::NotLearner => EtcdError::MemberNotLearner,
            Refusal::LearnerNotReady => EtcdError::LearnerNotReady,
        }
    }
}

impl From<RequestError> for EtcdError {
    fn from(error: RequestError) -> EtcdError {
        match error {
            RequestError::Timeout => EtcdError::Timeout,
            RequestError::TimeoutLeaderFailed => EtcdError::TimeoutLeaderFailed,
            RequestError::TimeoutConnectionLost => EtcdError::TimeoutConnectionLost,
            RequestError::TimeoutWithoutLeader => EtcdError::DeadlineExceeded,
            RequestError::Stopped => EtcdError::Stopped,
            RequestError::NoSpace => EtcdError::NoSpace,
            RequestError::NoLeader => EtcdError::NoLeader,
            RequestError::TooManyRequests => EtcdError::TooManyRequests,
        }
    }
}

impl From<ReadError> for EtcdError {
    fn from(error: ReadError) -> EtcdError {
        match error {
            ReadError::Refused(refusal) => refusal.into(),
            ReadError::Engine(error) => error.into(),
        }
    }
}

/// The client hears that the storage failed; the operator reads why.
impl From<EngineError> for EtcdError {
    fn from(error: EngineError) -> EtcdError {
        if matches!(error, EngineError::HoldEnded) {
            return EtcdError::HoldEnded;
        }
        if matches!(error, EngineError::Unloaded) {
            return EtcdError::Installing;
        }
        tracing::error!(error = &error as &dyn std::error::Error, "failed to read from the engine");
        EtcdError::StorageFailed
    }
}

/// Counts a rejection for a lack of memory.
pub(crate) fn no_memory() -> EtcdError {
    METRICS.refused("memory");
    EtcdError::TooManyRequests
}

/// The same for a request that would not fit even if it were the only one.
pub(crate) fn too_large_for_memory() -> EtcdError {
    METRICS.refused("memory");
    EtcdError::TooLargeForMemory
}

/// The same for a deletion, of which a part may fit.
pub(crate) fn deletion_too_large(fitting_keys: u64) -> EtcdError {
    METRICS.refused("memory");
    EtcdError::DeletionTooLarge { fitting_keys: fitting_keys.try_into().unwrap_or(u32::MAX) }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn no_two_errors_look_the_same_to_a_client() {
        let texts: HashSet<&str> = EtcdError::ALL.iter().map(|error| error.text()).collect();
        assert_eq!(texts.len(), EtcdError::ALL.len());
    }
}
