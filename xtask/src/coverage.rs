//! Which lines of the product the tests execute.
//!
//! ```text
//! scripts/rustc-coverage ─▶ test programs ─▶ counters of all processes ─▶ lines of each crate ─▶ ≥ 80 %
//! ```
//!
//! ```text
//! cargo xtask coverage
//! state             95 %  4210 of 4427 lines
//! ```
//!
//! Only our own crates are compiled with counters. The libraries are those of the other builds, RocksDB among them.
//! It needs `rustup component add llvm-tools`.
//!
//! Tests count neither as lines of the product, nor do the crates that only they use.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, bail};
use tempfile::TempDir;

use crate::steps::{build, cargo, compile_with, say};

/// The minimum for all crates together.
const PERCENT_MIN: u64 = 80;

/// A run of tests that counts lines.
pub(crate) struct Coverage {
    programs: Vec<PathBuf>,
    counters: TempDir,
}

impl Coverage {
    /// Builds the tests that cargo runs with these arguments.
    pub(crate) fn begin(root: &Path, tests: &[&str]) -> anyhow::Result<Coverage> {
        let mut coverage = Coverage {
            programs: Vec::new(),
            counters: tempfile::tempdir().context("make a folder")?,
        };
        let mut cargo = cargo(root);
        cargo.args(["test", "--no-run"]).args(tests);
        coverage.count(&mut cargo, root);
        coverage.programs = build(cargo)?;
        Ok(coverage)
    }

    /// Lets a run of cargo count the lines. The command must have its subcommand already.
    pub(crate) fn count(&self, cargo: &mut Command, root: &Path) {
        compile_with(cargo, root, "rustc-coverage");
        // `%m`: one file for each program. `%c`: the file always has the latest numbers.
        cargo.env("LLVM_PROFILE_FILE", self.counters.path().join("%m%c.profraw"));
    }

    /// Prints the coverage, and returns whether it is sufficient.
    pub(crate) fn end(self, root: &Path) -> anyhow::Result<bool> {
        let lines = report(root, self.counters.path(), &self.programs)?;
        check(&by_crate(&lines, root, |path| std::fs::read_to_string(path).unwrap_or_default()))
    }
}

