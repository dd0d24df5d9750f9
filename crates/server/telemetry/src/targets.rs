//! The targets that `--log-level` accepts, such as `server::peer`.
//!
//! Operators have these names in their configuration, so they do not follow the layout of the source. An event has the path
//! of its module as its target, and [`FOLDERS`] and [`PUBLIC_TARGETS`] translate it. `targets.txt` lists the released targets, which a
//! move must keep.

use std::borrow::Cow;

use config::{LogLevel, LogLevels};
use tracing::Metadata;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::{FilterFn, Targets};

use crate::{FATAL, PANIC};

/// The targets whose events of every level are logged.
const OURS: [&str; 5] = ["server", "node", "state", "storage", "metastore"];

/// Modules whose names the targets of their children leave out: `member::startup::open` counts as `member::open`. The first
/// match counts, so a folder stands before its parent.
const FOLDERS: &[&str] = &[
    "api::access",
    "api::calls::cluster",
    "api::calls::keyspace",
    "api::limits",
    "api::tenancy",
    "backup::snapshot",
    "backup::takeover",
    "member::applier",
    "member::cluster",
    "member::core",
    "member::maintenance",
    "member::requests",
    "member::startup",
];

/// A module and its public target. The first match counts, so a module stands before its crate.
const PUBLIC_TARGETS: &[(&str, &str)] = &[
    ("admission", "server"),
    ("api::audit::log", "server::audit"),
    ("api::jwt", "server::jwt"),
    ("api", "server::api"),
    ("backup::agreement", "server::backup::takeover"),
    ("backup::archive", "server::archive"),
    ("backup::conversion", "server::backup::takeover"),
    ("backup::offline", "server::offline"),
    ("backup", "server::backup"),
    ("config::sections::same_address", "server::config::same_address"),
    ("config", "server::config"),
    ("frontend", "server"),
    ("member::ask", "server::member::identity::members"),
    ("member::bootstrap", "server::member::identity"),
    ("member::load", "server::member::open"),
    ("member::peer::lane_log", "server::peer::outgoing"),
    ("member::ready", "server::member::open"),
    ("member::peer", "server::peer"),
    ("member", "server::member"),
    ("metastore::log_lines", "server::run"),
    ("metastore::process", "server::run"),
    ("metastore::run::end", "server::run"),
    ("metastore", "server"),
    ("peer_dial::discovery", "server::member::identity"),
    ("replication::consensus::data_loss", "node::consensus"),
    ("replication::consensus::elections", "node::consensus"),
    ("replication::consensus::log", "node::consensus"),
    ("replication::consensus::members", "node::consensus"),
    ("replication::consensus::raft_adapter", "node::consensus"),
    ("replication::consensus::requests", "node::consensus"),
    ("replication::consensus::startup", "node::consensus"),
    ("replication", "node"),
    ("telemetry::low_priority", "server::background"),
    ("telemetry::supervised", "server::supervised"),
    ("telemetry", "server::telemetry"),
    ("tls::changed_files", "server::changed_files"),
    ("tls", "server::tls"),
];

/// Decides once for each place in the source, until the levels change.
pub(crate) type TargetFilter = FilterFn<Predicate>;
type Predicate = Box<dyn Fn(&Metadata<'_>) -> bool + Send + Sync>;

pub(crate) fn filter(levels: &LogLevels) -> TargetFilter {
    let others = match levels.default {
        // HTTP/2 libraries log every frame.
        LogLevel::Debug | LogLevel::Info => LevelFilter::WARN,
        level => threshold(level),
    };
    let is_fatal = levels.default == LogLevel::Fatal;
    let panics = if is_fatal { LevelFilter::OFF } else { LevelFilter::ERROR };
    let modules = levels.modules.iter().map(|(module, level)| (module.clone(), threshold(*level)));
    let targets = Targets::new()
        .with_default(others)
        .with_targets(OURS.map(|target| (target, threshold(levels.default))))
        .with_targets(modules)
        .with_target(PANIC, panics)
        .with_target(FATAL, LevelFilter::ERROR);
    let most_verbose = targets.iter().map(|(_, level)| level).fold(others, Ord::max);
    let is_enabled: Predicate =
        Box::new(move |event| targets.would_enable(&public_target(event.target()), event.level()));
    FilterFn::new(is_enabled).with_max_level_hint(most_verbose)
}

/// The events of ordinary targets that a level asks for.
fn threshold(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Panic | LogLevel::Fatal => LevelFilter::OFF,
    }
}

