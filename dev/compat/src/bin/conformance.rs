//! `cargo xtask conformance`: runs etcd's published end-to-end tests.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Parser;
use compat::conformance::{Expected, Subject, Suite, Test};

/// Runs etcd's end-to-end tests and compares the results with compat/conformance/tests.txt.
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
    /// Run only the tests whose names begin like this.
    names: Vec<String>,
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let checkout = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let mut suite =
        Suite::load(checkout)?.context("Go is not installed, which builds the tests")?;
    if let Some(etcdctl) = arguments.etcdctl {
        suite.etcdctl = etcdctl.canonicalize().context("find the client")?;
    }
    let binary = arguments.subject.canonicalize().context("find the server")?;
    if arguments.own_etcdctl {
        suite.etcdctl.clone_from(&binary);
    }
    let engine = arguments.engine.map(|engine| ("ETCD_ENGINE".to_owned(), engine));
    let mut subject = Subject { binary, environment: engine.into_iter().collect() };
    if arguments.etcd {
        subject = suite.etcd();
        let finished = suite.tests.iter_mut().filter(|test| test.expected != Expected::Skipped);
        finished.for_each(|test| test.expected = Expected::Pass);
    }
    let is_wanted = |test: &&Test| {
        let names = &arguments.names;
        names.is_empty() || names.iter().any(|name| test.name.starts_with(name))
    };
    let tests: Vec<&Test> = suite.tests.iter().filter(is_wanted).collect();
    let mut out = std::io::stdout();
    let (mut passed_count, mut unexpected) = (0, Vec::new());
    suite.run(&subject, &tests, |run| {
        passed_count += usize::from(run.has_passed);
        // A closed output is not a reason to stop: the exit code tells the result.
        let _ = writeln!(out, "{run}");
        if !run.is_as_listed() {
            unexpected.push(run.test.name);
        }
    })?;
    writeln!(out, "{passed_count} of {} tests passed", tests.len())?;
    if unexpected.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    writeln!(out, "not as in compat/conformance/tests.txt: {}", unexpected.join(", "))?;
    Ok(ExitCode::FAILURE)
}
