//! What to do after an error of a server.

const NO_SPACE: &str = "The data has reached `--quota-backend-bytes`, or the disk or the memory is full: the log of the member \
                        says which. Add space, or delete keys and run `compaction`. Then run `alarm disarm`: \
                        docs/operations/out-of-space.md";
const CORRUPT: &str = "A member has other data than the others, or a migration has moved the data. `explain` says which: docs/repair.md";

/// Parts of error texts, and what to do. The first that fits counts.
const ADVICE: &[(&str, &str)] = &[
    ("database space exceeded", NO_SPACE),
    ("NOSPACE", NO_SPACE),
    (
        "this tenant has no authentication",
        "Add `--user` with a root of `default`, or use a certificate of the tenant: docs/keyspaces.md#who-may-use-a-tenant",
    ),
    (
        "--require-auth is set",
        "Only the certificate `root` is served until then: docs/keyspaces.md#require-authentication",
    ),
    (
        "permission denied",
        "The user has no role that allows it. `who-can read KEY` shows who may, and root can grant a role.",
    ),
    ("user name is empty", "Requests need a user here: add `--user NAME`."),
    ("invalid user ID or password", "Check `--user` and the password."),
    ("invalid auth token", "The login has expired, or belongs to another cluster. Log in again."),
    (
        "authentication is not enabled",
        "Omit `--user`, or turn authentication on with `auth enable`.",
    ),
    (
        "required revision has been compacted",
        "The history before the last compaction is deleted. Read a newer revision; a watch must begin with a new list of the keys.",
    ),
    (
        "required revision is a future revision",
        "The cluster has not reached this revision. If it had, it was restored from a backup: clients must read everything again.",
    ),
    (
        "request is too large",
        "Send less at once, or raise `--max-request-bytes` of the members. Keep large values elsewhere, and store a reference.",
    ),
    (
        "too many operations in txn",
        "Split the transaction, or raise `--max-txn-ops` of the members.",
    ),
    ("duplicate key given in txn", "A transaction may write each key only once."),
    (
        "too many requests per second",
        "`--max-requests-per-second` or `--max-user-requests-per-second` of the member is reached.",
    ),
    (
        "too many requests",
        "The member is short of memory, or requests arrive faster than it handles them. Send fewer: `explain` looks for the reason.",
    ),
    (
        "more memory than is free",
        "Use smaller ranges and compact after each deletion, or add memory: docs/configuration.md#metastore-limits",
    ),
    (
        "too many watches",
        "A limit is reached. Share watches between programs, or raise the limit: docs/configuration.md",
    ),
    (
        "too many leases",
        "A limit is reached. Share leases between keys, or raise the limit: docs/configuration.md",
    ),
    (
        "no leader",
        "Most members are down, or cannot reach each other. `endpoint health --cluster` shows which: docs/repair.md#lost-quorum",
    ),
    (
        "request timed out",
        "The leader has changed, or the disks are slow. The request may have been executed. `explain` looks for the reason.",
    ),
    ("leader changed", "Send the request again."),
    ("corrupt cluster", CORRUPT),
    ("CORRUPT", CORRUPT),
    (
        "unhealthy cluster",
        "The change could leave too few members. Repair those that are down first.",
    ),
    (
        "not enough started members",
        "Start the members that were added before, or remove them: `member list`.",
    ),
    (
        "learner member which is in sync",
        "The learner is behind, does not respond, or has other data. Run `explain --cluster`.",
    ),
    ("too many learner members", "Promote a learner first, or remove it: `member list`."),
    ("member not found", "`member list` prints the ids."),
    (
        "requested lease not found",
        "It has expired, or was revoked. `lease list` prints the others.",
    ),
    ("keyspace not found", "`keyspace list`, without `--keyspace`, prints the names."),
    (
        "more than one keyspace",
        "The port, the server name or the certificate selects a keyspace already. Omit `--keyspace`, or change them.",
    ),
    ("user name not found", "`user list` prints the names."),
    ("role name not found", "`role list` prints the names."),
    (
        "the audit log cannot be written",
        "The disk of the audit log is full or broken. The log of the member says more.",
    ),
    (
        "storage engine failed",
        "The log of the member says why. The disk may be damaged: docs/repair.md",
    ),
    (
        "deadline exceeded",
        "No member has answered in time. `explain` looks for the reason, and `--command-timeout` allows more time.",
    ),
];

