//! `docs/configuration.md` is generated from the table of flags. `UPDATE_GOLDENFILES=1 cargo test -p
//! server --test knobs docs` rewrites it; review the difference as prose.

use std::fmt::Write;

use config::flags::{self, Flag, FlagSupport, GROUPS, RETIRED};
use config::{GATES, GateSupport, Stage};

const INTRODUCTION: &str = "\
# Configuration

MetaStore knows all flags of etcd 3.7 with their names and, [with few exceptions](compat.md), their defaults, and the corresponding environment
variables and keys of the configuration file:

```text
--max-txn-ops=256   --max-txn-ops 256   -max-txn-ops=256    the last value counts
ETCD_MAX_TXN_OPS=256                                        or METASTORE_MAX_TXN_OPS
max-txn-ops: 256                                            in the file of --config-file
```

The default of a flag is always accepted. For other values the last column says what happens:

| | |
|---|---|
| works | The flag is implemented. |
| reloaded | The flag is implemented, and a running member uses a new value [without a restart](operations/configure.md#change-settings-without-a-restart). |
| accepted | The flag has no effect, because its purpose is always met. Its row says how. |
| warned | etcd 3.7 has removed the flag. The member starts and logs a warning that says what happens instead. |
| refused | The member does not start, because ignoring the flag would be unsafe. |

`metastore config check` checks the settings without a start, and `metastore config show` prints them with their
sources. [deploy/config](../deploy/config/metastore.yaml) has a file with all settings, and examples.

The flags under *Storage of MetaStore*, *Backups of MetaStore*, *Limits of MetaStore*, *REST API of MetaStore* and
*Audit log*, `--request-timeout`, `--peer-dial-timeout`, `--join-timeout`, `--stop-timeout`, `--client-threads`, `--reader-threads`, those that
begin with `--login-`, `--cert-expiry-warning`, `--warning-stall-duration`, `--warning-sync-duration`, `--flight-records-keep`, `--metrics-prefixes`
and `--strict-flags` do not exist in etcd.

The member writes a snapshot in the background when the log has grown by twice the size of the last snapshot,
and by at least `--snapshot-log-bytes`. Then it deletes the log before the previous snapshot,
except for what other members still lack, up to `--follower-log-bytes` and until the member has been silent for 900 election timeouts.
With `--engine=rocksdb` a flush replaces the snapshot. The number of log entries (`--snapshot-count`) does not
matter.
";

/// A title of the table and the text after its flags.
const ENGINES: (&str, &str) = (
    "Storage of MetaStore",
    "
The first start selects the engine and records it in the data directory. A later start with another engine is
refused with a message that names the recorded one.

| | memory | rocksdb |
|---|---|---|
| use it for | data that fits into memory with its history | data that is larger than memory |
| in memory | everything | the key index (keys, revisions, leases, sizes of values) and a cache of a fixed size |
| a read of the current revision | reads memory | reads a file unless the value is in the cache |
| on disk | two snapshot files, and the log after the older one | files of RocksDB, and the log after the last flush |
| a start reads | the snapshot and the log after it | the keys and revisions of the history without values, and the log after the flush |

The memory of `rocksdb` is the key index plus `--rocksdb-cache-bytes`. A third of the cache is for values that
were read or written recently; the rest is for file blocks and write buffers. The member raises the alarm NOSPACE
when the disk has less free space than three write buffers, because RocksDB stops permanently after a failed flush.

RocksDB requires a file system on which a file is not longer after a power failure than what was written to it.
ext4 in its default mode, XFS and btrfs are such file systems. With ext4's `data=writeback` a member may refuse to
start after a power failure.
",
);

/// The same.
const LIMITS: (&str, &str) = (
    "Limits of MetaStore",
    "
Limits keep one client from using up what all clients share. A refused request changes nothing, and can be repeated.
`metastore_refused_total` counts it. HTTP/2 advertises a limit of 2 × `--max-header-bytes`: requests above that are not counted, and may lose their connection.

| limit | reason | what a client gets above it |
|---|---|---|
| `--max-connections` | each needs an open file, and memory | it waits until another connection ends; the oldest one that has sent no request is closed |
| `--max-connections-per-source` | one machine must not take all connections | the connection is closed |
| `--max-concurrent-streams` | each needs memory. etcd has no limit by default | it waits until another request ends |
| `--max-request-bytes` | a request is copied, logged and sent to all members as a whole | `InvalidArgument`, `etcdserver: request is too large` |
| `--max-txn-ops`, `--max-txn-total-ops`, `--max-batch-keys` | others wait while a transaction is applied | `InvalidArgument`, `etcdserver: too many operations in txn request` |
| `--max-in-flight-bytes`, `--max-in-flight-bytes-per-connection` | requests and answers need memory until they are sent. Each open request or stream counts as 4 KiB, so by default a connection can have 33,000 at most | `etcdserver: too many requests`, as in etcd |
| `--max-unread-bytes` | clients may read slowly, or not at all | the same for a large list |
| `--max-memory-bytes` | the system ends a process that needs too much | the same for what grows the data, and for requests and lists above 64 KiB, when less than `--memory-reserve-bytes` is free |
| `--max-watches`, `--max-watches-per-stream` | each needs memory, and time at each change | the watch is canceled with the reason `etcdserver: too many watches` |
| `--max-leases` | all members keep all leases in memory | `ResourceExhausted`, `etcdserver: too many leases` |
| `--max-requests-per-second`, `--max-user-requests-per-second` | one client must not use all processor time | `ResourceExhausted`, `etcdserver: too many requests per second` |
| `--max-user-list-bytes-per-second` | one list costs as much as thousands of gets | its lists above 16 KiB take longer. A `Range` that has paused is also sent slowly, at twice this rate. With RocksDB, paused lists count for `--max-unread-bytes` |
| `--login-free-attempts` | guessing the password of a user | the next answers take up to `--login-delay-max` |
| `--max-header-bytes` | headers are in memory before the client is identified; tokens can be long | `ResourceExhausted`, `etcdserver: headers exceed --max-header-bytes`, or the HTTP status 431 |
| `--request-receive-timeout` | half a request needs memory | `DeadlineExceeded` |
| `--max-reset-streams` | a client can cancel requests faster than the member looks at them (*rapid reset*) | the connection is closed |
| `--grpc-keepalive-min-time` | each ping needs an answer | `GOAWAY` with `too_many_pings`, as in etcd |
| `--max-useless-frames-per-second` | rapid resets, floods of empty frames, continuations or pings, and headers above 10 KiB take processor time and serve no request | no error: the connection is read at this rate |

One address can use half of the memory for requests in progress if no other address uses any, and less otherwise. One connection can use half of
that. A member always has room for its largest request, whatever the flags say. `--max-unread-bytes` applies to large lists, and once more to the messages
of streams such as watches, of which one address gets at most half.

The default rates are above what a member with a few processors can serve. Lower ones would refuse honest clients: many clusters, such as those of
Kubernetes, have a single user who causes all load. Where several users share a member, give each half of what it can serve.

These limits have no flag:

| limit | reason | what a client gets above it |
|---|---|---|
| 60 s to begin with the protocol | a connection that says nothing needs a file | the connection is closed |
| headers in more frames than their size needs, and 100 empty frames on a connection | no client sends them, and each takes time | the connection is closed |
| a password that was not used before is checked on half of the cores. Connections take turns, and so do addresses | a check takes tens of milliseconds | `etcdserver: too many requests` after `--login-queue-timeout` |
| about ten wrong passwords of any users from an address | guessing passwords | connections whose last password was wrong share one check a second |
",
);

/// The same.
const PEER_PORT: (&str, &str) = (
    "Security",
    "
Clients never need the addresses of `--listen-peer-urls`. Whoever reaches them without having to show a certificate can
take part in the cluster like a member: read all data and change it. Require certificates there, from an authority that
signs only those of members, or let a firewall admit only the other members:

```text
--listen-peer-urls=https://10.0.0.1:2380   --peer-cert-file=member.pem   --peer-key-file=member.key
--peer-client-cert-auth                    --peer-trusted-ca-file=members-ca.pem
```

Without them, limits on connections and bytes keep strangers from using up the memory of a member, but not from taking
the places of other members.
",
);

#[test]
fn the_configuration_page_is_up_to_date() {
    let page = page();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/configuration.md");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    let recorded = std::fs::read_to_string(path).unwrap();
    for (now, recorded) in page.lines().zip(recorded.lines()) {
        assert_eq!(now, recorded, "the page is out of date; see the top of this test");
    }
    assert_eq!(page.len(), recorded.len(), "the number of lines differs");
}

fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    let sections = GROUPS.iter().map(|group| (group.title, group.flags));
    for (title, rows) in sections.chain([("Where settings come from", flags::CONTROL)]) {
        let head = "| flag | default | what it does | |\n|---|---|---|---|";
        writeln!(page, "\n## {title}\n\n{head}").unwrap();
        for flag in rows {
            let support = support(flag);
            let default = code(flag.default);
            writeln!(page, "| `--{}` | {default} | {} | {support} |", flag.name, flag.help)
                .unwrap();
        }
        for (_, text) in [ENGINES, LIMITS, PEER_PORT].iter().filter(|(of, _)| *of == title) {
            page.push_str(text);
        }
    }
    page.push_str("\n## Feature gates\n\n| gate | default | |\n|---|---|---|\n");
    for gate in GATES {
        let support = match gate.support {
            GateSupport::Works(effect) => format!("works: {effect}"),
            GateSupport::Met(how) => format!("accepted: {how}"),
            GateSupport::Refused(why) => format!("refused if it is on, also by `AllAlpha`: {why}"),
        };
        writeln!(page, "| `{}` | `{}` | {support} |", gate.name, gate.stage == Stage::Beta)
            .unwrap();
    }
    page.push_str(
        "\n## Former flags\n\netcd 3.7 refuses or ignores these flags. `--strict-flags` refuses those that \
         etcd refuses.\n\n| flag | |\n|---|---|\n",
    );
    for flag in RETIRED {
        writeln!(page, "| `--{}` | {} |", flag.name, support(flag)).unwrap();
    }
    page
}

fn support(flag: &Flag) -> String {
    match flag.support {
        FlagSupport::Works if flag.is_reloaded => "reloaded".to_owned(),
        FlagSupport::Works => "works".to_owned(),
        FlagSupport::Met => "accepted".to_owned(),
        FlagSupport::Warned(instead) => format!("warned: {instead}"),
        FlagSupport::Refused(why) => format!("refused: {why}"),
        FlagSupport::Renamed(name) => format!("warned: sets `--{name}`"),
        FlagSupport::BecameGate(gate) => format!("warned: sets `--feature-gates={gate}=…`"),
        FlagSupport::Implies(name, value) => format!("warned: sets `--{name}={value}`"),
        FlagSupport::Ignored => "ignored, as by etcd".to_owned(),
    }
}

fn code(text: &str) -> String {
    assert!(!text.contains(['|', '`']), "{text} would break the table");
    if text.is_empty() { String::new() } else { format!("`{text}`") }
}
