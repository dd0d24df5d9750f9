//! Imports the directory of an etcd that was killed: everything that it has acknowledged must be there.
//!
//! Its newest changes are only in its log. `--backend-batch-interval` makes that all changes since the last compaction.
//!
//! ```text
//! killed/3.5/db.gz   wal.gz    database and log of an etcd 3.5
//! killed/3.5/answers.gz        what it had answered before, as JSON
//! ```
//!
//! These files come from this test: `METASTORE_KILLED_ETCD=3.5=/path/to/etcd` makes it write them.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};

use compat::process::{End, Server};
use e2e::binaries;
use e2e::shell;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;

use crate::migration::{Tools, data_dir, replace_data, with_content};

/// Keeps changes out of the database.
pub(crate) const LATE_COMMITS: [&str; 2] =
    ["--backend-batch-interval=1h", "--backend-batch-limit=1000000"];

/// Changes after all other content: each kind of request that the log can contain.
const LAST_CHANGES: &[&str] = &[
    "put late 1",
    "put late 2",
    "del /registry --prefix",
    "compaction 6",
    "user add eve:other",
    "user grant-role eve reader",
    "user revoke-role eve reader",
    "user delete eve",
    "role add writer",
    "role delete writer",
    "role revoke-permission reader a b",
    "put last x",
];

#[test]
fn a_killed_etcd_loses_nothing_that_it_has_acknowledged() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let (etcd, expected) = killed(&tools, &binaries.etcd);
    for flags in binaries.engines() {
        let mut subject = Server::start(&binaries.subject, flags).expect("it starts");
        replace_data(&mut subject, |data_dir| {
            import(&tools, &data_dir_of(&etcd), data_dir, &flags.concat())
        });
        tools.compare(&subject, &expected);
        // The compaction of the log goes on as any other.
        let written = tools.etcdctl(&subject, "--user=root:pw put after 1");
        assert_eq!(written, "OK\n");
    }
}

#[test]
fn directories_of_older_versions_are_imported_and_taken_over_with_their_logs() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    if let Ok(recording) = std::env::var("METASTORE_KILLED_ETCD") {
        let (version, binary) = recording.split_once('=').expect("VERSION=PATH");
        record(&tools, Path::new(binary), &files().join(version));
    }
    for version in ["3.4", "3.5", "3.6"] {
        let source = folder.path().join(version);
        let recorded = files().join(version);
        for (packed, file) in [
            ("db.gz", "member/snap/db"),
            ("wal.gz", "member/wal/0000000000000000-0000000000000000.wal"),
        ] {
            let file = source.join(file);
            fs::create_dir_all(file.parent().expect("it has a folder")).expect("a folder");
            fs::write(file, unpack(&recorded.join(packed))).expect("write it");
        }
        let expected = unpack(&recorded.join("answers.gz"));
        let expected: Vec<String> = serde_json::from_slice(&expected).expect("a list");
        let mut subject = Server::start(&binaries.subject, &[]).expect("it starts");
        replace_data(&mut subject, |data_dir| import(&tools, &source, data_dir, ""));
        let imported = tools.answers(&subject);
        replace_data(&mut subject, |data_dir| {
            fs::rename(&source, data_dir).expect("the same file system");
            String::new()
        });
        tools.compare(&subject, &imported);
        for (found, expected) in imported.iter().zip(&expected) {
            // An old version may not know the question, or this field of the answer.
            let known = |answer: &str| answer.replace(",\"hash_revision\":17", "");
            assert!(
                known(found) == known(expected) || expected.contains("failed: "),
                "{version}: {found}\n{expected}"
            );
        }
    }
}

/// The archive has the first member of two clusters of etcd 3.5.1, which have added two learners and promoted them. Its database still
/// lists them as learners. One has run with `--snapshot-count=5`.
#[test]
fn promotions_that_the_database_has_missed_count() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    shell(folder.path(), &format!("tar xzf {}", files().join("3.5/promoted.tar.gz").display()));
    for source in ["with-snapshots", "without-snapshots"] {
        let output = tools.metastore(&format!("import --from-data-dir {source} --dry-run"));
        assert!(output.contains("this is one of 3 voting members"), "{source}: {output}");
    }
}

/// An etcd that was killed, and what it had answered.
fn killed(tools: &Tools<'_>, binary: &Path) -> (Server, Vec<String>) {
    let mut etcd = with_content(tools, binary, &LATE_COMMITS.map(str::to_owned));
    for line in LAST_CHANGES {
        let output = tools.etcdctl(&etcd, &format!("--user=root:pw {line}"));
        assert!(!output.starts_with("failed"), "{line}: {output}");
    }
    let answers = tools.answers(&etcd);
    etcd.stop(End::Killed).expect("it is killed");
    (etcd, answers)
}

fn data_dir_of(etcd: &Server) -> PathBuf {
    data_dir(etcd)
}

fn import(tools: &Tools<'_>, source: &Path, data_dir: &Path, flags: &str) -> String {
    let (source, data_dir) = (source.display(), data_dir.display());
    let line = format!("import --from-data-dir {source} --data-dir {data_dir} {flags}");
    let output = tools.metastore(line.trim());
    assert!(output.contains("requests that its database lacked"), "{output}");
    output
}

fn files() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/etcd/migration/killed")
}

fn record(tools: &Tools<'_>, binary: &Path, target: &Path) {
    let (etcd, answers) = killed(tools, binary);
    let member = data_dir(&etcd).join("member");
    fs::create_dir_all(target).expect("a folder");
    pack(&serde_json::to_vec(&answers).expect("a list"), &target.join("answers.gz"));
    let read = |path: &Path| fs::read(path).expect("read a file of etcd");
    pack(&read(&member.join("snap/db")), &target.join("db.gz"));
    let log =
        fs::read_dir(member.join("wal")).expect("a log").map(|file| file.expect("a file").path());
    let log: Vec<PathBuf> =
        log.filter(|path| path.extension().is_some_and(|end| end == "wal")).collect();
    let [log] = &log[..] else { panic!("the log has one file: {log:?}") };
    let log = read(log);
    // The rest of the file is empty.
    let end = log.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    pack(&log[..end.next_multiple_of(4096).min(log.len())], &target.join("wal.gz"));
}

fn pack(content: &[u8], target: &Path) {
    let mut packed = GzEncoder::new(File::create(target).expect("a file"), Compression::best());
    packed.write_all(content).expect("write it");
    packed.finish().expect("write it");
}

fn unpack(source: &Path) -> Vec<u8> {
    let mut content = Vec::new();
    let packed = File::open(source).expect("a recorded file");
    GzDecoder::new(packed).read_to_end(&mut content).expect("it is whole");
    content
}
