//! From etcd to MetaStore and back: the same data, with equal hashes on every side.
//!
//! ```text
//! etcd ─ etcdctl snapshot save ─▶ metastore snapshot restore ─▶ MetaStore ─ more writes ─▶
//!        etcdctl snapshot save ─▶ etcdutl snapshot restore ───▶ etcd
//! ```

mod eventful_migration;
mod interrupted_import;
mod interrupted_migration;
mod killed;
mod leased_migration;
mod live_migration;
mod older_versions;
mod preflight;
mod refused_migration;
mod shadow;
mod takeover;
mod takeover_cluster;
mod watched_migration;

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::slice;
use std::sync::Arc;

use compat::process::{End, Server, peer_url};
use e2e::binaries::{self, Binaries};
use testkit::finished::run;
use testkit::ports::PortBlock;

/// Fills a store, after a key with a lease and one with a large value: revisions 2 and 3.
const CONTENT: &[&str] = &[
    "put a 1",
    "put a 2",
    "put b x",
    "put /registry/pods/one created",
    "put /registry/pods/two created",
    "del b",
    "put b again",
    "put empty ",
    "compaction 5",
    "put a 3",
    "del /registry/pods/two",
    "user add root:pw",
    "user add ada:secret",
    "user add bob --no-password",
    "role add root",
    "role add reader",
    "role grant-permission reader read /registry/ --prefix",
    "role grant-permission reader readwrite a b",
    "user grant-role root root",
    "user grant-role ada reader",
    "auth enable",
];

/// What must be the same before and after.
const QUESTIONS: &[&str] = &[
    "endpoint hashkv -w json",
    "get --from-key ! -w json",
    "get a --rev 6 -w json",
    "get a --rev 4",
    "lease list -w json",
    "user list",
    "user get ada --detail",
    "user get bob",
    "role get reader",
    "auth status",
];

pub(crate) struct Tools<'a> {
    pub(crate) binaries: &'a Binaries,
    pub(crate) folder: &'a Path,
}

