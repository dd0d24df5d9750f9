//! Reads and writes `mutant-seeds.txt`, which has one seed for each mutant that catches it.

use std::collections::BTreeMap;
use std::path::PathBuf;

use state::mutants::Mutant;

const HEADER: &str = "\
# For each mutant, a seed that fails with it and passes without it. The seed chooses the scenario and all settings.
# `cargo xtask mutants --replay` checks this file, and `cargo xtask mutants [NAME…]` rewrites it.
";

/// The recorded seeds, by the names of their mutants.
pub(crate) struct MutantSeeds(BTreeMap<String, u64>);

impl MutantSeeds {
    pub(crate) fn read() -> Result<MutantSeeds, String> {
        let path = path();
        let text = std::fs::read_to_string(&path)
            .map_err(|error| format!("read {}: {error}", path.display()))?;
        let parse = |line: &str| {
            let (name, seed) = line.split_once(' ')?;
            Some((name.to_owned(), seed.parse().ok()?))
        };
        let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let seeds = lines.map(|line| {
            parse(line).ok_or_else(|| format!("read {}: `{line}` is not NAME SEED", path.display()))
        });
        seeds.collect::<Result<_, _>>().map(MutantSeeds)
    }

    pub(crate) fn get(&self, mutant: Mutant) -> Option<u64> {
        self.0.get(&format!("{mutant:?}")).copied()
    }

    /// Replaces the seed of a mutant and rewrites the file, without the mutants that no longer exist.
    pub(crate) fn record(&mut self, mutant: Mutant, seed: u64) -> Result<(), String> {
        self.0.insert(format!("{mutant:?}"), seed);
        let line = |mutant: &Mutant| Some(format!("{mutant:?} {}\n", self.get(*mutant)?));
        let lines: String = Mutant::ALL.iter().filter_map(line).collect();
        let path = path();
        std::fs::write(&path, format!("{HEADER}{lines}"))
            .map_err(|error| format!("write {}: {error}", path.display()))
    }
}

/// The file in the checkout in which cargo runs this program. With a shared target directory it may have been built in another one.
fn path() -> PathBuf {
    let package = std::env::var_os("CARGO_MANIFEST_DIR");
    PathBuf::from(package.unwrap_or(env!("CARGO_MANIFEST_DIR").into())).join("mutant-seeds.txt")
}
