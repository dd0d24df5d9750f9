//! The targets that `--log-level` accepts, such as `server::peer`.
//!
//! Operators have the names of the manual in their configuration, so those do not follow the layout
//! of the source. An event has the path of its module as its target, and [`PUBLIC_TARGETS`]
//! translates the beginning of that.

use std::borrow::Cow;

use config::{LogLevel, LogLevels};
use tracing::Metadata;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::{FilterFn, Targets};

use crate::{FATAL, PANIC};

/// The targets whose events of every level are logged.
const OURS: [&str; 5] = ["server", "node", "state", "storage", "metastore"];

/// A module and its public target. The first match counts, so a module stands before its crate.
const PUBLIC_TARGETS: &[(&str, &str)] = &[
    ("admission", "server"),
    ("api::audit::log", "server::audit"),
    ("api", "server::api"),
    ("backup::archive", "server::archive"),
    ("backup", "server::backup"),
    ("config", "server::config"),
    ("frontend", "server"),
    ("member::peer", "server::peer"),
    ("member", "server::member"),
    ("metastore", "server"),
    ("peer_dial::discovery", "server::member::discovery"),
    ("replication", "node"),
    ("telemetry", "server::telemetry"),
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
    let translated = PUBLIC_TARGETS.iter().find_map(|(parent, target)| {
        let rest = module.strip_prefix(parent)?;
        (rest.is_empty() || rest.starts_with("::")).then(|| format!("{target}{rest}"))
    });
    translated.map_or(Cow::Borrowed(module), Cow::Owned)
}

#[test]
fn modules_have_the_targets_of_the_manual() {
    for (module, target) in [
        ("replication::consensus", "node::consensus"),
        ("storage::log_disk", "storage::log_disk"),
        ("metastore::run", "server::run"),
        ("member::peer::outgoing", "server::peer::outgoing"),
        ("member", "server::member"),
        ("api::audit", "server::api::audit"),
        ("frontend::grpc::body", "server::grpc::body"),
        ("frontend::http::gateway", "server::http::gateway"),
        ("frontend::listen::connection", "server::listen::connection"),
        ("tls::changed_files", "server::tls::changed_files"),
        ("api::audit::log::writer", "server::audit::writer"),
        ("backup::archive::fulls", "server::archive::fulls"),
        ("metastore_client::retry", "metastore_client::retry"),
    ] {
        assert_eq!(public_target(module), target);
    }
}