impl Tools<'_> {
    /// Runs a command that must succeed, or whose error is a part of the answer.
    pub(crate) fn etcdctl(&self, server: &Server, line: &str) -> String {
        self.etcdctl_with(server, line, "")
    }

    /// The same with this standard input.
    pub(crate) fn etcdctl_with(&self, server: &Server, line: &str, input: &str) -> String {
        self.etcdctl_at(server.address, line, input)
    }

    /// The same for a server that another thread has.
    pub(crate) fn etcdctl_at(&self, address: SocketAddr, line: &str, input: &str) -> String {
        let mut command = Command::new(&self.binaries.etcdctl);
        command.arg(format!("--endpoints={address}")).args(words(line));
        // Long enough for a busy machine. The dial timeout also bounds the login.
        for flag in ["--dial-timeout", "--command-timeout"] {
            if !line.contains(flag) {
                command.arg(format!("{flag}=30s"));
            }
        }
        self.output_with(command, input)
    }

    pub(crate) fn etcdutl(&self, line: &str) -> String {
        let mut command = Command::new(self.binaries.folder.join("etcdutl"));
        command.args(words(line));
        self.output(command)
    }

    /// Our program, without the contexts of the person who runs the tests.
    fn subject(&self) -> Command {
        let mut command = Command::new(&self.binaries.subject);
        command.env("XDG_CONFIG_HOME", self.folder);
        command
    }

    pub(crate) fn metastore(&self, line: &str) -> String {
        let mut command = self.subject();
        command.args(words(line));
        self.output(command)
    }

    fn output(&self, command: Command) -> String {
        self.output_with(command, "")
    }

    fn output_with(&self, mut command: Command, input: &str) -> String {
        let finished = run(command.current_dir(self.folder), input.as_bytes());
        let finished = finished.expect("it can be run");
        if finished.code == Some(0) {
            return String::from_utf8_lossy(&finished.stdout).into_owned();
        }
        // The lines before the last one are the log of the client.
        let errors = String::from_utf8_lossy(&finished.stderr);
        format!("failed: {}", errors.trim().lines().last().unwrap_or_default())
    }

    /// Lets `metastore migrate` end the way from one server to another, and returns its output. It does not wait for
    /// the leases of the source.
    pub(crate) fn cut_over(&self, from: &Server, to: &Server, flags: &[&str]) -> String {
        self.cut_over_all(slice::from_ref(from), slice::from_ref(to), flags)
    }

    /// The same for clusters.
    pub(crate) fn cut_over_all(&self, from: &[Server], to: &[Server], flags: &[&str]) -> String {
        let addresses = |members: &[Server]| {
            members.iter().map(|member| member.address.to_string()).collect::<Vec<_>>().join(",")
        };
        let mut command = self.migrate(addresses(from), addresses(to));
        let finished = run(command.args(["--cutover", "--keep-leases=false"]).args(flags), b"");
        let finished = finished.expect("it can be run");
        String::from_utf8_lossy(&[finished.stdout, finished.stderr].concat()).into_owned()
    }

    pub(crate) fn migrate(&self, from: impl Display, to: impl Display) -> Command {
        self.migrate_with_timeout(from, to, "30s")
    }

    pub(crate) fn migrate_with_timeout(
        &self,
        from: impl Display,
        to: impl Display,
        timeout: &str,
    ) -> Command {
        let mut command = self.subject();
        command.args(["migrate", &format!("--from={from}"), &format!("--to={to}")]);
        command.arg(format!("--command-timeout={timeout}"));
        command
    }

    /// A member that follows the server of this snapshot.
    pub(crate) fn follower(&self, snapshot: &str) -> Server {
        let mut subject = Server::start(&self.binaries.subject, &[]).expect("it starts");
        replace_data(&mut subject, |data_dir| {
            let data_dir = data_dir.display();
            self.metastore(&format!(
                "import --from-snapshot {snapshot} --follow --data-dir {data_dir}"
            ))
        });
        subject
    }

    /// Three members with these flags of the engine. `restore` is the snapshot, and more flags for its restore.
    pub(crate) fn restored_cluster(&self, restore: &str, flags: &[String]) -> Vec<Server> {
        let ports = Arc::new(PortBlock::reserve());
        let mut members =
            Server::start_cluster(&self.binaries.subject, flags, &ports).expect("they start");
        let url = |index| peer_url(index, &ports);
        let all = format!("m1={},m2={},m3={}", url(0), url(1), url(2));
        std::thread::scope(|scope| {
            for (index, member) in (0_u16..).zip(&mut members) {
                let all = &all;
                let create = move |data_dir: &Path| {
                    let (data_dir, number) = (data_dir.display(), index + 1);
                    let line = format!(
                        "snapshot restore {restore} --data-dir {data_dir} --name m{number} --initial-cluster {all} \
                         --initial-advertise-peer-urls {} {}",
                        url(index),
                        flags.concat()
                    );
                    self.metastore(line.trim())
                };
                scope.spawn(move || replace_data(member, create));
            }
        });
        members
    }

    /// The hash of all keys, with its revision.
    pub(crate) fn hash_at(&self, address: SocketAddr) -> String {
        let answer = self.etcdctl_at(address, "endpoint hashkv --command-timeout=30s", "");
        let hash = answer.strip_prefix(&format!("{address}, "));
        hash.unwrap_or_else(|| panic!("{answer}")).to_owned()
    }

    /// The answers to all questions, without ids of cluster and members, times and terms.
    pub(crate) fn answers(&self, server: &Server) -> Vec<String> {
        let ask = |question: &&str| {
            let answer = self.etcdctl(server, &format!("--user=root:pw {question}"));
            format!("{question}\n{}", without_header(&answer))
        };
        QUESTIONS.iter().map(ask).collect()
    }

    pub(crate) fn compare(&self, server: &Server, expected: &[String]) {
        for (found, expected) in self.answers(server).iter().zip(expected) {
            // One of the values is large.
            let start = |answer: &str| answer.chars().take(1000).collect::<String>();
            assert!(found == expected, "found {}\nexpected {}", start(found), start(expected));
        }
    }
}

