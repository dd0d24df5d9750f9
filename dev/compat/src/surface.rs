//! The methods and fields of etcd's API: which ones MetaStore supports, and which test checks them.
//!
//! The lists below contain only exceptions from this rule: MetaStore supports the method, and the
//! differential test compares each of its fields. The differential test checks the rule, and the tests in
//! this file check that everything in the lists exists.

use std::collections::BTreeSet;

use prost_reflect::{Kind, MessageDescriptor};

use crate::schema;

/// A service that the random requests of the differential test do not call.
struct TestedElsewhere {
    /// How the paths of its methods begin.
    path: &'static str,
    /// Whether these tests compare its answers with those of etcd.
    is_compared: bool,
    files: &'static [&'static str],
}

const NOT_GENERATED: &[TestedElsewhere] = &[
    TestedElsewhere {
        path: "/etcdserverpb.Auth/",
        is_compared: true,
        files: &["dev/compat/src/scenario/permissions.rs", "compat/session/auth.session"],
    },
    TestedElsewhere { path: "/v3lockpb.Lock/", is_compared: false, files: RECIPES },
    TestedElsewhere { path: "/v3electionpb.Election/", is_compared: false, files: RECIPES },
];

const RECIPES: &[&str] = &["crates/server/frontend/src/grpc/tests/recipes.rs"];

/// The sessions of etcdctl that call a method, in addition to the differential test.
const SESSIONS: &[(&str, &[&str])] = &[
    ("/etcdserverpb.KV/Range", &["get", "put_and_del", "txn", "formats"]),
    ("/etcdserverpb.KV/RangeStream", &["get", "errors"]),
    ("/etcdserverpb.KV/Put", &["put_and_del", "errors", "lease"]),
    ("/etcdserverpb.KV/DeleteRange", &["put_and_del", "formats"]),
    ("/etcdserverpb.KV/Txn", &["txn", "alarm", "errors"]),
    ("/etcdserverpb.KV/Compact", &["compaction", "watch", "durability"]),
    ("/etcdserverpb.Watch/Watch", &["watch", "lease_expiry", "durability"]),
    ("/etcdserverpb.Auth/", &["auth"]),
    ("/etcdserverpb.Lease/", &["lease", "lease_expiry", "durability"]),
    ("/etcdserverpb.Cluster/MemberList", &["maintenance", "cluster", "members"]),
    ("/etcdserverpb.Cluster/", &["members"]),
    ("/etcdserverpb.Maintenance/Status", &["maintenance", "alarm", "cluster", "members"]),
    ("/etcdserverpb.Maintenance/HashKV", &["maintenance", "compaction", "durability"]),
    ("/etcdserverpb.Maintenance/Snapshot", &["maintenance"]),
    ("/etcdserverpb.Maintenance/Defragment", &["maintenance"]),
    ("/etcdserverpb.Maintenance/Alarm", &["alarm"]),
    ("/etcdserverpb.Maintenance/MoveLeader", &["cluster"]),
    ("/etcdserverpb.Maintenance/Downgrade", &["maintenance"]),
];

/// Why the differential test does not compare a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NotCompared {
    /// The values of two servers differ, and this test checks the field.
    Test { file: &'static str, name: &'static str },
    /// A single member always has the default, and this session compares what etcdctl prints.
    Session(&'static str),
    /// Neither etcd nor MetaStore sets it. The differential test would notice a value.
    NeverSet,
}

