//! The reasons of refusals, which etcd names in the texts of its errors.

/// Creates the enum and its table from one list.
macro_rules! reasons {
    ($($name:ident = $text:literal,)*) => {
        /// Why the cluster refused a request. The names are those of etcd.
        ///
        /// ```
        /// # testkit::example!(run, client => {
        /// use metastore_client::Reason;
        ///
        /// if let Err(error) = client.put("reports/7", "done").await {
        ///     match error.reason() {
        ///         Some(Reason::NoSpace) => println!("an operator must make space"),
        ///         Some(Reason::PermissionDenied) => println!("this user may not write reports"),
        ///         _ => return Err(error),
        ///     }
        /// }
        /// # });
        /// ```
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Reason {
            $(#[doc = concat!("`", $text, "`")] $name,)*
            /// Another reason, which the message explains.
            Other,
        }

        const TEXTS: &[(Reason, &str)] = &[$((Reason::$name, $text),)*];
    };
}

reasons! {
    EmptyKey = "etcdserver: key is not provided",
    KeyNotFound = "etcdserver: key not found",
    ValueProvided = "etcdserver: value is provided",
    LeaseProvided = "etcdserver: lease is provided",
    TooManyOps = "etcdserver: too many operations in txn request",
    DuplicateKey = "etcdserver: duplicate key given in txn request",
    InvalidSortOption = "etcdserver: invalid sort option",
    Compacted = "etcdserver: mvcc: required revision has been compacted",
    FutureRevision = "etcdserver: mvcc: required revision is a future revision",
    NoSpace = "etcdserver: mvcc: database space exceeded",
    LeaseNotFound = "etcdserver: requested lease not found",
    LeaseExists = "etcdserver: lease already exists",
    LeaseTtlTooLarge = "etcdserver: too large lease TTL",
    MemberExists = "etcdserver: member ID already exist",
    PeerUrlExists = "etcdserver: Peer URLs already exists",
    MemberNotEnoughStarted = "etcdserver: re-configuration failed due to not enough started members",
    MemberBadUrls = "etcdserver: given member URLs are invalid",
    MemberNotFound = "etcdserver: member not found",
    MemberNotLearner = "etcdserver: can only promote a learner member",
    LearnerNotReady = "etcdserver: can only promote a learner member which is in sync with leader",
    TooManyLearners = "etcdserver: too many learner members in cluster",
    ClusterIdMismatch = "etcdserver: cluster ID mismatch",
    RequestTooLarge = "etcdserver: request is too large",
    TooManyRequests = "etcdserver: too many requests",
    RateExceeded = "etcdserver: too many requests per second",
    RootUserNotExist = "etcdserver: root user does not exist",
    RootRoleNotExist = "etcdserver: root user does not have root role",
    UserExists = "etcdserver: user name already exists",
    UserEmpty = "etcdserver: user name is empty",
    UserNotFound = "etcdserver: user name not found",
    RoleExists = "etcdserver: role name already exists",
    RoleNotFound = "etcdserver: role name not found",
    RoleEmpty = "etcdserver: role name is empty",
    AuthFailed = "etcdserver: authentication failed, invalid user ID or password",
    PermissionNotGiven = "etcdserver: permission not given",
    PermissionDenied = "etcdserver: permission denied",
    RoleNotGranted = "etcdserver: role is not granted to the user",
    PermissionNotGranted = "etcdserver: permission is not granted to the role",
    AuthNotEnabled = "etcdserver: authentication is not enabled",
    InvalidAuthToken = "etcdserver: invalid auth token",
    InvalidAuthManagement = "etcdserver: invalid auth management",
    AuthOldRevision = "etcdserver: revision of auth store is old",
    NoLeader = "etcdserver: no leader",
    NotLeader = "etcdserver: not leader",
    NotCapable = "etcdserver: not capable",
    Unhealthy = "etcdserver: unhealthy cluster",
    Corrupt = "etcdserver: corrupt cluster",
    NotSupportedForLearner = "etcdserver: rpc not supported for learner",
    BadLeaderTransferee = "etcdserver: bad leader transferee",
    WrongDowngradeVersionFormat = "etcdserver: wrong downgrade target version format",
    InvalidDowngradeTargetVersion = "etcdserver: invalid downgrade target version",
    DowngradeInProcess = "etcdserver: cluster has a downgrade job in progress",
    WatchRangeEmpty = "mvcc: watcher range is empty",
    KeyspaceNotFound = "etcdserver: keyspace not found",
    KeyspaceExists = "etcdserver: keyspace already exists",
    KeyspaceConflict = "etcdserver: the request names more than one keyspace",
    TenantClosed = "etcdserver: permission denied: this tenant has no authentication, and the cluster requires it: enable it as a root of `default`, or list the tenant in --open-keyspaces",
    DefaultClosed = "etcdserver: permission denied: authentication is off, and --require-auth is set: restore the data if it is lost, or enable authentication with the certificate `root`",
    KeyspacesNotSupported = "the member does not support keyspaces: it is etcd, or an older release of MetaStore",
}

impl Reason {
    /// The reason for the text of a server.
    pub(crate) fn of(message: &str) -> Reason {
        let found = TEXTS.iter().find(|(_, text)| message == *text);
        found.map_or(Reason::Other, |(reason, _)| *reason)
    }

    /// The text, which is empty for [`Reason::Other`].
    pub(crate) fn text(self) -> &'static str {
        TEXTS.iter().find(|(reason, _)| *reason == self).map_or("", |(_, text)| text)
    }
}