fn words(line: &str) -> impl Iterator<Item = String> {
    line.split(' ').map(str::to_owned)
}

/// Removes the fields that differ from server to server.
fn without_header(answer: &str) -> String {
    let mut text = answer.to_owned();
    for field in ["\"cluster_id\":", "\"member_id\":", "\"raft_term\":", "\"Endpoint\":"] {
        while let Some(begin) = text.find(field) {
            let end = text[begin..].find([',', '}']).map_or(text.len(), |end| begin + end);
            text.replace_range(begin..end, "");
        }
    }
    text
}

pub(crate) fn data_dir(server: &Server) -> PathBuf {
    server.folder().join("data")
}

/// Replaces the data of a server by what `restore` creates.
pub(crate) fn replace_data(server: &mut Server, restore: impl FnOnce(&Path) -> String) {
    server.stop(End::Graceful).expect("it stops");
    let data_dir = data_dir(server);
    std::fs::remove_dir_all(&data_dir).expect("it has data");
    let output = restore(&data_dir);
    assert!(!output.starts_with("failed"), "{output}");
    server.restart(End::Killed).unwrap_or_else(|error| panic!("{error:#}"));
}

fn etcd_with_content(tools: &Tools<'_>) -> Server {
    with_content(tools, &tools.binaries.etcd, &[])
}

/// A server with all content, and a lease that one key has.
pub(crate) fn with_content(tools: &Tools<'_>, binary: &Path, flags: &[String]) -> Server {
    // Each command with a user checks a password.
    let flags = [flags, &["--bcrypt-cost=4".to_owned()]].concat();
    let server = Server::start(binary, &flags).unwrap_or_else(|error| panic!("{error:#}"));
    let granted = tools.etcdctl(&server, "lease grant 3600");
    let lease = granted.split(' ').nth(1).expect("lease 1234 granted").to_owned();
    tools.etcdctl(&server, &format!("put leased x --lease={lease}"));
    let large = Command::new(&tools.binaries.etcdctl)
        .args([&format!("--endpoints={}", server.address), "put", "large", &"x".repeat(100_000)])
        .output();
    assert!(large.expect("etcdctl runs").status.success());
    for line in CONTENT {
        let output = tools.etcdctl(&server, line);
        assert!(!output.starts_with("failed"), "{line}: {output}");
    }
    server
}

#[test]
fn data_goes_from_etcd_to_metastore_and_back() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let etcd = etcd_with_content(&tools);
    let expected = tools.answers(&etcd);
    tools.etcdctl(&etcd, "--user=root:pw snapshot save etcd.db");
    // `etcdutl hashkv` changes the file.
    std::fs::copy(folder.path().join("etcd.db"), folder.path().join("copy.db")).expect("a copy");
    for format in ["simple", "json", "table", "fields"] {
        for command in ["snapshot status etcd.db", "hashkv copy.db", "hashkv copy.db --rev 7"] {
            let line = format!("{command} -w {format}");
            assert_eq!(tools.metastore(&line), tools.etcdutl(&line), "{line}");
        }
    }
    for flags in binaries.engines() {
        let mut subject = Server::start(&binaries.subject, flags).expect("it starts");
        let restore = |data_dir: &Path| {
            let data_dir = data_dir.display();
            let line = format!("snapshot restore etcd.db --data-dir {data_dir} {}", flags.concat());
            tools.metastore(line.trim())
        };
        replace_data(&mut subject, restore);
        tools.compare(&subject, &expected);
        // Both go on in the same way, also after the next compaction.
        for line in ["put after 1", "del a", "compaction 15", "put after 2"] {
            tools.etcdctl(&subject, &format!("--user=root:pw {line}"));
        }
        subject.restart(End::Graceful).expect("it starts again");
        let expected = tools.answers(&subject);
        let saved = tools.etcdctl(&subject, "--user=root:pw snapshot save metastore.db");
        assert!(!saved.starts_with("failed"), "{saved}");
        let status = tools.metastore("snapshot status metastore.db");
        assert_eq!(status, tools.etcdutl("snapshot status metastore.db"));

        let mut back = Server::start(&binaries.etcd, &[]).expect("it starts");
        replace_data(&mut back, |data_dir| {
            tools.etcdutl(&format!(
                "snapshot restore metastore.db --data-dir {}",
                data_dir.display()
            ))
        });
        tools.compare(&back, &expected);
        // etcd can remove everything again: its pages are in order for it.
        for line in ["del --from-key !", "put last 1", "compaction 17", "defrag", "get last"] {
            let output = tools.etcdctl(&back, &format!("--user=root:pw {line}"));
            assert!(!output.starts_with("failed"), "{line}: {output}");
        }
    }
}