/// The fields that the differential test cannot compare.
const NOT_COMPARED: &[(&str, NotCompared)] = &[
    (
        "etcdserverpb.ResponseHeader.raft_term",
        NotCompared::Test {
            file: "crates/server/frontend/src/grpc/tests.rs",
            name: "members_and_status_tell_who_this_is",
        },
    ),
    (
        "etcdserverpb.StatusResponse.raftTerm",
        NotCompared::Test {
            file: "crates/server/frontend/src/grpc/tests.rs",
            name: "members_and_status_tell_who_this_is",
        },
    ),
    (
        "etcdserverpb.StatusResponse.raftIndex",
        NotCompared::Test {
            file: "crates/server/frontend/src/grpc/tests.rs",
            name: "members_and_status_tell_who_this_is",
        },
    ),
    (
        "etcdserverpb.StatusResponse.raftAppliedIndex",
        NotCompared::Test {
            file: "crates/server/frontend/src/grpc/tests.rs",
            name: "members_and_status_tell_who_this_is",
        },
    ),
    ("etcdserverpb.StatusResponse.dbSize", QUOTA),
    ("etcdserverpb.StatusResponse.dbSizeInUse", QUOTA),
    ("etcdserverpb.StatusResponse.isLearner", MEMBERS),
    ("etcdserverpb.Member.isLearner", MEMBERS),
    ("etcdserverpb.MemberAddRequest.peerURLs", MEMBERS),
    ("etcdserverpb.MemberAddRequest.isLearner", MEMBERS),
    ("etcdserverpb.MemberAddResponse.header", MEMBERS),
    ("etcdserverpb.MemberAddResponse.member", MEMBERS),
    ("etcdserverpb.MemberAddResponse.members", MEMBERS),
    ("etcdserverpb.MemberRemoveRequest.ID", MEMBERS),
    ("etcdserverpb.MemberRemoveResponse.header", MEMBERS),
    ("etcdserverpb.MemberRemoveResponse.members", MEMBERS),
    ("etcdserverpb.MemberUpdateRequest.ID", MEMBERS),
    ("etcdserverpb.MemberUpdateRequest.peerURLs", MEMBERS),
    ("etcdserverpb.MemberUpdateResponse.header", MEMBERS),
    ("etcdserverpb.MemberUpdateResponse.members", MEMBERS),
    ("etcdserverpb.MemberPromoteRequest.ID", MEMBERS),
    ("etcdserverpb.MemberPromoteResponse.header", MEMBERS),
    ("etcdserverpb.MemberPromoteResponse.members", MEMBERS),
    ("etcdserverpb.DowngradeRequest.action", NotCompared::Session("maintenance")),
    ("etcdserverpb.DowngradeRequest.version", NotCompared::Session("maintenance")),
    ("etcdserverpb.DowngradeResponse.header", NotCompared::Session("maintenance")),
    ("etcdserverpb.DowngradeResponse.version", NotCompared::Session("maintenance")),
    ("etcdserverpb.DowngradeInfo.enabled", DOWNGRADE),
    ("etcdserverpb.DowngradeInfo.targetVersion", DOWNGRADE),
    (
        "etcdserverpb.HashResponse.hash",
        NotCompared::Test {
            file: "crates/server/frontend/src/grpc/tests.rs",
            name: "a_snapshot_ends_with_its_checksum_and_hashes_name_their_revision",
        },
    ),
    ("etcdserverpb.SnapshotResponse.blob", SNAPSHOT),
    ("etcdserverpb.SnapshotResponse.remaining_bytes", SNAPSHOT),
    ("etcdserverpb.SnapshotResponse.header", NotCompared::NeverSet),
    ("etcdserverpb.DefragmentResponse.header", NotCompared::NeverSet),
    ("etcdserverpb.MoveLeaderResponse.header", NotCompared::NeverSet),
    ("etcdserverpb.LeaseGrantResponse.error", NotCompared::NeverSet),
];

const MEMBERS: NotCompared = NotCompared::Session("members");
const DOWNGRADE: NotCompared = NotCompared::Test {
    file: "crates/server/frontend/src/grpc/tests.rs",
    name: "a_downgrade_is_checked_shown_and_cancelled",
};
const QUOTA: NotCompared = NotCompared::Test {
    file: "dev/e2e/tests/member/knobs/quota.rs",
    name: "a_full_member_refuses_writes_until_it_is_compacted_and_the_alarm_is_cleared",
};
const SNAPSHOT: NotCompared = NotCompared::Test {
    file: "dev/compat/src/normalise.rs",
    name: "a_snapshot_with_wrong_sizes_or_hash_is_found",
};

/// Whether the random requests leave out this method.
pub fn is_not_generated(path: &str) -> bool {
    NOT_GENERATED.iter().any(|service| path.starts_with(service.path))
}

fn matches(path: &str, pattern: &str) -> bool {
    path == pattern || pattern.ends_with('/') && path.starts_with(pattern)
}

fn sessions(path: &str) -> &'static [&'static str] {
    SESSIONS.iter().find(|(pattern, _)| matches(path, pattern)).map_or(&[], |(_, names)| names)
}

fn not_compared(field: &str) -> Option<NotCompared> {
    NOT_COMPARED.iter().find(|(name, _)| *name == field).map(|(_, reason)| *reason)
}

/// The messages of the selected methods, without repetitions.
fn messages(is_wanted: impl Fn(&str) -> bool) -> Vec<MessageDescriptor> {
    let mut found: Vec<MessageDescriptor> = Vec::new();
    let mut seen = BTreeSet::new();
    for method in schema::methods().filter(|method| is_wanted(&schema::path(method))) {
        let mut open = vec![method.output(), method.input()];
        while let Some(message) = open.pop() {
            if !seen.insert(message.full_name().to_owned()) {
                continue;
            }
            let inner = message.fields().filter_map(|field| match field.kind() {
                // Entries of a map are messages without a name of their own.
                Kind::Message(inner) if !inner.is_map_entry() => Some(inner),
                _ => None,
            });
            open.extend(inner);
            found.push(message);
        }
    }
    found
}

/// The fields that must have a value in some answer of the differential test.
pub fn compared_fields() -> BTreeSet<String> {
    let messages = messages(|path| !is_not_generated(path));
    let names = messages.iter().flat_map(|message| {
        let name = message.full_name().to_owned();
        message.fields().map(move |field| format!("{name}.{}", field.name())).collect::<Vec<_>>()
    });
    names.filter(|field| not_compared(field).is_none()).collect()
}

/// The fields that the differential test does not compare.
pub fn fields_not_compared() -> impl Iterator<Item = &'static str> {
    NOT_COMPARED.iter().map(|(field, _)| *field)
}

