//! `metastore snapshot restore` and `metastore import`: create the data directory of a member of a new cluster.
//!
//! The flags that say who the member is are those of the server, with the same rules and the same ids.
//!
//! Members of one cluster must be restored from the same data and for the same purpose, or they would disagree for ever. So
//! the id of the cluster depends on both as well, and members refuse connections from other clusters.

use std::num::NonZeroU64;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, anyhow, ensure};
use config::Config;
use conventions::sha1;
use member::capacity::{DataSize, choose_engine};
use member::startup::{self, encryption_key};
use serde_json::json;
use state::ClusterId;
use state::checkpoint::CheckpointHeader;
use storage::archive::tables_digest;
use storage::data_dir::{DataDir, DataDirError, Stamp};
use storage::encryption::MasterKeys;
use storage::restore::{BackupFormat, NewMember, Progress, RestoredState, RevisionBump, restore};

use super::keyspaces::require_tenants;
use super::opened::Opened;
use super::progress::Reporter;
use super::replay::Replayed;
use super::source::Source;
use super::write_out::Report;
use super::{bump, drill};
use crate::arguments::{Arguments, KEY_FLAGS, MEMBER_FLAGS, TOKEN_FILE_FLAG};

pub(crate) fn restore_snapshot(arguments: &Arguments) -> Result<String> {
    run(arguments, &Source::at(arguments.only_file("snapshot restore")?, arguments)?)
}

pub(crate) fn import(arguments: &Arguments) -> Result<String> {
    run(arguments, &Source::named(arguments)?)
}

fn run(arguments: &Arguments, source: &Source) -> Result<String> {
    let (bump, skipped) = (bump::requested(arguments, source)?, arguments.skipped_keyspaces()?);
    let token = arguments.get(TOKEN_FILE_FLAG).map(token_flag).transpose()?;
    let names = [&MEMBER_FLAGS[..], &KEY_FLAGS].concat();
    let config = arguments.config(&names, token.as_deref().as_slice())?.config;
    let purpose = if arguments.is_on("follow") { Purpose::Follow } else { Purpose::Serve };
    let is_dry_run = arguments.is_on("dry-run");
    // Everything that can fail before the backup is read, which may take long.
    let bootstrap = config.initial_cluster.bootstrap()?;
    let master = encryption_key::read(config.encryption_key.as_ref())?;
    if !is_dry_run {
        DataDir::remove_unfinished(&config.data_dir)?;
    }
    match DataDir::refuse_content(startup::location(&config)) {
        Err(DataDirError::NotEmpty { path, .. }) if arguments.is_on("skip-existing") => {
            let text = format!("restored nothing: {} already has a member\n", path.display());
            let json = json!({"data_dir": config.data_dir.to_string_lossy(), "created": false});
            return Ok(Report { text, json }.output(arguments));
        }
        checked => checked?,
    }
    let mut reporter = Reporter::to_stderr();
    let mut report = |progress| reporter.report(progress);
    let opened = source.open(
        &skipped,
        arguments.digest(),
        master.as_ref(),
        &config.data_dir,
        &mut report,
    )?;

    // A single member is never late: a cluster with its id is that of an earlier restore.
    let is_own = |cluster: ClusterId, bump: RevisionBump| {
        let has_others = bootstrap.members.len() > 1;
        Ok(has_others && cluster_id(bootstrap.cluster_id, &opened, bump, purpose)? == cluster)
    };
    let bump = bump::raised(bump, &opened.leads, is_own)?;

    let is_unattended = arguments.is_on("skip-existing");
    let plan = Plan { master: master.as_ref(), bump, purpose, is_dry_run, is_unattended };
    Ok(write_data_dir(&config, &opened, plan, &mut report)?.output(arguments))
}

fn token_flag(path: &str) -> Result<String> {
    let text = conventions::text_file::read(path.as_ref());
    let text = text.with_context(|| format!("read {path}"))?;

    ensure!(!text.trim().is_empty(), "{path} has no token");
    Ok(format!("--initial-cluster-token={}", text.trim()))
}

/// How a data directory is made of a backup.
#[derive(Clone, Copy)]
pub(crate) struct Plan<'a> {
    pub(crate) master: Option<&'a MasterKeys>,
    pub(crate) bump: RevisionBump,
    pub(crate) purpose: Purpose,
    pub(crate) is_dry_run: bool,
    /// It runs before every startup, so nobody gives a second restore another token.
    pub(crate) is_unattended: bool,
}

/// What the new cluster begins with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// It serves clients.
    Serve,
    /// It takes only the changes of the old cluster until the cut-over.
    Follow,
}