#[test]
fn a_directory_of_etcd_is_imported_after_it_was_stopped() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let mut etcd = etcd_with_content(&tools);
    let expected = tools.answers(&etcd);
    let source = data_dir(&etcd);
    let import = |data_dir: &Path| {
        let (source, data_dir) = (source.display(), data_dir.display());
        tools.metastore(&format!("import --from-data-dir {source} --data-dir {data_dir}"))
    };
    let refused = import(&folder.path().join("new"));
    assert!(refused.contains("etcd still runs with"), "{refused}");
    etcd.stop(End::Graceful).expect("it stops");

    let refused = tools.metastore(&format!("check --data-dir {}", source.display()));
    assert!(refused.contains("has the files of etcd"), "{refused}");

    let mut subject = Server::start(&binaries.subject, &[]).expect("it starts");
    replace_data(&mut subject, import);
    tools.compare(&subject, &expected);

    // The flag has no effect on the second start.
    let adopt = [format!("--adopt-etcd-data={}", source.display())];
    let mut subject = Server::start(&binaries.subject, &adopt).expect("it starts");
    tools.compare(&subject, &expected);
    assert_eq!(tools.etcdctl(&subject, "--user=root:pw put after 1"), "OK\n");
    subject.restart(End::Graceful).expect("it starts again");
    assert_eq!(tools.etcdctl(&subject, "--user=root:pw get after"), "after\n1\n");

    // As with etcd's --wal-dir.
    std::fs::rename(source.join("member/wal"), folder.path().join("log")).expect("moved");
    let import_with = |flag: &str, data_dir: &Path| {
        let (source, data_dir) = (source.display(), data_dir.display());
        tools.metastore(&format!("import --from-data-dir {source} --data-dir {data_dir}{flag}"))
    };
    for wrong in ["", " --from-wal-dir ."] {
        let refused = import_with(wrong, &folder.path().join("new"));
        assert!(refused.contains("give that folder as --from-wal-dir"), "{refused}");
    }
    let mut subject = Server::start(&binaries.subject, &[]).expect("it starts");
    replace_data(&mut subject, |data_dir| import_with(" --from-wal-dir log", data_dir));
    tools.compare(&subject, &expected);
}

#[test]
fn a_bumped_revision_has_the_same_hash_on_every_side() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let mut etcd = Server::start(&binaries.etcd, &[]).expect("it starts");
    for line in ["put a 1", "put a 2", "snapshot save first.db"] {
        tools.etcdctl(&etcd, line);
    }
    let restore = |file: &str, data_dir: &Path| {
        format!("snapshot restore {file} --data-dir {}", data_dir.display())
    };
    let bump = "first.db --bump-revision 1000 --mark-compacted";
    replace_data(&mut etcd, |data_dir| tools.etcdutl(&restore(bump, data_dir)));
    let mut subject = Server::start(&binaries.subject, &[]).expect("it starts");
    replace_data(&mut subject, |data_dir| tools.metastore(&restore(bump, data_dir)));
    assert_eq!(tools.hash_at(subject.address), tools.hash_at(etcd.address));
    // No change has the revision, and etcd's tools find it.
    tools.etcdctl(&subject, "snapshot save bumped.db");
    let status = tools.etcdutl("snapshot status bumped.db");
    assert!(status.contains(", 1003, "), "{status}");

    // The entry of the bump is between two changes now, and outlives a compaction.
    for line in ["put b 1", "snapshot save second.db", "put b 2", "compaction 1004", "put b 3"] {
        tools.etcdctl(&etcd, line);
    }
    let mut subject = tools.follower("second.db");
    let output = tools.cut_over(&etcd, &subject, &[]);
    assert!(output.contains("cut over at revision 1006"), "{output}");
    let expected = tools.hash_at(etcd.address);
    subject.restart(End::Graceful).expect("it starts again");
    assert_eq!(tools.hash_at(subject.address), expected);
    tools.etcdctl(&subject, "snapshot save third.db");
    replace_data(&mut etcd, |data_dir| tools.etcdutl(&restore("third.db", data_dir)));
    assert_eq!(tools.hash_at(etcd.address), expected);
}