/// The tables of `compat/coverage.txt`.
pub fn tables() -> String {
    let mut text = String::from("| call | sessions |\n|---|---|\n");
    for method in schema::methods() {
        let path = schema::path(&method);
        let sessions = sessions(&path).join(", ");
        let name = path.trim_start_matches('/').replace("etcdserverpb.", "").replace('/', ".");
        text += &format!("| `{name}` | {sessions} |\n");
    }
    text += "\n| message | fields compared with etcd | other fields |\n|---|---|---|\n";
    let supported = messages(|path| !is_not_generated(path));
    for message in &supported {
        text += &row(message);
    }
    text += "\nOther tests check the services that random requests do not call:\n\n\
             | messages | compared with etcd | tests |\n|---|---|---|\n";
    for TestedElsewhere { path, is_compared, files } in NOT_GENERATED {
        let messages = messages(|method| method.starts_with(path));
        let own = messages.iter().filter(|message| !supported.contains(message));
        let own: Vec<String> = own.map(|message| format!("`{}`", message.name())).collect();
        let files: Vec<String> = files.iter().map(|file| format!("`{file}`")).collect();
        let is_compared = if *is_compared { "yes" } else { "no" };
        text += &format!("| {} | {is_compared} | {} |\n", own.join(", "), files.join(", "));
    }
    text
}

fn row(message: &MessageDescriptor) -> String {
    let (mut compared, mut others) = (Vec::new(), Vec::new());
    for field in message.fields() {
        match not_compared(&format!("{}.{}", message.full_name(), field.name())) {
            None => compared.push(field.name().to_owned()),
            Some(NotCompared::Test { file, name }) => {
                others.push(format!("`{}`: test `{name}` in `{file}`", field.name()));
            }
            Some(NotCompared::NeverSet) => others.push(format!("`{}`: never set", field.name())),
            Some(NotCompared::Session(name)) => {
                others.push(format!("`{}`: session `{name}`", field.name()));
            }
        }
    }
    let name = message.full_name().replace("etcdserverpb.", "");
    format!("| `{name}` | {} | {} |\n", compared.join(", "), others.join("; "))
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use super::*;
    use crate::explained;

    fn checkout() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
    }

    fn page() -> String {
        std::fs::read_to_string(checkout().join("docs/compat.md")).expect("the page")
    }

    #[test]
    fn the_tables_in_the_file_are_current() {
        let path = checkout().join("compat/coverage.txt");
        if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
            std::fs::write(path, tables()).expect("write the tables");
        } else {
            let written = std::fs::read_to_string(path).expect("the tables");
            assert!(written == tables(), "compat/coverage.txt is stale: cargo xtask compat-table");
        }
    }

    #[test]
    fn the_page_and_the_table_explain_the_same_differences() {
        let page = page();
        let (_, rest) = page.split_once("## Differences from etcd\n").expect("the section exists");
        let chapter = rest.split("\n## ").next().expect("a split has a first part");
        let lines = chapter.lines().filter_map(|line| line.strip_prefix("| ")).skip(1);
        let lines: BTreeSet<&str> = lines.filter_map(|line| line.split(" | ").next()).collect();
        let entries: BTreeSet<&str> = explained::TABLE.iter().map(|entry| entry.name).collect();
        assert_eq!(lines, entries);
    }

    #[test]
    fn everything_in_the_lists_exists() {
        let paths: Vec<String> = schema::methods().map(|method| schema::path(&method)).collect();
        let services = NOT_GENERATED.iter().map(|service| service.path);
        for pattern in services.chain(SESSIONS.iter().map(|(pattern, _)| *pattern)) {
            assert!(paths.iter().any(|path| matches(path, pattern)), "no method {pattern}");
        }
        for name in SESSIONS.iter().flat_map(|(_, names)| *names) {
            let file = checkout().join(format!("compat/session/{name}.session"));
            assert!(file.exists(), "no session {name}");
        }
        for file in NOT_GENERATED.iter().flat_map(|service| service.files) {
            assert!(checkout().join(file).exists(), "no {file}");
        }
        for (field, reason) in NOT_COMPARED {
            let (message, name) = field.rsplit_once('.').expect("a message and a field");
            let message = schema::pool().get_message_by_name(message);
            assert!(message.is_some_and(|m| m.get_field_by_name(name).is_some()), "no {field}");
            match reason {
                NotCompared::Test { file, name: test } => {
                    let text = std::fs::read_to_string(checkout().join(file)).unwrap_or_default();
                    assert!(text.contains(&format!("fn {test}(")), "no test {test} in {file}");
                }
                NotCompared::Session(name) => {
                    let file = checkout().join(format!("compat/session/{name}.session"));
                    assert!(file.exists(), "no session {name}");
                }
                NotCompared::NeverSet => {}
            }
        }
    }

    #[test]
    fn new_fields_must_be_compared() {
        let fields = compared_fields();
        for field in [
            "etcdserverpb.PutRequest.key",
            "mvccpb.Event.prev_kv",
            "etcdserverpb.RequestOp.request_txn",
        ] {
            assert!(fields.contains(field), "{field} is missing");
        }
        assert!(!fields.contains("etcdserverpb.AuthenticateRequest.name"));
    }
}
