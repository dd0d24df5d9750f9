//! Starts a member with the data of an etcd: `--adopt-etcd-data`.
//!
//! ```text
//! --data-dir is empty    ─▶ import, then start
//! --data-dir has data    ─▶ start: the flag can stay in a unit or a manifest, unless etcd has run again
//! import was interrupted ─▶ begin again
//! ```
//!
//! The directory of etcd is not changed.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use config::Config;
use storage::data_dir::DataDir;
use storage::etcd::FoundDatabase;
use storage::restore::{Digest, RevisionBump};

use super::progress::Reporter;
use super::restore::{Purpose, create_data_dir};
use super::source::Source;

/// Creates the data directory if the configuration names an etcd and there is none yet.
///
/// # Errors
/// The data of etcd cannot be read, the new directory cannot be written, or the cluster has several members.
pub fn adopt_etcd_data(config: &Config) -> Result<()> {
    let Some(etcd) = &config.adopt_etcd_data else { return Ok(()) };
    DataDir::remove_unfinished(&config.data_dir)?;
    if DataDir::stamp_of(&config.data_dir)?.is_some() {
        let written = |file: PathBuf| file.metadata().and_then(|file| file.modified()).ok();
        ensure!(
            written(etcd.join("member/snap/db")) <= written(config.data_dir.join("MANIFEST")),
            "etcd has run with {} since its data was imported to {}: move the latter away to import it again, or remove \
             --adopt-etcd-data to go on without what etcd has written since",
            etcd.display(),
            config.data_dir.display()
        );
        return Ok(());
    }
    let members = config.initial_cluster.bootstrap()?.members.len();
    ensure!(
        members == 1,
        "--adopt-etcd-data is for a cluster of one member, and --initial-cluster has {members}: the directories of \
         several members end at different entries. Start one member, and add the others with `metastorectl member add`, or \
         restore all from one snapshot"
    );
    // The flags of the first member of a cluster name no other member, so the database is checked too.
    let found = FoundDatabase::in_data_dir(etcd);
    // The import explains why a database cannot be read.
    let members = found.map_or(1, |found| found.members_count);
    ensure!(
        members <= 1,
        "{} belongs to a cluster of {members} members: the others would go on without this one, with other data. Stop all of them and \
         restore them from one snapshot, or use `metastore import --from-data-dir` if the others are gone",
        etcd.display()
    );
    tracing::info!("importing the data of etcd from {}", etcd.display());
    let source = Source::etcd(etcd, None);
    let (bump, reporter) = (RevisionBump::default(), Reporter::to_log());
    let created =
        create_data_dir(config, &source, Digest::Ignored, bump, Purpose::Serve, false, reporter);
    let created = created.with_context(|| format!("adopt the data of {}", etcd.display()))?;
    created.lines().for_each(|line| tracing::info!("{line}"));
    Ok(())
}

#[test]
fn what_etcd_has_written_after_its_import_is_not_ignored() {
    use state::{ClusterId, MemberId};
    use storage::data_dir::Stamp;

    let folder = tempfile::tempdir().expect("a folder");
    let [data, etcd] = ["data", "etcd"].map(|name| folder.path().join(name));
    let stamp = Stamp::new("memory", ClusterId(1), MemberId(1));
    drop(DataDir::open(&data, &stamp).expect("created"));
    std::fs::create_dir_all(etcd.join("member/snap")).expect("created");
    let database = std::fs::File::create(etcd.join("member/snap/db")).expect("created");
    let flags =
        [format!("--data-dir={}", data.display()), format!("--adopt-etcd-data={}", etcd.display())];
    let config = Config::from_flags(&flags.each_ref().map(String::as_str)).expect("valid").config;
    let imported = data.join("MANIFEST").metadata().and_then(|file| file.modified());
    let imported = imported.expect("a time");
    database.set_modified(imported).expect("a time");
    adopt_etcd_data(&config).expect("it has not run since");
    database.set_modified(imported + std::time::Duration::from_secs(1)).expect("a time");
    adopt_etcd_data(&config).expect_err("it has");
}