#[test]
fn an_alarm_of_etcd_goes_to_metastore_and_back() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let is_full = |server: &Server| tools.etcdctl(server, "put a 1").contains("space exceeded");
    let full = Server::start(&binaries.etcd, &["--quota-backend-bytes=1".to_owned()]);
    let full = full.expect("it starts");
    assert!(is_full(&full));
    let alarms = tools.etcdctl(&full, "alarm list");
    assert!(alarms.contains("alarm:NOSPACE"), "{alarms}");
    tools.etcdctl(&full, "snapshot save etcd.db");
    let output = tools.cut_over(&full, &tools.follower("etcd.db"), &[]);
    assert!(output.contains("the new cluster has the alarm NOSPACE"), "{output}");

    for (binary, file) in [(&binaries.subject, "etcd.db"), (&binaries.etcd, "next.db")] {
        let mut server = Server::start(binary, &[]).expect("it starts");
        replace_data(&mut server, |data_dir| {
            let line = format!("snapshot restore {file} --data-dir {}", data_dir.display());
            if *binary == binaries.etcd { tools.etcdutl(&line) } else { tools.metastore(&line) }
        });
        assert_eq!(tools.etcdctl(&server, "alarm list"), alarms);
        assert!(is_full(&server));
        tools.etcdctl(&server, "snapshot save next.db");
        tools.etcdctl(&server, "alarm disarm");
        assert_eq!(tools.etcdctl(&server, "put a 1"), "OK\n");
    }
}

#[test]
fn a_checkpoint_restores_to_the_same_data() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    for flags in binaries.engines() {
        let flags_of_server = [flags, &["--snapshot-format=metastore".to_owned()]].concat();
        let mut subject = with_content(&tools, &binaries.subject, &flags_of_server);
        let expected = tools.answers(&subject);
        tools.etcdctl(&subject, "--user=root:pw snapshot save checkpoint");
        let status = tools.metastore("snapshot status checkpoint");
        assert!(status.contains(", 13, 6, ") && status.ends_with(", metastore\n"), "{status}");
        replace_data(&mut subject, |data_dir| {
            let data_dir = data_dir.display();
            let line =
                format!("snapshot restore checkpoint --data-dir {data_dir} {}", flags.concat());
            tools.metastore(line.trim())
        });
        tools.compare(&subject, &expected);
    }
}

#[test]
fn all_members_of_a_cluster_are_restored_from_one_snapshot() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let etcd = etcd_with_content(&tools);
    let expected = tools.answers(&etcd);
    tools.etcdctl(&etcd, "--user=root:pw snapshot save etcd.db");
    for flags in binaries.engines() {
        let members = tools.restored_cluster("etcd.db", flags);
        for member in &members {
            tools.compare(member, &expected);
        }
        let written = tools.etcdctl(&members[1], "--user=root:pw put after 1");
        assert_eq!(written, "OK\n");
        let hashes = members.iter().map(|member| {
            // A linearizable read first: the member has then applied the put.
            assert_eq!(tools.etcdctl(member, "--user=root:pw get after"), "after\n1\n");
            without_header(&tools.etcdctl(member, "--user=root:pw endpoint hashkv -w json"))
        });
        let hashes: Vec<String> = hashes.collect();
        assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:#?}");
    }
}
