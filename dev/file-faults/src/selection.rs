//! The runs to make, from the environment.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use anyhow::{Context as _, Result};

use crate::settings::{Past, Scenario, Settings};

/// The sample of CI takes about a minute on two cores.
const SAMPLE_STRIDE: usize = 37;
/// There are more operations than faults of files, and neighbors are much alike.
const SAMPLE_STRIDE_EIO: usize = 151;
/// A run mostly waits for elections.
const WORKERS_PER_CORE: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct Selection {
    pub(crate) server: PathBuf,
    /// Without patterns, the selection is the sample.
    patterns: Vec<String>,
    stride: Option<usize>,
    pub(crate) workers_count: usize,
    /// The folder for the files and logs of failed runs.
    pub(crate) kept: Option<PathBuf>,
}

impl Selection {
    pub(crate) fn from_environment() -> Result<Selection> {
        let patterns = std::env::var("FILE_FAULTS").unwrap_or_default();
        let patterns: Vec<_> = patterns.split_whitespace().map(str::to_owned).collect();
        let cores_count = std::thread::available_parallelism()?.get();
        let server = std::env::var_os("FILE_FAULTS_SERVER").map(PathBuf::from);

        Ok(Selection {
            server: server.unwrap_or_else(|| testkit::programs::metastore().into()),
            patterns,
            stride: number("FILE_FAULTS_STRIDE")?,
            workers_count: number("FILE_FAULTS_WORKERS")?.unwrap_or(WORKERS_PER_CORE * cores_count),
            kept: std::env::var_os("FILE_FAULTS_KEEP").map(PathBuf::from),
        })
    }

    pub(crate) fn is_sample(&self) -> bool {
        self.patterns.is_empty()
    }

    /// About one in this many of the selected faults is tried.
    pub(crate) fn stride(&self, scenario: Scenario) -> usize {
        let of_sample = if scenario == Scenario::Eio { SAMPLE_STRIDE_EIO } else { SAMPLE_STRIDE };
        self.stride.unwrap_or(if self.is_sample() { of_sample } else { 1 })
    }

    /// Whether the sample has a fault whatever the draw, because no other test has it.
    pub(crate) fn always_tries(&self, settings: &Settings, fault: &str) -> bool {
        let is_wanted = match (settings.scenario, settings.past) {
            (_, Past::Rested) => fault.ends_with(".wal~0:lastblock"),
            (Scenario::Three, Past::Stopped) => {
                fault.ends_with(":badblock") && (fault.contains(".wal~") || fault.contains(".sst~"))
            }
            _ => false,
        };

        self.is_sample() && is_wanted
    }

    /// Whether a run whose name begins with these fields can be selected.
    pub(crate) fn includes(&self, name: &str) -> bool {
        let field_fits = |(wanted, field): (&str, &str)| match wanted.strip_prefix('*') {
            Some(part) => field.contains(part),
            None => field == wanted,
        };
        let fits = |pattern: &str| pattern.split(':').zip(name.split(':')).all(field_fits);

        self.is_sample() || self.patterns.iter().any(|pattern| pattern == "all" || fits(pattern))
    }
}

fn number(variable: &'static str) -> Result<Option<usize>> {
    let Ok(text) = std::env::var(variable) else { return Ok(None) };
    Ok(Some(text.parse::<NonZeroUsize>().context(variable)?.get()))
}

#[test]
fn a_pattern_selects_by_whole_fields_or_their_parts() {
    let selection = Selection { patterns: vec!["memory:*:*wal:7".into()], ..Selection::default() };

    assert!(selection.includes("memory:three"));
    assert!(selection.includes("memory:three:key+wal:7:once"));
    assert!(!selection.includes("memory:three:key+wal:70"));
    assert!(!selection.includes("memory:three:plain"));
}