/// How often each line ran, in the format of the program lcov.
fn report(root: &Path, counters: &Path, programs: &[PathBuf]) -> anyhow::Result<String> {
    let merged = counters.join("merged");
    let mut merge = llvm_tool(root, "llvm-profdata")?;
    // A process that was killed while it created its file leaves one without a heading.
    merge.args(["merge", "-sparse", "--failure-mode=all", "-o"]).arg(&merged);
    for file in std::fs::read_dir(counters)? {
        merge.arg(file?.path());
    }
    if !merge.status().context("start llvm-profdata")?.success() {
        bail!("the counters cannot be read");
    }
    let mut export = llvm_tool(root, "llvm-cov")?;
    export.args(["export", "--format=lcov", "--ignore-filename-regex=/(registry|rustc)/"]);
    export.arg("--instr-profile").arg(&merged);
    for program in programs {
        export.arg("--object").arg(program);
    }
    let output = export.stderr(Stdio::inherit()).output().context("start llvm-cov")?;
    if !output.status.success() {
        bail!("the coverage cannot be computed");
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// A tool of the compiler's own version.
fn llvm_tool(root: &Path, name: &str) -> anyhow::Result<Command> {
    let sysroot = Command::new("rustc").args(["--print", "sysroot"]).current_dir(root).output();
    let sysroot = String::from_utf8(sysroot.context("start rustc")?.stdout)?;
    let hosts = Path::new(sysroot.trim()).join("lib/rustlib");
    let tools = std::fs::read_dir(&hosts)?.filter_map(Result::ok);
    let tool = tools.map(|host| host.path().join("bin").join(name)).find(|tool| tool.exists());
    Ok(Command::new(tool.context("please run `rustup component add llvm-tools`")?))
}

/// The number of executable lines, and of covered ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Lines {
    count: u64,
    covered: u64,
}

impl Lines {
    fn percent(self) -> u64 {
        self.covered * 100 / self.count.max(1)
    }

    fn add(&mut self, other: Lines) {
        self.count += other.count;
        self.covered += other.covered;
    }
}

/// Adds the lines of each crate under `crates`.
fn by_crate(report: &str, root: &Path, read: impl Fn(&Path) -> String) -> BTreeMap<String, Lines> {
    let mut crates: BTreeMap<String, Lines> = BTreeMap::new();
    for file in report.split("end_of_record") {
        let mut records = file.lines().filter_map(|line| line.split_once(':'));
        let Some((_, path)) = records.find(|(kind, _)| *kind == "SF") else { continue };
        let path = Path::new(path);
        let Ok(inside) = path.strip_prefix(root.join("crates")) else { continue };
        let names: Vec<&str> = inside.iter().filter_map(|name| name.to_str()).collect();
        let (Some(name), Some(file)) = (names.get(1), names.last()) else { continue };
        if names.contains(&"tests") || *file == "tests.rs" {
            continue;
        }
        let end = first_test(&read(path));
        let lines = crates.entry((*name).to_owned()).or_default();
        for (_, line) in records.filter(|(kind, _)| *kind == "DA") {
            let Some((number, times)) = line.split_once(',') else { continue };
            if number.parse().is_ok_and(|number: usize| number < end) {
                lines.add(Lines { count: 1, covered: u64::from(times != "0") });
            }
        }
    }
    crates
}

/// The line at which the tests of a file begin. They are at its end.
fn first_test(text: &str) -> usize {
    let lines: Vec<&str> = text.lines().collect();
    let is_module = |at: usize| {
        lines.get(at + 1).is_some_and(|next| next.starts_with("mod ") && next.ends_with('{'))
    };
    let begins = |at: &usize| {
        lines[*at].starts_with("#[test]") || lines[*at] == "#[cfg(test)]" && is_module(*at)
    };
    (0..lines.len()).find(begins).map_or(usize::MAX, |at| at + 1)
}

fn check(crates: &BTreeMap<String, Lines>) -> anyhow::Result<bool> {
    let mut total = Lines::default();
    for (name, lines) in crates {
        total.add(*lines);
        say(&format!(
            "{name:<16} {:>3} %  {} of {} lines",
            lines.percent(),
            lines.covered,
            lines.count
        ))?;
    }
    let is_enough = total.percent() >= PERCENT_MIN;
    let verdict = if is_enough { "passed" } else { "FAILED" };
    say(&format!(
        "coverage: {} % of {} lines, at least {PERCENT_MIN} %: {verdict}",
        total.percent(),
        total.count
    ))?;
    Ok(is_enough)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A checkout below a folder that is called `crates`.
    const ROOT: &str = "/home/you/crates/metastore";

    /// The coverage of files with ten lines, of which `covered` have run.
    fn report(files: &[(&str, usize)]) -> String {
        let file = |(path, covered): &(&str, usize)| {
            let lines =
                (1..=10).map(|line| format!("DA:{line},{}\n", usize::from(line <= *covered)));
            format!(
                "SF:{ROOT}/{path}\nFN:1,name\n{}LF:10\nend_of_record\n",
                lines.collect::<String>()
            )
        };
        files.iter().map(file).collect()
    }

    #[test]
    fn the_files_of_a_crate_are_added() {
        let report = report(&[
            ("crates/pure/state/src/a.rs", 7),
            ("crates/pure/state/src/b.rs", 10),
            ("crates/pure/replication/src/a.rs", 0),
            ("crates/pure/replication/src/a/tests.rs", 10),
            ("crates/server/metastore/tests/process/main.rs", 10),
            ("dev/sim/src/lib.rs", 10),
            ("xtask/src/main.rs", 0),
        ]);
        let crates = by_crate(&report, Path::new(ROOT), |_| String::new());
        let expected = [
            ("replication".to_owned(), Lines { count: 10, covered: 0 }),
            ("state".to_owned(), Lines { count: 20, covered: 17 }),
        ];
        assert_eq!(crates, BTreeMap::from(expected));
    }

    #[test]
    fn lines_of_tests_do_not_count() {
        let text = "fn one() {}\n\n#[cfg(test)]\nfn helper() {}\n\n#[cfg(test)]\nmod tests {\n}\n";
        assert_eq!(first_test(text), 6);
        assert_eq!(first_test("fn one() {}\n#[test]\nfn two() {}\n"), 2);
        let crates =
            by_crate(&report(&[("crates/pure/state/src/a.rs", 10)]), Path::new(ROOT), |_| {
                text.to_owned()
            });
        assert_eq!(crates["state"], Lines { count: 5, covered: 5 });
    }

    #[test]
    fn a_coverage_below_80_percent_fails() {
        let with = |covered| BTreeMap::from([("state".to_owned(), Lines { count: 100, covered })]);
        assert!(check(&with(80)).expect("output"));
        assert!(!check(&with(79)).expect("output"));
    }
}