const KEYSPACE_LIMIT: &str = "The keyspace or the member has reached a limit. `keyspace get` and `keyspace update` show and change those of the keyspace.";
const KEYSPACE_NO_SPACE: &str = "The keyspace has reached its quota, or the cluster is full. Raise the quota with `keyspace update`. Or \
                                 delete keys, and run `compaction` and `alarm disarm`.";
const KEYSPACE_CORRUPT: &str = "`migrate --cutover` has moved the keyspace, or a member has other data than the others. `alarm list` of \
                                `default` shows only the latter: docs/repair.md";

/// Parts of error texts, and what to do in a keyspace.
const KEYSPACE_ADVICE: &[(&str, &str)] = &[
    ("database space exceeded", KEYSPACE_NO_SPACE),
    ("NOSPACE", KEYSPACE_NO_SPACE),
    ("corrupt cluster", KEYSPACE_CORRUPT),
    ("CORRUPT", KEYSPACE_CORRUPT),
    ("too many requests per second", KEYSPACE_LIMIT),
    ("too many watches", KEYSPACE_LIMIT),
    ("too many leases", KEYSPACE_LIMIT),
    ("too many connections", KEYSPACE_LIMIT),
    (
        "user name is empty",
        "Requests need a user here: add `--user NAME`. The root of `default` counts only if `default` has authentication: \
         docs/keyspaces.md#help-a-tenant",
    ),
];

/// Parts of the errors of a connection, and what to do.
const CONNECTION_ADVICE: &[(&str, &str)] = &[
    (
        "certificate expired",
        "The certificate of the member has expired: replace the file in its `--cert-file`, a restart is not needed. If it is new, \
         compare the clocks of both machines.",
    ),
    ("no leader", "The member runs, but has no leader. `explain` looks for the reason."),
    ("404 Not Found", "This port serves no gRPC. Name one of `--listen-client-urls`."),
    // The member says it about the certificate of the client.
    ("CertificateExpired", "The certificate in `--cert` has expired: replace it."),
];

/// Parts of the errors of TLS, and what to do. The first that fits counts.
const TLS_ADVICE: &[(&str, &str)] = &[
    ("certificate: UnknownIssuer", "Name the CA of the members in `--cacert`."),
    ("not valid for name", "Use a name or an address of that certificate in `--endpoints`."),
    ("not valid yet", "Compare the clocks of both machines."),
    ("invalid peer certificate", "Check `--cacert`, and the certificate of the member."),
    ("alert: CertificateRequired", "The member needs a certificate: add `--cert` and `--key`."),
    ("received fatal alert", "Check `--cert` and `--key`. The log of the member says more."),
    ("received corrupt message", "If this port has no TLS, use `http://` without certificates."),
    ("peer is incompatible", "Check the versions and the cipher suites of the member."),
    ("the member expects TLS", "Use `https://` in `--endpoints`, and add `--cacert`."),
];

/// What to do after an error with this text.
pub fn of(error: &str) -> Option<&'static str> {
    ADVICE.iter().find(|(part, _)| error.contains(part)).map(|(_, advice)| *advice)
}

/// What to do instead if the request was for a keyspace, which has limits of its own.
pub fn in_keyspace(error: &str) -> Option<&'static str> {
    KEYSPACE_ADVICE.iter().find(|(part, _)| error.contains(part)).map(|(_, advice)| *advice)
}

/// What to do if a connection fails with this text.
pub fn of_connection(error: &str) -> Option<&'static str> {
    CONNECTION_ADVICE.iter().find(|(part, _)| error.contains(part)).map(|(_, advice)| *advice)
}

/// The error with what to do, if a connection fails with this text because of TLS.
pub fn of_tls(error: &str) -> Option<String> {
    let (_, advice) = TLS_ADVICE.iter().find(|(part, _)| error.contains(part))?;
    let general = || format!("TLS has failed ({error}). {advice}");
    Some(of_connection(error).map_or_else(general, str::to_owned))
}

#[test]
fn the_first_part_that_fits_counts() {
    for (index, (part, advice)) in ADVICE.iter().enumerate() {
        assert_eq!(of(&format!("etcdserver: {part}")), Some(*advice), "{index}");
    }
    assert_eq!(of("etcdserver: something else"), None);
}