/// Creates the data directory of this configuration unless `is_dry_run`, and describes it.
pub(crate) fn write_data_dir(
    config: &Config,
    opened: &Opened,
    Plan { master, bump, purpose, is_dry_run, is_unattended }: Plan<'_>,
    report: &mut dyn FnMut(Progress),
) -> Result<Report> {
    let bootstrap = config.initial_cluster.bootstrap()?;
    require_tenants(&*opened.view())?;
    // With the id of an earlier restore, the volumes that it has left would outvote this one. Several members must compute the same.
    let cluster = match is_unattended && bootstrap.members.len() == 1 {
        true => {
            ClusterId(getrandom::u64().map_err(|error| anyhow!("get a random number: {error}"))?)
        }
        false => cluster_id(bootstrap.cluster_id, opened, bump, purpose)?,
    };
    let state = RestoredState::new(opened.view(), &bootstrap.members, bump);
    let mut state = state.context("read the backup")?;
    let tenant_count = state.view().keyspaces().len();
    if purpose == Purpose::Follow {
        ensure!(
            tenant_count == 0,
            "--follow follows one keyspace, and the backup has several: choose one with `metastore snapshot export`"
        );
        state = state.following()?;
    }
    bump::refuse_low(bump, &state, opened)?;
    let mut remark = String::new();
    let engine = choose_engine(config, DataSize::of(&*state.view()), |excess| {
        remark = format!("{excess}\n")
    })?;
    let member = NewMember {
        location: startup::location(config),
        stamp: Stamp::new(engine.name(), cluster, bootstrap.member_id),
        members: &bootstrap.members,
        master,
        log_segment_bytes: config.log.segment_bytes,
        salt: salt(),
    };
    if !is_dry_run {
        restore(&state, &member, report)?;
    }
    let done = if is_dry_run { "would create" } else { "created" };
    // Of a store, the operator needs to see which backup it is, so the bump gets a line of its own.
    let bump_count = bump.0.map_or(0, NonZeroU64::get).cast_signed();
    let shown_apart = if opened.is_from_store() { bump_count } else { 0 };
    let revision = state.revision().0 - shown_apart;
    let keyspaces = drill::keyspaces(&state, opened, cluster, shown_apart)?;
    let summary = summary(&member, opened, revision, shown_apart, tenant_count);
    let mut text = format!("{done} {summary}{remark}");
    if is_dry_run {
        text += &drill::lines(&keyspaces);
        drill::check(opened, &text)?;
    }

    let json = json!({
        "data_dir": config.data_dir.to_string_lossy(),
        "created": !is_dry_run,
        "member_id": format!("{:x}", bootstrap.member_id.0),
        "cluster_id": format!("{:x}", cluster.0),
        "engine": engine.name(),
        "revision": revision,
        "bump_revision": bump_count,
        "as_of": opened.as_of_time(),
        "tenants": tenant_count,
        "keyspaces": keyspaces,
        "skipped_keyspaces": opened.skipped,
        "warnings": opened.warnings().into_iter().chain(remark.lines()).collect::<Vec<_>>(),
    });
    Ok(Report { text, json })
}

/// Differs from log to log.
pub(crate) fn salt() -> u32 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().subsec_nanos()
}

fn summary(
    member: &NewMember<'_>,
    opened: &Opened,
    revision: i64,
    bump_count: i64,
    tenant_count: usize,
) -> String {
    let origin = match opened.backup.format {
        BackupFormat::Etcd => "in etcd's format",
        BackupFormat::MetaStore => "of MetaStore",
    };
    let as_of = opened.as_of_text();
    let bump = match bump_count {
        0 => String::new(),
        count => format!("revisions jump by {count}, and the history is compacted\n"),
    };
    let tenants = match tenant_count {
        0 => String::new(),
        count => format!("keyspaces besides default: {count}\n"),
    };
    let log = opened.replayed.as_ref().map_or(String::new(), |replayed| {
        let Replayed { requests, last_entry, .. } = replayed;
        format!(
            "its log had {requests} requests that its database lacked, up to entry {last_entry}\n"
        )
    });
    let warning = opened.warning_lines();
    format!(
        "{} from a backup {origin}: member {:x} of cluster {:x}, revision {revision}{as_of}\n{bump}{tenants}{log}{warning}",
        member.location.path.display(),
        member.stamp.member.0,
        member.stamp.cluster.0,
    )
}

pub(crate) fn cluster_id(
    computed: ClusterId,
    opened: &Opened,
    bump: RevisionBump,
    purpose: Purpose,
) -> Result<ClusterId> {
    let header = CheckpointHeader::of(&*opened.view(), ClusterId::default())?;
    let applied = match (&opened.replayed, &opened.backup.etcd) {
        (Some(replayed), _) => replayed.last_entry,
        (None, Some(database)) => database.applied_index(),
        (None, None) => header.applied_index.0,
    };
    let mut inputs = Vec::new();
    let bump = bump.0.map_or(0, NonZeroU64::get);
    for number in [computed.0, applied, header.revision.0.cast_unsigned(), bump] {
        inputs.extend(number.to_be_bytes());
    }
    // The scheduled backups of a tenant go on while those of `default` stay the same.
    let view = opened.view();
    for id in view.keyspaces() {
        let tenant = view.keyspace(id);
        inputs.extend(id.0.to_be_bytes());
        inputs
            .extend(CheckpointHeader::of(&*tenant, ClusterId::default())?.revision.0.to_be_bytes());
        inputs.extend(tables_digest(&*tenant)?.to_be_bytes());
    }
    // One without any data is in the catalog only.
    for name in &opened.skipped {
        inputs.extend(format!("without {name},").bytes());
    }
    if purpose == Purpose::Follow {
        inputs.extend(b"follow");
    }
    let sum = sha1([inputs]);
    let (id, _) = sum.split_first_chunk::<8>().expect("20 bytes");
    Ok(ClusterId(u64::from_be_bytes(*id)))
}

#[test]
fn a_member_that_follows_belongs_to_another_cluster_than_one_that_serves() {
    use state::engine::Engine as _;
    let view = state::engine::memory::MemoryEngine::new().view();
    let format = BackupFormat::MetaStore;
    let backup = storage::restore::Backup {
        format,
        view,
        etcd: None,
        size_bytes: 0,
        stored_as: None,
        cluster: None,
    };
    let opened = Opened::new(backup);
    let id = |purpose| {
        let id = cluster_id(ClusterId(1), &opened, RevisionBump::default(), purpose);
        id.expect("a sound state")
    };
    assert_ne!(id(Purpose::Serve), id(Purpose::Follow));
}