fn public_target(module: &str) -> Cow<'_, str> {
    let module = without_folder(module);
    let translated = PUBLIC_TARGETS.iter().find_map(|(parent, target)| {
        let rest = module.strip_prefix(parent)?;
        (rest.is_empty() || rest.starts_with("::")).then(|| format!("{target}{rest}"))
    });
    translated.map_or(module, Cow::Owned)
}

fn without_folder(module: &str) -> Cow<'_, str> {
    let shortened = FOLDERS.iter().find_map(|folder| {
        let child = module.strip_prefix(folder)?.strip_prefix("::")?;
        let (name, _) = folder.split_once("::")?;
        Some(format!("{name}::{child}"))
    });
    shortened.map_or(Cow::Borrowed(module), Cow::Owned)
}

#[test]
fn modules_have_the_targets_that_releases_have_documented() {
    for (module, target) in [
        ("member::peer::outgoing", "server::peer::outgoing"),
        ("member::core", "server::member::core"),
        ("member::core::log_reader", "server::member::log_reader"),
        ("peer_dial::discovery::dns", "server::member::identity::dns"),
        ("member", "server::member"),
        ("api::audit", "server::api::audit"),
        ("api::access::jwt", "server::jwt"),
        ("api::calls::cluster::settings", "server::api::settings"),
        ("api::audit::log::writer", "server::audit::writer"),
        ("frontend::listen::connection", "server::listen::connection"),
        ("metastore::run", "server::run"),
        ("metastore_client::retry", "metastore_client::retry"),
        ("replication::consensus", "node::consensus"),
        ("replication::consensus::data_loss::repair::notes", "node::consensus::repair::notes"),
        ("replication::consensus::members::membership", "node::consensus::membership"),
    ] {
        assert_eq!(public_target(module), target);
    }
}

#[test]
fn each_released_target_belongs_to_a_module_that_logs() {
    use std::path::Path;

    /// Adds the public targets of the modules in `directory` that have an event.
    fn collect(directory: &Path, parent: &str, targets: &mut Vec<String>) {
        for entry in directory.read_dir().expect("a directory of sources") {
            let path = entry.expect("an entry").path();
            let module = match path.file_stem().and_then(|stem| stem.to_str()).expect("a name") {
                "lib" | "main" => parent.to_owned(),
                name => format!("{parent}::{name}"),
            };
            if path.is_dir() {
                collect(&path, &module, targets);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let source = std::fs::read_to_string(&path).expect("a source file");
                let macros = ["trace!(", "debug!(", "info!(", "warn!(", "error!(", "event!("];
                if macros.iter().any(|name| source.contains(name)) {
                    targets.push(public_target(&module).into_owned());
                }
            }
        }
    }

    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let parts = crates.read_dir().expect("the parts").map(|part| part.expect("an entry").path());
    let mut targets = Vec::new();
    for entry in parts.flat_map(|part| part.read_dir().expect("the crates")) {
        let entry = entry.expect("an entry");
        let (sources, name) = (entry.path().join("src"), entry.file_name());
        if sources.is_dir() {
            collect(&sources, &name.to_string_lossy().replace('-', "_"), &mut targets);
        }
    }
    let is_lost = |released: &&str| !targets.iter().any(|target| target == released);
    let lost: Vec<&str> = include_str!("targets.txt").lines().filter(is_lost).collect();
    assert!(lost.is_empty(), "no module logs to {lost:?}: translate the path of a moved one");
}
