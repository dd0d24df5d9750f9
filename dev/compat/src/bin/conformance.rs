//! `cargo xtask conformance`: runs etcd's published end-to-end tests.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Parser;
use compat::conformance::{Expected, Package, Subject, Suite, Test};

/// Runs etcd's end-to-end tests and compares the results with the lists in compat/conformance.
#[derive(Debug, Parser)]
struct Arguments {
    /// The server under test.
    #[arg(long)]
    subject: PathBuf,
    /// The engine of the server under test.
    #[arg(long)]
    engine: Option<String>,
    /// The client under test, instead of etcd's own.
    #[arg(long)]
    etcdctl: Option<PathBuf>,
    /// Use the binary of `--subject` as etcdctl, also with `--etcd`.
    #[arg(long, conflicts_with = "etcdctl")]
    own_etcdctl: bool,
    /// Test etcd instead, which must pass all tests.
    #[arg(long)]
    etcd: bool,
    /// Run the package `common` in a keyspace, while others are busy.
    #[arg(long, conflicts_with_all = ["etcd", "package"])]
    keyspace: bool,
    /// Run only this package of tests.
    #[arg(long, default_values = ["common", "e2e"])]
    package: Vec<Package>,
    /// Run only the tests whose names begin like this.
    names: Vec<String>,
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let mut is_as_listed = true;
    let packages = if arguments.keyspace { &[Package::Common] } else { &arguments.package[..] };
    for package in packages {
        is_as_listed &= run(&arguments, *package)?;
    }
    Ok(if is_as_listed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns whether all results are those of the list.
fn run(arguments: &Arguments, package: Package) -> Result<bool> {
    let checkout = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let mut suite =
        Suite::load(checkout, package)?.context("Go is not installed, which builds the tests")?;
    if arguments.keyspace {
        suite = suite.in_keyspace(checkout);
    }
    if let Some(etcdctl) = &arguments.etcdctl {
        suite.etcdctl = etcdctl.canonicalize().context("find the client")?;
    }
    let binary = arguments.subject.canonicalize().context("find the server")?;
    if arguments.own_etcdctl {
        suite.etcdctl.clone_from(&binary);
    }
    let engine = arguments.engine.clone().map(|engine| ("ETCD_ENGINE".to_owned(), engine));
    let mut subject = Subject { binary, environment: engine.into_iter().collect() };
    if arguments.etcd {
        subject = suite.etcd();
        let failing =
            suite.tests.iter_mut().filter(|test| matches!(test.expected, Expected::Fail { .. }));
        failing.for_each(|test| test.expected = Expected::Pass);
    }
    let is_wanted = |test: &&Test| {
        let names = &arguments.names;
        names.is_empty() || names.iter().any(|name| test.name.starts_with(name))
    };
    let tests: Vec<&Test> = suite.tests.iter().filter(is_wanted).collect();
    let mut out = std::io::stdout();
    let (mut started_count, mut passed_count, mut unexpected) = (0, 0, Vec::new());
    suite.run(&subject, &tests, |run| {
        started_count += 1;
        passed_count += usize::from(run.has_passed);
        // A closed output is not a reason to stop: the exit code tells the result.
        let _ = writeln!(out, "{run}");
        if !run.is_as_listed() {
            unexpected.push(run.test.name);
        }
    })?;
    let (list, never_count) = (package.list(), tests.len() - started_count);
    writeln!(
        out,
        "{list}: {passed_count} of {started_count} tests passed, {never_count} are never started"
    )?;
    if !unexpected.is_empty() {
        writeln!(out, "not as in {list}: {}", unexpected.join(", "))?;
    }
    Ok(unexpected.is_empty())
}
