//! Runs the fuzz targets of `fuzz/`: libFuzzer on the stable compiler.
//!
//! ```text
//! cargo xtask fuzz log --seconds 600        searches an input that makes the target panic
//! cargo xtask fuzz log --input crash-1f0c   runs the target with one input
//! ```
//!
//! `scripts/rustc-fuzz` compiles our crates with coverage counters and the address sanitizer. The libraries are those of the
//! tests. New inputs are in the user's cache, outside the checkout. Useful ones are copied to `fuzz/corpus/<target>` by hand.
//! `make test-full` replays the corpus without the fuzzer, and `make test-all` also searches for a few seconds.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail, ensure};

use crate::steps::{build, cargo, compile_with, say};

/// Those of the tests, for the same libraries.
const FEATURES: &str = "rocksdb,fuzz/targets";
/// The default of `--seconds`.
const SECONDS: u32 = 60;
/// Larger inputs are slower and do not cover more code.
const INPUT_BYTES_MAX: u32 = 4096;
/// An input that takes longer is an error as well.
const INPUT_SECONDS_MAX: u32 = 10;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Mode {
    /// Search for this number of seconds, and keep inputs that cover new code.
    Search(u32),
    /// Search without inputs of earlier runs.
    SearchFromCorpus(u32),
    /// Run the target with this input.
    Replay(PathBuf),
}

/// `fuzz TARGET [--seconds N | --from-corpus N | --input FILE]`. Returns `false` if the target has failed.
pub(crate) fn fuzz(root: &Path, arguments: &[String]) -> anyhow::Result<bool> {
    let (target, mode) = parse(arguments)?;
    let fuzzer = Fuzzer::build(root, &target)?;
    let mut command = fuzzer.command(&mode)?;
    let passed = command.status().context("start the fuzz target")?.success();
    if !passed {
        say(&format!("an input that makes {target} fail is in {}", fuzzer.finds.display()))?;
    }
    Ok(passed)
}

fn parse(arguments: &[String]) -> anyhow::Result<(String, Mode)> {
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    Ok(match words[..] {
        [target] => (target.to_owned(), Mode::Search(SECONDS)),
        [target, "--seconds", seconds] => {
            (target.to_owned(), Mode::Search(seconds.parse().context("read --seconds")?))
        }
        [target, "--from-corpus", seconds] => {
            let seconds = seconds.parse().context("read --from-corpus")?;
            (target.to_owned(), Mode::SearchFromCorpus(seconds))
        }
        [target, "--input", input] => (target.to_owned(), Mode::Replay(input.into())),
        _ => bail!("usage: cargo xtask fuzz TARGET [--seconds N | --from-corpus N | --input FILE]"),
    })
}

/// A built target.
struct Fuzzer {
    program: PathBuf,
    corpus: PathBuf,
    /// The folder for new inputs and for those that make the target fail.
    finds: PathBuf,
}

impl Fuzzer {
    fn build(root: &Path, target: &str) -> anyhow::Result<Fuzzer> {
        let source = root.join("fuzz/examples").join(format!("{target}.rs"));
        ensure!(source.exists(), "there is no fuzz target {target}");
        let mut cargo = cargo(root);
        cargo.args(["build", "--quiet", "--workspace", "--locked", "--features", FEATURES]);
        compile_with(&mut cargo, root, "rustc-fuzz");
        cargo.args(["--example", target]);
        let programs = build(cargo).context("build the fuzz target")?;
        Ok(Fuzzer {
            program: programs.into_iter().next().context("cargo has built no program")?,
            corpus: root.join("fuzz/corpus").join(target),
            finds: cache_folder()?.join("fuzz").join(target),
        })
    }

    fn command(&self, mode: &Mode) -> anyhow::Result<Command> {
        let is_fresh = matches!(mode, Mode::SearchFromCorpus(_));
        let new = self.finds.join(if is_fresh { "from-corpus" } else { "new" });
        if is_fresh && new.exists() {
            std::fs::remove_dir_all(&new).context("empty the folder of new inputs")?;
        }
        std::fs::create_dir_all(&new).context("make the folder of finds")?;
        let mut command = Command::new(&self.program);
        command
            .arg(format!("-timeout={INPUT_SECONDS_MAX}"))
            .arg(format!("-artifact_prefix={}/", self.finds.display()));
        match mode {
            Mode::Search(seconds) | Mode::SearchFromCorpus(seconds) => command
                .arg(format!("-max_total_time={seconds}"))
                .arg(format!("-max_len={INPUT_BYTES_MAX}"))
                // New inputs are written to the first folder; the corpus is only read.
                .args([&new, &self.corpus]),
            Mode::Replay(input) => command.arg(input),
        };
        Ok(command)
    }
}

/// The cache folder that the scripts use as well.
fn cache_folder() -> anyhow::Result<PathBuf> {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let home = || std::env::var_os("HOME").map(|home| Path::new(&home).join(".cache"));
    Ok(cache.or_else(home).context("HOME is needed for the cache folder")?.join("metastore"))
}

#[cfg(test)]
mod tests;
