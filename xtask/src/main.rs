//! The project's own tasks: `cargo xtask <task>`.
//!
//! | task | what it does |
//! |---|---|
//! | `tidy` | project rules that the compiler and clippy do not check |
//! | `lint` | format, clippy, documentation, shellcheck, cargo-deny and tidy |
//! | `test` | the same as `make test` |
//! | `test-full` | the tests of CI, or the named stages; see `suite.rs` |
//! | `test-all` | all tests with long searches and coverage, and the tests that need further builds |
//! | `fuzz` | searches inputs that make a parser panic; see `fuzz.rs` |
//! | `sim` | simulates clusters under faults: `--hours N --jobs N`, or one run again; see `docs/simulator.md` |
//! | `startups` | starts simulated members in every combination of faults |
//! | `mutants` | searches deliberate bugs with the simulator, and records their seeds; `--replay` runs only those |
//! | `soak` | loads three real members under faults for `--minutes N`: `--engine E`, `--drill`; see `dev/README.md` |
//! | `coverage` | which lines a part of the tests executes; see `coverage.rs`. `test-all` shows it for all tests |
//! | `ci` | `lint`, then `test-full` |
//! | `compat` | compares with etcd: `--requests N --seed S --engine E --scenarios` |
//! | `compat-table` | updates `compat/coverage.txt` |
//! | `api` | updates the calls in `docs/api.md` and in the alerts |
//! | `proto` | updates the generated code of `metastore-proto` |
//! | `conformance` | runs etcd's own end-to-end tests: `--package P --engine E --etcd --own-etcdctl --etcdctl PATH NAME…` |
//! | `dist`, `image` | pack a release, or only its image |
//! | `components` | prints the list of the libraries in the programs; see `components.rs` |
//! | `notices` | prints the licenses of those libraries; see `notices.rs` |
//!
//! The Makefile builds and runs the server.

mod api;
mod components;
mod coverage;
mod dist;
mod features;
mod fuzz;
mod libraries;
mod notices;
mod proto;
mod simulator;
mod soak;
mod steps;
mod suite;
mod tidy;

// The dependency only selects the features of libraries.
use features_base as _;

use std::path::PathBuf;
use std::process::ExitCode;

use suite::stages;

fn main() -> anyhow::Result<ExitCode> {
    let root = &root();
    let mut arguments = std::env::args().skip(1);
    let task = arguments.next().unwrap_or_default();
    let passed = match task.as_str() {
        "tidy" => steps::tidy(root)?,
        "lint" => steps::lint(root)?,
        "test" => suite::run(root, stages::TEST, arguments)?,
        "test-full" => suite::run(root, stages::TEST_FULL, arguments)?,
        "test-all" => suite::run(root, stages::TEST_ALL, arguments)?,
        "fuzz" => fuzz::fuzz(root, &arguments.collect::<Vec<_>>())?,
        "compat" => steps::compat(root, "compat", arguments)?,
        "conformance" => steps::compat(root, "conformance", arguments)?,
        "compat-table" => steps::compat_table(root)?,
        "api" => api::write(root)?,
        "proto" => proto::write(root)?,
        "dist" => dist::all(root)?,
        "image" => dist::image(root)?,
        "components" => components::print(root)?,
        "notices" => notices::print(root)?,
        "sim" => simulator::run(root, arguments)?,
        "startups" => simulator::startups(root, arguments)?,
        "mutants" => simulator::mutants(root, arguments)?,
        "soak" => soak::run(root, arguments)?,
        "coverage" => suite::run(root, stages::COVERAGE, arguments)?,
        "ci" => steps::lint(root)? && suite::run(root, stages::TEST_FULL, arguments)?,
        _ => {
            steps::say(
                "usage: cargo xtask tidy | lint | test | test-full | test-all | fuzz | sim | startups | mutants | soak | \
                 coverage | ci | compat | compat-table | conformance | api | proto | dist | image | components | notices",
            )?;
            return Ok(ExitCode::from(2));
        }
    };
    Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The root of the checkout in which cargo runs this program. With a shared target directory it may have been
/// built in another one.
fn root() -> PathBuf {
    let folder = std::env::var_os("CARGO_MANIFEST_DIR")
        .map_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")), PathBuf::from);
    folder.parent().expect("xtask is a folder of the checkout").to_path_buf()
}
